"""Payments and the ledger behind them: what a card processor's verdict does to each."""

import hashlib
from collections.abc import Mapping
from datetime import datetime
from enum import Enum, StrEnum, auto

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import InvalidRequestError, RejectedError
from libs.kernel.field_constraints import validate_field
from libs.kernel.money import Money
from libs.participant.barrier import Operation

MERCHANT_ACCOUNT = "merchant"
CHARGE = "charge"
# Why there is no charge where the processor itself gave an authorisation up.
AUTHORISATION_VOIDED = "authorisation-voided"


class PaymentStatus(StrEnum):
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
    # Straight to refunding when the money was wanted back before it was known to be there.
    PaymentStatus.CHARGING: frozenset({PaymentStatus.CHARGED, PaymentStatus.DECLINED, PaymentStatus.REFUNDING}),
    # To voided when the processor itself gave it up.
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
    """`card` is the card processor's token, or seals it for this transaction; it is kept until it was asked for.

    `refund_requested`: somebody asked for the money back while it was not known whether it had been taken.

    `publish_result`: what becomes of it is to be said to those who wait for it.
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
    """The processor has the money, or has set it aside; `reference` is its name for the charge."""

    reference: str


class ChargeDecline(msgspec.Struct, frozen=True):
    code: str
    message: str


class VoidedBeforeAuthorisation(msgspec.Struct, frozen=True):
    """The authorisation was voided before it arrived: it never will be one."""


ProviderVerdict = ChargeApproval | ChargeDecline | VoidedBeforeAuthorisation


class DecisionOutcome(Enum):
    """What can be answered without asking the processor."""

    DONE = auto()
    # There is nothing left to take, or to give back.
    NO_OP = auto()
    # It was taken back before it was done, and never will be.
    ALREADY_COMPENSATED = auto()


class PaymentDecision(msgspec.Struct, frozen=True):
    """The payment from here on, and what to answer; None while the processor has to be asked."""

    payment: Payment
    outcome: DecisionOutcome | None = None


class LedgerEntry(msgspec.Struct, frozen=True):
    """A ledger entry: the amount moves from one account to another, so it always sums to zero."""

    entry_id: str
    payment_id: str
    debit: str
    credit: str
    amount: Money
    memo: str


def derive_payment_id(transaction_id: str, step: str) -> str:
    """Always the same for the same effect: a restarted process asks the processor under the same key."""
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
    """What is about to be charged or, as its status says, authorised."""
    payment_id = derive_payment_id(transaction_id, step)
    return Payment(
        payment_id, transaction_id, step, account_id, amount, card, status, created_at, publish_result=publish_result
    )


def validate_payment(payment: Payment) -> Payment:
    """The payment, if it could ever be charged. Raises Invalid."""
    if payment.amount.minor_units <= 0:
        raise InvalidRequestError("the amount is more than nothing")
    for name in ("account_id", "card"):
        validate_field(name, getattr(payment, name))
    return payment


def transition(payment: Payment, status: PaymentStatus) -> Payment:
    """The payment in its next status; a pair missing from the table is a bug."""
    assert status in TRANSITIONS[payment.status], f"{payment.payment_id}: {payment.status} cannot become {status}"
    return replace(payment, status=status)


def retry_charge(payment: Payment) -> PaymentDecision:
    """Of a charge that was begun and is not answered; it may have been taken back meanwhile."""
    return PaymentDecision(
        payment,
        DecisionOutcome.ALREADY_COMPENSATED
        if payment.status in {PaymentStatus.VOIDING, PaymentStatus.VOIDED}
        else None,
    )


def confirm(payment: Payment | None) -> PaymentDecision:
    """Wants what was authorised for good. Raises Refused where there is none."""
    if payment is None or payment.status is PaymentStatus.DECLINED:
        raise RejectedError("there is nothing held or prepared to confirm", code="hold-not-found")
    match payment.status:
        case PaymentStatus.AUTHORISED:
            return PaymentDecision(transition(payment, PaymentStatus.CAPTURING))
        case PaymentStatus.CHARGED:
            return PaymentDecision(payment, DecisionOutcome.DONE)
        case PaymentStatus.VOIDING | PaymentStatus.VOIDED | PaymentStatus.REFUNDING | PaymentStatus.REFUNDED:
            return PaymentDecision(payment, DecisionOutcome.NO_OP)
        case _:
            return PaymentDecision(payment)


def reverse(payment: Payment) -> PaymentDecision:
    """Wants back what there is: a charge is refunded, an authorisation given up."""
    match payment.status:
        case PaymentStatus.DECLINED:
            return PaymentDecision(payment, DecisionOutcome.NO_OP)
        case PaymentStatus.REFUNDED | PaymentStatus.VOIDED:
            return PaymentDecision(payment, DecisionOutcome.DONE)
        case PaymentStatus.CHARGING | PaymentStatus.CAPTURING:
            return PaymentDecision(replace(payment, refund_requested=True))
        case PaymentStatus.CHARGED:
            return PaymentDecision(transition(payment, PaymentStatus.REFUNDING))
        case PaymentStatus.AUTHORISING | PaymentStatus.AUTHORISED:
            return PaymentDecision(transition(payment, PaymentStatus.VOIDING))
        case _:
            return PaymentDecision(payment)


def prepare(payment: Payment) -> PaymentDecision:
    """Of one whose authorisation was answered: from here on it can be captured whatever happens."""
    if payment.status is PaymentStatus.AUTHORISED:
        return PaymentDecision(transition(payment, PaymentStatus.CAPTURING), DecisionOutcome.DONE)
    return PaymentDecision(
        payment,
        DecisionOutcome.ALREADY_COMPENSATED
        if payment.status in {PaymentStatus.VOIDING, PaymentStatus.VOIDED}
        else DecisionOutcome.DONE,
    )


def apply_verdict(payment: Payment, verdict: ProviderVerdict) -> tuple[Payment, LedgerEntry | None]:
    """What the processor's verdict makes of the payment and adds to the ledger; heard again it does neither."""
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
        case VoidedBeforeAuthorisation():
            return replace(transition(payment, PaymentStatus.VOIDED), decline_code=AUTHORISATION_VOIDED), None


