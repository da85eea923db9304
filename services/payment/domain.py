"""The rules of the payment service: the statuses of a payment, and the double-entry ledger entries that they cause."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from shop.payment.v1.payment_pb2 import ChargeCard, Charged

MERCHANT_ACCOUNT = "merchant"
# The code of an authorisation that the provider rejects because its void arrived first.
AUTHORISATION_VOIDED = "authorisation-voided"
# The codes of a charge that the customer did not confirm: they declined it, or this service cancelled it first.
CONFIRMATION_DECLINED = "confirmation-declined"
CONFIRMATION_CANCELLED = "confirmation-cancelled"
# The code of a charge that this service voided, because the provider kept failing and had no record of it.
CHARGE_BLOCKED = "charge-blocked"
VOIDED_CODES = frozenset(
    {AUTHORISATION_VOIDED, CONFIRMATION_CANCELLED, CHARGE_BLOCKED, "call-had-no-effect"}
)


class PaymentStatus(StrEnum):
    """Status of a payment. A status that ends in "-ing" means that a call to the payment provider is pending."""

    CHARGING = "charging"
    # The provider waits for the customer's confirmation (3-D Secure).
    UNCONFIRMED = "unconfirmed"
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
    # Directly to voided if the provider has cancelled an unconfirmed charge whose first response was lost.
    PaymentStatus.CHARGING: frozenset(
        {
            PaymentStatus.CHARGED,
            PaymentStatus.DECLINED,
            PaymentStatus.UNCONFIRMED,
            PaymentStatus.VOIDED,
        }
    ),
    PaymentStatus.UNCONFIRMED: frozenset(
        {PaymentStatus.CHARGED, PaymentStatus.DECLINED, PaymentStatus.VOIDED}
    ),
    # Directly to voided if the provider reports that the authorisation is already voided.
    PaymentStatus.AUTHORISING: frozenset(
        {
            PaymentStatus.AUTHORISED,
            PaymentStatus.DECLINED,
            PaymentStatus.VOIDING,
            PaymentStatus.VOIDED,
        }
    ),
    PaymentStatus.AUTHORISED: frozenset({PaymentStatus.CAPTURING, PaymentStatus.VOIDING}),
    PaymentStatus.CAPTURING: frozenset({PaymentStatus.CHARGED}),
    PaymentStatus.CHARGED: frozenset({PaymentStatus.REFUNDING}),
    PaymentStatus.VOIDING: frozenset({PaymentStatus.VOIDED}),
    PaymentStatus.REFUNDING: frozenset({PaymentStatus.REFUNDED}),
    PaymentStatus.DECLINED: frozenset(),
    PaymentStatus.VOIDED: frozenset(),
    PaymentStatus.REFUNDED: frozenset(),
}


@dataclass(frozen=True, slots=True)
class LedgerEntry:
    """A movement of a payment's amount between two ledger accounts."""

    memo: str
    debit: str
    credit: str


def transition(
    current: PaymentStatus, target: PaymentStatus, account_id: str
) -> LedgerEntry | None:
    """Check a change of a payment's status, and return the ledger entry to post if money has moved.

    Raises:
        ValueError: If `TRANSITIONS` does not allow the change.
    """
    if target not in TRANSITIONS[current]:
        raise ValueError(f"a payment that is {current} cannot become {target}")

    match target:
        case PaymentStatus.CHARGED:
            return LedgerEntry(
                "charge", debit=customer_account(account_id), credit=MERCHANT_ACCOUNT
            )
        case PaymentStatus.REFUNDED:
            return LedgerEntry(
                "refund", debit=MERCHANT_ACCOUNT, credit=customer_account(account_id)
            )
        case _:
            return None


def is_free(charge: ChargeCard | Charged) -> bool:
    """Return whether a charge is that of a free order. It has no payment, and the provider never gets it."""
    return charge.amount.minor_units == 0


def customer_account(account_id: str) -> str:
    """Return the name of a customer's account in the ledger."""
    return f"customer:{account_id}"


def derive_payment_id(transaction_id: str, step: str) -> str:
    """Derive a deterministic payment id from the transaction id and step.

    The id is the idempotency key at the provider, so a restarted process retries with the same key.
    """
    digest = hashlib.sha256(f"{transaction_id}\0{step}".encode()).hexdigest()
    return f"pay_{digest[:32]}"
