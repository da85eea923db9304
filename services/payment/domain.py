"""Domain model of the payment service: the payment state machine and its double-entry ledger entries."""

import hashlib
from collections.abc import Mapping
from datetime import datetime
from enum import Enum, StrEnum, auto

import msgspec
from msgspec.structs import replace

from dockyard.errors import InvalidRequestError, RejectedError
from dockyard.participant.barrier import Operation
from shop.fields import CARD, ID
from shop.money import Money

MERCHANT_ACCOUNT = "merchant"
CHARGE = "charge"
# The decline code of an authorisation that the provider reports as already voided.
AUTHORISATION_VOIDED = "authorisation-voided"


class PaymentStatus(StrEnum):
    """Status of a payment. A status that ends in "-ing" means that a call to the payment provider is pending."""

    CHARGING = "charging"
    AUTHORISING = "authorising"
    AUTHORISED = "authorised"
    CAPTURING = "capturing"
    CHARGED = "charged"
    DECLINED = "declined"
    VOIDING = "voiding"
    VOIDED = "voided"
    REFUNDING = "refunding"
    REFUNDED = "refunded"


TRANSITIONS: Mapping[PaymentStatus, frozenset[PaymentStatus]] = {
    # Directly to refunding if a refund was requested while the charge was in flight.
    PaymentStatus.CHARGING: frozenset({PaymentStatus.CHARGED, PaymentStatus.DECLINED, PaymentStatus.REFUNDING}),
    # Directly to voided if the provider reports that the authorisation is already voided.
    PaymentStatus.AUTHORISING: frozenset(
        {PaymentStatus.AUTHORISED, PaymentStatus.DECLINED, PaymentStatus.VOIDING, PaymentStatus.VOIDED}
    ),
    PaymentStatus.AUTHORISED: frozenset({PaymentStatus.CAPTURING, PaymentStatus.VOIDING}),
    PaymentStatus.CAPTURING: frozenset({PaymentStatus.CHARGED, PaymentStatus.REFUNDING}),
    PaymentStatus.CHARGED: frozenset({PaymentStatus.REFUNDING}),
    PaymentStatus.VOIDING: frozenset({PaymentStatus.VOIDED}),
    PaymentStatus.REFUNDING: frozenset({PaymentStatus.REFUNDED}),
    PaymentStatus.DECLINED: frozenset(),
    PaymentStatus.VOIDED: frozenset(),
    PaymentStatus.REFUNDED: frozenset(),
}


class Payment(msgspec.Struct, frozen=True):
    """A card payment, with its amount and status, for one step of a distributed transaction such as a checkout.

    Attributes:
        card: The provider's card token, plain or encrypted for this transaction. It is erased once the charge request
            no longer has to be sent.
        provider_reference: The provider's id for the charge. Empty until the provider approves it.
        refund_requested: True if a refund was requested while the charge or capture was in flight.
        publish_result: True if the outcome must be published as a checkout event.
    """

    payment_id: str
    transaction_id: str
    step: str
    account_id: str
    amount: Money
    card: str
    status: PaymentStatus
    created_at: datetime
    decline_code: str = ""
    provider_reference: str = ""
    refund_requested: bool = False
    publish_result: bool = False


class ChargeApproval(msgspec.Struct, frozen=True):
    """The provider's approval of a charge or authorisation. `reference` is the provider's charge id."""

    reference: str


class ChargeDecline(msgspec.Struct, frozen=True):
    """The provider's final rejection of a charge or authorisation, with an error code and message."""

    code: str
    message: str


class AlreadyVoidedVerdict(msgspec.Struct, frozen=True):
    """The payment provider's response that a card authorisation can never succeed because its void arrived first."""


ProviderVerdict = ChargeApproval | ChargeDecline | AlreadyVoidedVerdict


class OutcomeWithoutProviderCall(Enum):
    """The result of a payment command when the payment's status decides it without a provider call."""

    DONE = auto()
    # There is nothing left to capture or refund.
    NO_OP = auto()
    # The compensation arrived before the action finished, so the action never takes effect.
    ALREADY_COMPENSATED = auto()