def apply_capture(payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """The payment after the processor took the money, and its ledger entry; heard again it changes nothing."""
    if payment.status in {PaymentStatus.CHARGED, PaymentStatus.REFUNDING, PaymentStatus.REFUNDED}:
        return payment, None
    updated = transition(payment, PaymentStatus.REFUNDING if payment.refund_requested else PaymentStatus.CHARGED)
    return updated, _build_ledger_entry(payment, "charge", debit=_customer_account(payment), credit=MERCHANT_ACCOUNT)


def apply_void(payment: Payment) -> Payment:
    """The payment after the processor let the money go: nothing was ever taken."""
    return payment if payment.status is PaymentStatus.VOIDED else transition(payment, PaymentStatus.VOIDED)


def apply_refund(payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """The payment after the processor gave the money back, and its ledger entry; heard again it changes nothing."""
    if payment.status is PaymentStatus.REFUNDED:
        return payment, None
    return transition(payment, PaymentStatus.REFUNDED), _build_ledger_entry(
        payment, "refund", debit=MERCHANT_ACCOUNT, credit=_customer_account(payment)
    )


def was_never_authorised(payment: Payment) -> bool:
    """Whether it was given up before the processor said that the money is set aside."""
    return payment.status in {PaymentStatus.VOIDING, PaymentStatus.VOIDED} and not payment.provider_reference


def pending_operation(payment: Payment) -> Operation:
    """Which of the effects on it an unfinished payment is in the middle of."""
    if payment.refund_requested or payment.status in {PaymentStatus.REFUNDING, PaymentStatus.VOIDING}:
        return Operation.UNDO
    return Operation.CONFIRM if payment.status is PaymentStatus.CAPTURING else Operation.DO


def _customer_account(payment: Payment) -> str:
    return f"customer:{payment.account_id}"


def _build_ledger_entry(payment: Payment, memo: str, *, debit: str, credit: str) -> LedgerEntry:
    return LedgerEntry(f"{payment.payment_id}/{memo}", payment.payment_id, debit, credit, payment.amount, memo)
