"""Payments and the ledger behind them: what a card processor's verdict does to each."""

import hashlib
from collections.abc import Mapping
from datetime import datetime
from enum import Enum, StrEnum, auto

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import Invalid, Refused
from libs.kernel.fields import check
from libs.kernel.money import Money
from libs.participant.barrier import Operation

MERCHANT = "merchant"
CHARGE = "charge"
# Why there is no charge where the processor itself gave an authorisation up.
AUTHORISATION_VOIDED = "authorisation-voided"


class Status(StrEnum):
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


TRANSITIONS: Mapping[Status, frozenset[Status]] = {
    # Straight to refunding when the money was wanted back before it was known to be there.
    Status.CHARGING: frozenset({Status.CHARGED, Status.DECLINED, Status.REFUNDING}),
    # To voided when the processor itself gave it up.
    Status.AUTHORISING: frozenset({Status.AUTHORISED, Status.DECLINED, Status.VOIDING, Status.VOIDED}),
    Status.AUTHORISED: frozenset({Status.CAPTURING, Status.VOIDING}),
    Status.CAPTURING: frozenset({Status.CHARGED, Status.REFUNDING}),
    Status.CHARGED: frozenset({Status.REFUNDING}),
    Status.VOIDING: frozenset({Status.VOIDED}),
    Status.REFUNDING: frozenset({Status.REFUNDED}),
    Status.DECLINED: frozenset(),
    Status.VOIDED: frozenset(),
    Status.REFUNDED: frozenset(),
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
    status: Status
    created_at: datetime
    decline_code: str = ""
    provider_reference: str = ""
    refund_requested: bool = False
    publish_result: bool = False


class Charged(msgspec.Struct, frozen=True):
    """The processor has the money, or has set it aside; `reference` is its name for the charge."""

    reference: str


class Declined(msgspec.Struct, frozen=True):
    code: str
    message: str


class GivenUp(msgspec.Struct, frozen=True):
    """The authorisation was voided before it arrived: it never will be one."""


Verdict = Charged | Declined | GivenUp


class Outcome(Enum):
    """What can be answered without asking the processor."""

    DONE = auto()
    # There is nothing left to take, or to give back.
    NOTHING = auto()
    # It was taken back before it was done, and never will be.
    NEVER = auto()


class Decision(msgspec.Struct, frozen=True):
    """The payment from here on, and what to answer; None while the processor has to be asked."""

    payment: Payment
    outcome: Outcome | None = None


class LedgerEntry(msgspec.Struct, frozen=True):
    """A ledger entry: the amount moves from one account to another, so it always sums to zero."""

    entry_id: str
    payment_id: str
    debit: str
    credit: str
    amount: Money
    memo: str


def payment_id_of(transaction_id: str, step: str) -> str:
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
    status: Status = Status.CHARGING,
    publish_result: bool = False,
) -> Payment:
    """What is about to be charged or, as its status says, authorised."""
    payment_id = payment_id_of(transaction_id, step)
    return Payment(
        payment_id, transaction_id, step, account_id, amount, card, status, created_at, publish_result=publish_result
    )


def checked(payment: Payment) -> Payment:
    """The payment, if it could ever be charged. Raises Invalid."""
    if payment.amount.minor_units <= 0:
        raise Invalid("the amount is more than nothing")
    for name in ("account_id", "card"):
        check(name, getattr(payment, name))
    return payment


def moved(payment: Payment, status: Status) -> Payment:
    """The payment in its next status; a pair missing from the table is a bug."""
    assert status in TRANSITIONS[payment.status], f"{payment.payment_id}: {payment.status} cannot become {status}"
    return replace(payment, status=status)


def charge_again(payment: Payment) -> Decision:
    """Of a charge that was begun and is not answered; it may have been taken back meanwhile."""
    return Decision(payment, Outcome.NEVER if payment.status in {Status.VOIDING, Status.VOIDED} else None)


