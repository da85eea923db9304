"""Harness and command builders for testing the shipping service's handlers on a real database."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime

from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.participant.barrier import BarrierKey, ExecutionMode, Operation
from dockyard.participant.commands import ParticipantCommand, build_claim_request
from dockyard.participant.service_assembly import ParticipantResources
from shipping.adapters.order_confirmed_handler import ORDER_CONFIRMED
from shipping.config import ShippingSettings
from shipping.domain import Address, CarrierZoneCapacity
from shipping.handlers import (
    BookShipment,
    CreateCarrier,
    DispatchShipment,
    ShippingAction,
    ShippingCommandResult,
    build_booking_command,
    build_completion_command,
)
from shipping.main import MIGRATIONS, ShippingComponents
from tests.integration.participant.harness import LEASE_MS, BatchParticipantHarness, open_resources, settings_for

__all__ = ["MIGRATIONS", "ShippingHarness", "open_shipping"]

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
BOOKING_WINDOW_DAYS = 2
PARCELS_PER_DAY = 2
TOTAL_CAPACITY = BOOKING_WINDOW_DAYS * PARCELS_PER_DAY


class ShippingHarness(BatchParticipantHarness[ParticipantCommand[ShippingAction], ShippingCommandResult]):
    def __init__(self, resources: ParticipantResources[ShippingSettings]) -> None:
        shipping = ShippingComponents(resources)
        super().__init__(resources, shipping.dispatcher, shipping.queries, shipping.checkout_handler)
        self.handler = shipping.handlers
        self.queries = shipping.queries
        self.application = shipping.application
        self.order_confirmed_handler = shipping.order_confirmed_handler

    async def booked_parcels(self) -> int:
        """Return the number of booked parcels, after checking the capacity counters against the shipments."""
        ((counter_total, shipment_total),) = await self.rows(
            "SELECT (SELECT coalesce(sum(booked), 0)::int FROM capacity_days),"
            " (SELECT coalesce(sum(parcels), 0)::int FROM shipments WHERE status <> 'cancelled')"
        )
        assert counter_total == shipment_total, "the capacity counters do not match the shipments"
        return int(counter_total)

    async def status(self, transaction_id: str) -> str:
        rows = await self.rows("SELECT status FROM shipments WHERE transaction_id = $1", transaction_id)
        return str(rows[0][0]) if rows else "none"

    async def confirm_orders(self, *transaction_ids: str) -> None:
        """Deliver an `OrderConfirmed` event to shipping for each order id, which allows its dispatch."""
        events = [
            DeliveredEvent("evt", "orders", ORDER_CONFIRMED, "test", transaction_id, "", "", b"", "stream", 1)
            for transaction_id in transaction_ids
        ]
        async with self.database.transaction() as connection:
            await self.order_confirmed_handler.apply(connection, events)


@asynccontextmanager
async def open_shipping(url: str) -> AsyncIterator[ShippingHarness]:
    """Yield a test harness for the shipping service's handlers, with one carrier that serves one zone."""
    settings = settings_for(ShippingSettings, url, booking_window_days=BOOKING_WINDOW_DAYS)
    async with open_resources("shipping", settings) as resources:
        shipping = ShippingHarness(resources)
        carrier = CreateCarrier("gull", "Gull", (CarrierZoneCapacity("gull", "DE", PARCELS_PER_DAY),))
        await shipping.execute(
            ParticipantCommand(build_claim_request(BarrierKey("key:c", "create-carrier", Operation.DO), b"c"), carrier)
        )
        yield shipping


def book(
    transaction_id: str,
    zone: str = "DE",
    parcels: int = 1,
    mode: ExecutionMode = ExecutionMode.IMMEDIATE,
    lease_ms: int = LEASE_MS,
) -> ParticipantCommand[ShippingAction]:
    address = Address("Ada", "Quay 1", "Hamburg", "20457", zone)
    return build_booking_command(transaction_id, BookShipment(address, parcels, NOON, lease_ms), mode)


def hold(transaction_id: str, lease_ms: int = LEASE_MS) -> ParticipantCommand[ShippingAction]:
    return book(transaction_id, mode=ExecutionMode.RESERVE, lease_ms=lease_ms)


def prepare(transaction_id: str, zone: str = "DE") -> ParticipantCommand[ShippingAction]:
    return book(transaction_id, zone, mode=ExecutionMode.PREPARE)


def confirm(transaction_id: str, mode: ExecutionMode = ExecutionMode.RESERVE) -> ParticipantCommand[ShippingAction]:
    return build_completion_command(transaction_id, Operation.CONFIRM, mode)


def cancel(transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> ParticipantCommand[ShippingAction]:
    return build_completion_command(transaction_id, Operation.UNDO, mode)


def dispatch(key: str, shipment_id: str) -> ParticipantCommand[ShippingAction]:
    entry = build_claim_request(BarrierKey(key, "dispatch", Operation.DO), shipment_id.encode())
    return ParticipantCommand(entry, DispatchShipment(shipment_id, NOON))