class PaymentTransitionDecision(msgspec.Struct, frozen=True):
    """The decision on a payment command: the payment's next state and the command's outcome.

    `outcome` is None if the payment provider must be called first.
    """

    payment: Payment
    outcome: OutcomeWithoutProviderCall | None = None


class LedgerEntry(msgspec.Struct, frozen=True):
    """A double-entry ledger entry that moves an amount between two accounts, so its postings sum to zero."""

    entry_id: str
    payment_id: str
    debit: str
    credit: str
    amount: Money
    memo: str


def derive_payment_id(transaction_id: str, step: str) -> str:
    """Derive a deterministic payment id from the transaction id and step.

    The id is the idempotency key at the provider, so a restarted process retries with the same key.
    """
    return "pay_" + hashlib.sha256(f"{transaction_id}\0{step}".encode()).hexdigest()[:32]


def new_payment(
    transaction_id: str,
    account_id: str,
    amount: Money,
    card: str,
    created_at: datetime,
    *,
    step: str = CHARGE,
    status: PaymentStatus = PaymentStatus.CHARGING,
    publish_result: bool = False,
) -> Payment:
    """Create a payment that is about to be charged or authorised, depending on `status`."""
    payment_id = derive_payment_id(transaction_id, step)
    return Payment(
        payment_id, transaction_id, step, account_id, amount, card, status, created_at, publish_result=publish_result
    )


def validate_payment(payment: Payment) -> Payment:
    """Return the payment if its amount, account id and card are valid, or raise `InvalidRequestError`."""
    if payment.amount.minor_units <= 0:
        raise InvalidRequestError(f"amount must be positive, not {payment.amount.minor_units}")
    ID.check("account_id", payment.account_id)
    CARD.check("card", payment.card)
    return payment


def transition(payment: Payment, status: PaymentStatus) -> Payment:
    """Return a copy of the payment with a new status, asserting that `TRANSITIONS` allows the change."""
    assert status in TRANSITIONS[payment.status], f"{payment.payment_id}: {payment.status} cannot become {status}"
    return replace(payment, status=status)


def retry_charge(payment: Payment) -> PaymentTransitionDecision:
    """Decide how to handle a retry of an unfinished charge: call the provider again unless voiding has begun."""
    return PaymentTransitionDecision(
        payment,
        OutcomeWithoutProviderCall.ALREADY_COMPENSATED
        if payment.status in {PaymentStatus.VOIDING, PaymentStatus.VOIDED}
        else None,
    )


def confirm(payment: Payment | None) -> PaymentTransitionDecision:
    """Decide how to confirm a payment: start capturing it if it is authorised.

    Raises:
        RejectedError: If there is no payment or it was declined.
    """
    if payment is None or payment.status is PaymentStatus.DECLINED:
        raise RejectedError("the transaction has no authorised payment to confirm", code="hold-not-found")
    match payment.status:
        case PaymentStatus.AUTHORISED:
            return PaymentTransitionDecision(transition(payment, PaymentStatus.CAPTURING))
        case PaymentStatus.CHARGED:
            return PaymentTransitionDecision(payment, OutcomeWithoutProviderCall.DONE)
        case PaymentStatus.VOIDING | PaymentStatus.VOIDED | PaymentStatus.REFUNDING | PaymentStatus.REFUNDED:
            return PaymentTransitionDecision(payment, OutcomeWithoutProviderCall.NO_OP)
        case _:
            return PaymentTransitionDecision(payment)


def reverse(payment: Payment) -> PaymentTransitionDecision:
    """Decide how to compensate a payment: refund a charge, or void an authorisation.

    If a charge or capture is in flight, the refund is only marked as requested.
    """
    match payment.status:
        case PaymentStatus.DECLINED:
            return PaymentTransitionDecision(payment, OutcomeWithoutProviderCall.NO_OP)
        case PaymentStatus.REFUNDED | PaymentStatus.VOIDED:
            return PaymentTransitionDecision(payment, OutcomeWithoutProviderCall.DONE)
        case PaymentStatus.CHARGING | PaymentStatus.CAPTURING:
            return PaymentTransitionDecision(replace(payment, refund_requested=True))
        case PaymentStatus.CHARGED:
            return PaymentTransitionDecision(transition(payment, PaymentStatus.REFUNDING))
        case PaymentStatus.AUTHORISING | PaymentStatus.AUTHORISED:
            return PaymentTransitionDecision(transition(payment, PaymentStatus.VOIDING))
        case _:
            return PaymentTransitionDecision(payment)


