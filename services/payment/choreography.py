"""The payment service's step in the choreographed checkout."""

from msgspec.structs import replace

from dockyard import PendingError, Transaction
from payment.service import service
from shop.actions import CHARGE, CONFIRMATION_URL
from shop.choreography import CHOREOGRAPHED_CHECKOUT, ForwardEvent, PaymentCharged, PaymentPending
from shop.payment.v1.payment_pb2 import Charged


def _payment_charged(tx: Transaction, event: ForwardEvent, charge: Charged) -> PaymentCharged:
    checkout = replace(event.checkout, card="")  # No later step needs the card.
    return PaymentCharged(checkout, charge.payment_id)


def _payment_pending(tx: Transaction, event: ForwardEvent, pending: PendingError) -> PaymentPending:
    return PaymentPending(pending.details[CONFIRMATION_URL], expires_at=tx.now + pending.timeout)


service.join(
    CHOREOGRAPHED_CHECKOUT,
    CHARGE,
    request=lambda event: event.checkout.charge_request(),
    completed=_payment_charged,
    pending=_payment_pending,
)
