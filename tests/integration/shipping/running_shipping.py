"""Shipping on a real database: its handlers, what it prepares, what it hears, and the books to check them by."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime

from libs.messaging.event import Delivery
from libs.participant.barrier import ExecutionMode, Key, Operation
from libs.participant.commands import Command, entry_of
from libs.participant.service import Resources
from services.shipping.adapters.confirmed_orders import ORDER_CONFIRMED
from services.shipping.config import ShippingSettings
from services.shipping.domain import Address, Service
from services.shipping.handlers import Book, CreateCarrier, Dispatch, Done, Effect, booking, ending
from services.shipping.main import MIGRATIONS, ShippingService
from tests.integration.participant.insides import LEASE_MS, BatchedInsides, open_resources, settings_for

__all__ = ["MIGRATIONS", "RunningShipping", "open_shipping"]

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
DAYS_AHEAD = 2
PER_DAY = 2
PLACES = DAYS_AHEAD * PER_DAY


class RunningShipping(BatchedInsides[Command[Effect], Done]):
    def __init__(self, resources: Resources[ShippingSettings]) -> None:
        shipping = ShippingService(resources)
        super().__init__(resources, shipping.role, shipping.queries, shipping.checkouts)
        self.handlers = shipping.handlers
        self.queries = shipping.queries
        self.application = shipping.application
        self.confirmed_orders = shipping.confirmed_orders

    async def booked(self) -> int:
        """Places taken, by the counters and by the shipments alike."""
        ((counted, live),) = await self.rows(
            "SELECT (SELECT coalesce(sum(booked), 0)::int FROM capacity_days),"
            " (SELECT coalesce(sum(parcels), 0)::int FROM shipments WHERE status <> 'cancelled')"
        )
        assert counted == live, "the counters differ from the shipments"
        return int(counted)

    async def status(self, transaction_id: str) -> str:
        found = await self.rows("SELECT status FROM shipments WHERE transaction_id = $1", transaction_id)
        return str(found[0][0]) if found else "none"

    async def confirm_orders(self, *transaction_ids: str) -> None:
        """Shipping hears that these orders are confirmed."""
        events = [
            Delivery("evt", "orders", ORDER_CONFIRMED, "test", transaction_id, "", "", b"", "stream", 1)
            for transaction_id in transaction_ids
        ]
        async with self.database.transaction() as connection:
            await self.confirmed_orders.apply(connection, events)


@asynccontextmanager
async def open_shipping(url: str) -> AsyncIterator[RunningShipping]:
    """One carrier, one zone."""
    settings = settings_for(ShippingSettings, url, booking_window_days=DAYS_AHEAD)
    async with open_resources("shipping", settings) as resources:
        shipping = RunningShipping(resources)
        carrier = CreateCarrier("gull", "Gull", (Service("gull", "DE", PER_DAY),))
        await shipping.execute(Command(entry_of(Key("key:c", "create-carrier", Operation.DO), b"c"), carrier))
        yield shipping


def book(
    transaction_id: str,
    zone: str = "DE",
    parcels: int = 1,
    mode: ExecutionMode = ExecutionMode.IMMEDIATE,
    lease_ms: int = LEASE_MS,
) -> Command[Effect]:
    address = Address("Ada", "Quay 1", "Hamburg", "20457", zone)
    return booking(transaction_id, Book(address, parcels, NOON, lease_ms), mode)


def hold(transaction_id: str, lease_ms: int = LEASE_MS) -> Command[Effect]:
    return book(transaction_id, mode=ExecutionMode.RESERVE, lease_ms=lease_ms)


def prepare(transaction_id: str, zone: str = "DE") -> Command[Effect]:
    return book(transaction_id, zone, mode=ExecutionMode.PREPARE)


def confirm(transaction_id: str, mode: ExecutionMode = ExecutionMode.RESERVE) -> Command[Effect]:
    return ending(transaction_id, Operation.CONFIRM, mode)


def cancel(transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    return ending(transaction_id, Operation.UNDO, mode)


def dispatch(key: str, shipment_id: str) -> Command[Effect]:
    entry = entry_of(Key(key, "dispatch", Operation.DO), shipment_id.encode())
    return Command(entry, Dispatch(shipment_id, NOON))
