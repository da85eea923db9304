"""A test of the shipping service's step in a choreographed checkout."""

from shipping.main import service
from shop.actions import BOOK_SHIPMENT
from shop.choreography import CHOREOGRAPHED_CHECKOUT
from shop.orders import Address
from tests.framework.with_shop.shipping.harness import (
    status,
)
from tests.support.checkout_event_helpers import make_checkout
from tests.support.event_delivery import deliver, read_outbox
from tests.support.running_service import RunningService

CHECKOUTS = CHOREOGRAPHED_CHECKOUT.topic
(STEP,) = (step for step in CHOREOGRAPHED_CHECKOUT.steps if step.action is BOOK_SHIPMENT)


def trigger(order_id: str, zone: str) -> tuple[str, object]:
    checkout = make_checkout(ship_to=Address("Ada", "Quay 1", "Hamburg", "20457", zone))
    return order_id, CHOREOGRAPHED_CHECKOUT.action_trigger(STEP)(checkout)


async def test_choreographed_checkout_books_rejects_and_cancels(shipping: RunningService) -> None:
    await deliver(service, CHECKOUTS, trigger("o1", "DE"), trigger("o2", "AQ"))
    failure, *_ = CHOREOGRAPHED_CHECKOUT.compensation_triggers(STEP)
    await deliver(service, CHECKOUTS, ("o1", failure(code="customer-request", message="")))

    published = await read_outbox(service, CHECKOUTS)
    assert [
        (key, type(event).__name__, getattr(event, "code", "")) for key, event in published
    ] == [
        ("o1", "ShipmentBooked", ""),
        ("o2", "ShipmentRejected", "zone-not-served"),
        ("o1", "ShipmentCancelled", "customer-request"),
    ]
    assert published[0][1].checkout.ship_to is None
    assert await status(shipping, "o1") == "cancelled"