def confirm(payment: Payment | None) -> Decision:
    """Wants what was authorised for good. Raises Refused where there is none."""
    if payment is None or payment.status is Status.DECLINED:
        raise Refused("there is nothing held or prepared to confirm", code="hold-not-found")
    match payment.status:
        case Status.AUTHORISED:
            return Decision(moved(payment, Status.CAPTURING))
        case Status.CHARGED:
            return Decision(payment, Outcome.DONE)
        case Status.VOIDING | Status.VOIDED | Status.REFUNDING | Status.REFUNDED:
            return Decision(payment, Outcome.NOTHING)
        case _:
            return Decision(payment)


def take_back(payment: Payment) -> Decision:
    """Wants back what there is: a charge is refunded, an authorisation given up."""
    match payment.status:
        case Status.DECLINED:
            return Decision(payment, Outcome.NOTHING)
        case Status.REFUNDED | Status.VOIDED:
            return Decision(payment, Outcome.DONE)
        case Status.CHARGING | Status.CAPTURING:
            return Decision(replace(payment, refund_requested=True))
        case Status.CHARGED:
            return Decision(moved(payment, Status.REFUNDING))
        case Status.AUTHORISING | Status.AUTHORISED:
            return Decision(moved(payment, Status.VOIDING))
        case _:
            return Decision(payment)


def prepare(payment: Payment) -> Decision:
    """Of one whose authorisation was answered: from here on it can be captured whatever happens."""
    if payment.status is Status.AUTHORISED:
        return Decision(moved(payment, Status.CAPTURING), Outcome.DONE)
    return Decision(payment, Outcome.NEVER if payment.status in {Status.VOIDING, Status.VOIDED} else Outcome.DONE)


def judged(payment: Payment, verdict: Verdict) -> tuple[Payment, LedgerEntry | None]:
    """What the processor's verdict makes of the payment and adds to the ledger; heard again it does neither."""
    if payment.status not in {Status.CHARGING, Status.AUTHORISING}:
        return payment, None
    match verdict:
        case Charged(reference=reference) if payment.status is Status.AUTHORISING:
            return replace(moved(payment, Status.AUTHORISED), provider_reference=reference), None
        case Charged(reference=reference):
            after, entry = captured(payment)
            return replace(after, provider_reference=reference), entry
        case Declined(code=code):
            return replace(moved(payment, Status.DECLINED), decline_code=code), None
        case GivenUp():
            return replace(moved(payment, Status.VOIDED), decline_code=AUTHORISATION_VOIDED), None


def captured(payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """The payment after the processor took the money, and its ledger entry; heard again it changes nothing."""
    if payment.status in {Status.CHARGED, Status.REFUNDING, Status.REFUNDED}:
        return payment, None
    after = moved(payment, Status.REFUNDING if payment.refund_requested else Status.CHARGED)
    return after, _entry(payment, "charge", debit=_customer(payment), credit=MERCHANT)


def voided(payment: Payment) -> Payment:
    """The payment after the processor let the money go: nothing was ever taken."""
    return payment if payment.status is Status.VOIDED else moved(payment, Status.VOIDED)


def refunded(payment: Payment) -> tuple[Payment, LedgerEntry | None]:
    """The payment after the processor gave the money back, and its ledger entry; heard again it changes nothing."""
    if payment.status is Status.REFUNDED:
        return payment, None
    return moved(payment, Status.REFUNDED), _entry(payment, "refund", debit=MERCHANT, credit=_customer(payment))


def was_never_authorised(payment: Payment) -> bool:
    """Whether it was given up before the processor said that the money is set aside."""
    return payment.status in {Status.VOIDING, Status.VOIDED} and not payment.provider_reference


def operation_under_way(payment: Payment) -> Operation:
    """Which of the effects on it an unfinished payment is in the middle of."""
    if payment.refund_requested or payment.status in {Status.REFUNDING, Status.VOIDING}:
        return Operation.UNDO
    return Operation.CONFIRM if payment.status is Status.CAPTURING else Operation.DO


def _customer(payment: Payment) -> str:
    return f"customer:{payment.account_id}"


def _entry(payment: Payment, memo: str, *, debit: str, credit: str) -> LedgerEntry:
    return LedgerEntry(f"{payment.payment_id}/{memo}", payment.payment_id, debit, credit, payment.amount, memo)
