"""A test of the events that the inventory service consumes and publishes in a choreographed checkout."""

import pytest

from dockyard.messaging.event_envelopes import OutgoingEvent
from inventory.main import service
from shop.choreography import CHOREOGRAPHED_CHECKOUT, OrderPlaced
from shop.orders import OrderLine
from tests.framework.with_shop.inventory.harness import serve_inventory
from tests.support.checkout_event_helpers import make_checkout, make_event, publish
from tests.support.event_delivery import read_outbox
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

SELECT_EVENTS = "SELECT FROM dockyard.outbox WHERE topic = 'checkouts'"


def order_placed(order_id: str, **quantities: int) -> OutgoingEvent:
    lines = tuple(OrderLine(sku, quantity) for sku, quantity in quantities.items())
    return make_event(order_id, OrderPlaced(make_checkout(lines=lines, card="encrypted")))


@pytest.mark.sweep
async def test_choreographed_orders_deduct_and_return_stock(
    make_database: DatabaseFactory, clean_redis: str
) -> None:
    async with serve_inventory(
        make_database, redis_url=clean_redis, redis_namespace=NAMESPACE
    ) as inventory:
        orders = [
            order_placed("o1", lamp=2),
            order_placed("o2", lamp=1),
            order_placed("o3", rope=2),
            order_placed("o4", lamp=0),
        ]
        await publish(clean_redis, *orders)
        await until(lambda: inventory.rows(f"{SELECT_EVENTS} OFFSET 3"))
        rejected = CHOREOGRAPHED_CHECKOUT.steps[1].rejected(code="card-declined", message="")
        await publish(clean_redis, make_event("o1", rejected))
        await until(lambda: inventory.rows(f"{SELECT_EVENTS} OFFSET 4"))

        published = await read_outbox(service, CHOREOGRAPHED_CHECKOUT.topic)
        events = [event for _, event in sorted(published, key=lambda keyed: keyed[0])]
        assert [(type(event).__name__, getattr(event, "code", "")) for event in events] == [
            ("StockDeducted", ""),
            ("StockReturned", "card-declined"),
            ("StockDeducted", ""),
            ("StockRejected", "out-of-stock"),
            ("StockRejected", "invalid-request"),
        ]
        assert events[0].checkout == make_checkout(card="encrypted")
        assert await inventory.stock("lamp") == (9, 0, 1)