def prepare(payment: Payment) -> PaymentTransitionDecision:
    """Decide the prepare phase of two-phase commit for a payment whose authorisation has finished.

    An authorised payment moves to capturing, so that recovery captures it once the transaction commits.
    """
    if payment.status is PaymentStatus.AUTHORISED:
        return PaymentTransitionDecision(transition(payment, PaymentStatus.CAPTURING), OutcomeWithoutProviderCall.DONE)
    return PaymentTransitionDecision(
        payment,
        OutcomeWithoutProviderCall.ALREADY_COMPENSATED
        if payment.status in {PaymentStatus.VOIDING, PaymentStatus.VOIDED}
        else OutcomeWithoutProviderCall.DONE,
    )


def apply_verdict(payment: Payment, verdict: ProviderVerdict) -> tuple[Payment, LedgerEntry | None]:
    """Apply the provider's verdict on a charge or authorisation, and return the payment and any ledger entry.

    A verdict changes nothing unless the payment is still charging or authorising.
    """
    if payment.status not in {PaymentStatus.CHARGING, PaymentStatus.AUTHORISING}:
        return payment, None
    match verdict:
        case ChargeApproval(reference=reference) if payment.status is PaymentStatus.AUTHORISING:
            return replace(transition(payment, PaymentStatus.AUTHORISED), provider_reference=reference), None
        case ChargeApproval(reference=reference):
            updated, entry = apply_capture(payment)
            return replace(updated, provider_reference=reference), entry
        case ChargeDecline(code=code):
            return replace(transition(payment, PaymentStatus.DECLINED), decline_code=code), None
        case AlreadyVoidedVerdict():
            return replace(transition(payment, PaymentStatus.VOIDED), decline_code=AUTHORISATION_VOIDED), None


def apply_capture(payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """Return a payment marked as charged, and its ledger entry, after the provider has captured the money.

    If a refund was requested meanwhile, the payment is marked as refunding instead. A duplicate changes nothing and has
    no entry.
    """
    if payment.status in {PaymentStatus.CHARGED, PaymentStatus.REFUNDING, PaymentStatus.REFUNDED}:
        return payment, None
    updated = transition(payment, PaymentStatus.REFUNDING if payment.refund_requested else PaymentStatus.CHARGED)
    return updated, _build_ledger_entry(payment, "charge", debit=_customer_account(payment), credit=MERCHANT_ACCOUNT)


def apply_void(payment: Payment) -> Payment:
    """Return the payment marked as voided. No money has moved, so there is no ledger entry."""
    return payment if payment.status is PaymentStatus.VOIDED else transition(payment, PaymentStatus.VOIDED)


def apply_refund(payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """Return a payment marked as refunded, and its ledger entry, after the provider has refunded the money.

    A duplicate changes nothing and has no entry.
    """
    if payment.status is PaymentStatus.REFUNDED:
        return payment, None
    return transition(payment, PaymentStatus.REFUNDED), _build_ledger_entry(
        payment, "refund", debit=MERCHANT_ACCOUNT, credit=_customer_account(payment)
    )


def was_never_authorised(payment: Payment) -> bool:
    """Return True if voiding of the payment began before the provider's approval was recorded."""
    return payment.status in {PaymentStatus.VOIDING, PaymentStatus.VOIDED} and not payment.provider_reference


def pending_operation(payment: Payment) -> Operation:
    """Return how to resume an unfinished payment: do (charge), confirm (capture) or undo (refund or void)."""
    if payment.refund_requested or payment.status in {PaymentStatus.REFUNDING, PaymentStatus.VOIDING}:
        return Operation.UNDO
    return Operation.CONFIRM if payment.status is PaymentStatus.CAPTURING else Operation.DO


def _customer_account(payment: Payment) -> str:
    return f"customer:{payment.account_id}"


def _build_ledger_entry(payment: Payment, memo: str, *, debit: str, credit: str) -> LedgerEntry:
    return LedgerEntry(f"{payment.payment_id}/{memo}", payment.payment_id, debit, credit, payment.amount, memo)
