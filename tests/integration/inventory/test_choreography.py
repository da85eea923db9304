"""A test of the events that the inventory service consumes and publishes in a choreographed checkout."""

import pytest

from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from tests.conftest import DatabaseFactory
from tests.integration.inventory.harness import serve_inventory
from tests.support.checkout_event_helpers import make_event, publish
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import until

SELECT_EVENTS = "SELECT subject, type, data FROM dockyard.outbox WHERE topic = 'checkouts' ORDER BY subject, sequence"


def order_placed(order_id: str, **quantities: int) -> events_pb2.OrderPlaced:
    return events_pb2.OrderPlaced(
        order_id=order_id,
        customer_id="ada",
        lines=[kernel_pb2.Line(sku=sku, quantity=quantity) for sku, quantity in quantities.items()],
        card="encrypted",
    )


@pytest.mark.sweep
async def test_choreographed_orders_deduct_and_return_stock(make_database: DatabaseFactory, clean_redis: str) -> None:
    async with serve_inventory(make_database, redis_url=clean_redis, redis_namespace=NAMESPACE) as inventory:
        orders = [
            order_placed("o1", lamp=2),
            order_placed("o2", lamp=1),
            order_placed("o3", rope=2),
            order_placed("o4", lamp=0),
        ]
        await publish(clean_redis, *map(make_event, orders))
        await until(lambda: inventory.rows(f"{SELECT_EVENTS} OFFSET 3"))
        await publish(clean_redis, make_event(events_pb2.PaymentRejected(order_id="o1", code="card-declined")))
        await until(lambda: inventory.rows(f"{SELECT_EVENTS} OFFSET 4"))

        rows = await inventory.rows(SELECT_EVENTS)
        events = [getattr(events_pb2, type_.rpartition(".")[2]).FromString(data) for _, type_, data in rows]
        assert [(event.DESCRIPTOR.name, getattr(event, "code", "")) for event in events] == [
            ("StockDeducted", ""),
            ("StockReturned", "card-declined"),
            ("StockDeducted", ""),
            ("StockRejected", "out-of-stock"),
            ("StockRejected", "invalid-request"),
        ]
        assert (events[0].checkout.order_id, events[0].checkout.card) == ("o1", "encrypted")
        assert await inventory.stock("lamp") == (9, 0, 1)
