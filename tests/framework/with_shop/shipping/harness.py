"""Helpers that run the shipping service on a real database, with room for two parcels on each of two days."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from typing import Any

from dockyard.idempotency.barrier import Operation
from shipping import commands
from shipping.main import service
from shop.actions import BOOK_SHIPMENT
from shop.events.v1.events_pb2 import OrderConfirmed
from shop.kernel.v1.kernel_pb2 import Address
from shop.shipping.v1.shipping_pb2 import BookShipment, Carrier, ZoneCapacity
from shop.topics import ORDERS
from tests.support.event_delivery import deliver
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory

TOTAL_CAPACITY = 4


@asynccontextmanager
async def open_shipping(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    """Run shipping on 31 January, and check afterwards that the booked capacity matches the shipments."""
    url, clock = (
        await make_database("shipping", service.migrations),
        ManualClock(datetime(2026, 1, 31, 12, tzinfo=UTC)),
    )
    async with run_service(service, url, clock=clock, booking_window_days=2) as shipping:
        await set_capacity("gull", DE=2)
        yield shipping
        ((booked, shipped),) = await shipping.rows(
            "SELECT (SELECT coalesce(sum(booked), 0) FROM capacity_days),"
            " (SELECT coalesce(sum(parcels), 0) FROM shipments WHERE status <> 'cancelled')"
        )
        assert booked == shipped, "the capacity counters do not match the shipments"


async def set_capacity(carrier_id: str, **parcels_per_day: int) -> None:
    zones = [
        ZoneCapacity(zone=zone, parcels_per_day=parcels)
        for zone, parcels in parcels_per_day.items()
    ]
    await commands.create_carrier(
        Carrier(carrier_id=carrier_id, name=carrier_id.title(), zones=zones), key=None
    )


def address(zone: str = "DE") -> Address:
    return Address(name="Ada", street="Quay 1", city="Hamburg", postcode="20457", zone=zone)


async def book(
    shipping: RunningService, transaction_id: str, zone: str = "DE", **fields: Any
) -> Any:
    return await shipping.execute(
        BOOK_SHIPMENT, transaction_id, BookShipment(address=address(zone)), **fields
    )


async def confirm(shipping: RunningService, transaction_id: str, **fields: Any) -> Any:
    return await shipping.execute(BOOK_SHIPMENT, transaction_id, None, Operation.CONFIRM, **fields)


async def cancel(shipping: RunningService, transaction_id: str, **fields: Any) -> Any:
    return await shipping.execute(BOOK_SHIPMENT, transaction_id, None, Operation.UNDO, **fields)


async def confirm_order(order_id: str) -> None:
    await deliver(service, ORDERS, (order_id, OrderConfirmed(order_id=order_id)))


async def status(shipping: RunningService, transaction_id: str) -> str:
    response = await shipping.http.get(f"/v1/transactions/{transaction_id}/shipment")
    return "none" if response.status_code == 404 else str(response.json()["status"])


async def capacity_by_day(shipping: RunningService) -> list[tuple[Any, ...]]:
    """Return (date, booked parcels, capacity) for each shipping day."""
    return await shipping.rows(
        "SELECT to_char(ship_date, 'YYYY-MM-DD'), booked, capacity FROM capacity_days ORDER BY ship_date"
    )
