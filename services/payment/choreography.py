"""The payment service's step in the choreographed checkout."""

from dockyard import PendingError, Transaction
from payment.service import service
from shop.actions import CHARGE, CONFIRMATION_URL
from shop.checkout_events import to_timestamp
from shop.checkout_steps import CHOREOGRAPHED_CHECKOUT
from shop.events.v1 import events_pb2 as events
from shop.payment.v1.payment_pb2 import ChargeCard, Charged


def _charge_request(event: events.StockDeducted) -> ChargeCard:
    checkout = event.checkout
    return ChargeCard(
        account_id=checkout.customer_id, amount=checkout.total, card=checkout.card, cannot_wait=checkout.cannot_wait
    )


def _payment_charged(tx: Transaction, event: events.StockDeducted, charge: Charged) -> events.PaymentCharged:
    charged = events.PaymentCharged(checkout=event.checkout, payment_id=charge.payment_id, at=to_timestamp(tx.now))
    charged.checkout.ClearField("card")  # No later step needs it.
    return charged


def _payment_pending(tx: Transaction, event: object, pending: PendingError) -> events.PaymentPending:
    return events.PaymentPending(
        order_id=tx.id,
        confirmation_url=pending.details[CONFIRMATION_URL],
        expires_at=to_timestamp(tx.now + pending.timeout),
        at=to_timestamp(tx.now),
    )


service.join(
    CHOREOGRAPHED_CHECKOUT,
    CHARGE,
    request=_charge_request,
    completed=_payment_charged,
    pending=_payment_pending,
)
