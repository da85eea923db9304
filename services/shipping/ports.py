"""Ports of the shipping service: the interfaces to its database.

Each port has one PostgreSQL adapter. The ports separate the business rules from SQL.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Protocol

import msgspec

from dockyard.participant.audit_trail import AuditTrail
from shipping.domain import CapacityKey, CarrierCapacitySlot, CarrierZoneCapacity, ShipmentStatus


class Shipment(msgspec.Struct, frozen=True):
    """A stored shipment for one business transaction, such as an order. `address` is the delivery address as JSON."""

    shipment_id: str
    transaction_id: str
    slot: CarrierCapacitySlot
    address: str
    status: ShipmentStatus
    label: str
    booked_at: datetime


class NewShipment(msgspec.Struct, frozen=True):
    """A shipment to insert, with the time for which its capacity is reserved (its lease) if it is only held.

    When the lease expires, the service queries the coordinator for the transaction's outcome.
    """

    shipment: Shipment
    lease_ms: int | None = None


class ShippingRepository(Protocol):
    async def get_carrier_zones(self, zones: Collection[str]) -> Sequence[CarrierZoneCapacity]:
        """Return each carrier's configured parcels-per-day limit for the requested destination zones.

        There is one item per carrier and zone that it serves. Existing bookings are not subtracted.
        """
        ...

    async def lock_capacity(
        self, keys: Collection[CapacityKey]
    ) -> tuple[Mapping[CapacityKey, int], Collection[CapacityKey]]:
        """Lock daily carrier capacity rows until the unit of work ends, in a fixed order to prevent deadlocks.

        Missing rows are created.

        Returns:
            The remaining capacity in parcels by key, and the keys that were skipped because another transaction has
                locked them. Only a no-wait unit of work skips rows.
        """
        ...

    async def adjust_booked(self, parcels: Mapping[CapacityKey, int]) -> None:
        """Add parcels to the booked count of carriers' daily capacity rows. A negative number frees capacity."""
        ...

    async def add_shipments(self, new_shipments: Sequence[NewShipment]) -> None: ...

    async def lock_shipments(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Shipment], Collection[str]]:
        """Lock shipments by transaction id until the database transaction ends, in id order.

        Returns:
            The existing shipments by transaction id, and the ids that were skipped because another database transaction
                has locked them. Only a no-wait unit of work skips rows.
        """
        ...

    async def save_statuses(self, shipments: Sequence[Shipment]) -> None:
        """Save the new status of shipments that are already locked, and clear their hold expiry times."""
        ...

    async def lock_shipment(self, shipment_id: str) -> Shipment | None: ...

    async def dispatch(self, shipment: Shipment, at: datetime, traceparent: str) -> None:
        """Mark a shipment as dispatched and publish a `ShipmentDispatched` event in the request's trace."""
        ...

    async def create_carrier(self, carrier_id: str, name: str, carrier_zones: Sequence[CarrierZoneCapacity]) -> None:
        """Create a carrier, or update its name and daily capacity. Existing bookings stay valid."""
        ...


class UnitOfWork(Protocol):
    """The interface of a unit of work that gives access to carriers and shipments in one database transaction."""

    @property
    def shipping(self) -> ShippingRepository: ...


class Queries(Protocol):
    async def get_shipment(self, shipment_id: str) -> Shipment:
        """Look up a shipment by its id, or raise `NotFoundError`."""
        ...

    async def list_carriers(
        self, after: str, limit: int
    ) -> tuple[list[tuple[str, str, list[CarrierZoneCapacity]]], str]:
        """Return one page of carriers as (id, name, zones) tuples, and the next cursor ("" on the last page)."""
        ...

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the audit trail of a business transaction's shipment booking, which is empty for an unknown id."""
        ...
