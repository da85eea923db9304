"""Choreographed saga: the events to which the payment service reacts, and those that it publishes.

Payment comes after inventory and before shipping. `inventory/choreography.py` shows the whole flow.
"""

from msgspec.structs import replace

from dockyard import PendingError, Transaction
from payment.service import service
from shop.actions import CHARGE, CONFIRMATION_URL
from shop.choreography import (
    CHOREOGRAPHED_CHECKOUT,
    PaymentCharged,
    PaymentPending,
    PaymentRefunded,
    PaymentRejected,
    ShipmentCancelled,
    ShipmentRejected,
    StockDeducted,
)
from shop.payment.v1.payment_pb2 import Charged


def _payment_charged(tx: Transaction, event: StockDeducted, charge: Charged) -> PaymentCharged:
    checkout = replace(event.checkout, card="")  # No later step needs the card.
    return PaymentCharged(checkout, charge.payment_id)


def _payment_pending(
    tx: Transaction, event: StockDeducted, pending: PendingError
) -> PaymentPending:
    return PaymentPending(pending.details[CONFIRMATION_URL], expires_at=tx.now + pending.timeout)


service.join(
    CHOREOGRAPHED_CHECKOUT,
    CHARGE,
    reactions={
        # Run `charge`, and publish its outcome. `PaymentPending` comes first if the customer must confirm (3-D Secure).
        StockDeducted: [PaymentCharged, PaymentRejected, PaymentPending],
        # Shipping has failed, or the checkout was aborted: run the compensation, `refund`.
        ShipmentRejected: [PaymentRefunded],
        ShipmentCancelled: [PaymentRefunded],
    },
    request=lambda event: event.checkout.charge_request(),
    completed=_payment_charged,
    pending=_payment_pending,
)
