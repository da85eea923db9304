"""What shipping's handlers and readers need from the world, in their own words.

Each has one adapter, on PostgreSQL. They are here so that rules can be read without SQL, and SQL without
the rules.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Protocol

import msgspec

from libs.participant.audit_trail import AuditTrail
from services.shipping.domain import CapacityKey, CarrierZone, ShipmentStatus, Slot


class Shipment(msgspec.Struct, frozen=True):
    """`address` is JSON."""

    shipment_id: str
    transaction_id: str
    slot: Slot
    address: str
    status: ShipmentStatus
    label: str
    booked_at: datetime


class NewShipment(msgspec.Struct, frozen=True):
    """One that is held asks what became of its transaction after `lease_ms`; every other has none."""

    shipment: Shipment
    lease_ms: int | None = None


class ShippingRepository(Protocol):
    async def get_carrier_zones(self, zones: Collection[str]) -> Sequence[CarrierZone]:
        """Every carrier's promise for these zones."""
        ...

    async def lock_capacity(
        self, keys: Collection[CapacityKey]
    ) -> tuple[Mapping[CapacityKey, int], Collection[CapacityKey]]:
        """The places left on these days, held until the transaction ends; in order, so nobody waits in a circle.

        And the days that somebody else keeps, in a unit of work that does not wait for them.
        """
        ...

    async def adjust_booked(self, parcels: Mapping[CapacityKey, int]) -> None:
        """Adds parcels to (or, below zero, takes them off) the counters of days that were locked."""
        ...

    async def add_shipments(self, new_shipments: Sequence[NewShipment]) -> None: ...

    async def lock_shipments(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Shipment], Collection[str]]:
        """The shipments of those of these transactions that have one, held until the transaction ends; in order.

        And the transactions whose shipment somebody else keeps, in a unit of work that does not wait for them.
        """
        ...

    async def save_statuses(self, shipments: Sequence[Shipment]) -> None:
        """Keeps the status of shipments that were locked; none of them is held any more."""
        ...

    async def lock_shipment(self, shipment_id: str) -> Shipment | None: ...

    async def dispatch(self, shipment: Shipment, at: datetime, traceparent: str) -> None:
        """Marks it as gone and announces it, in the trace of who asked."""
        ...

    async def create_carrier(self, carrier_id: str, name: str, carrier_zones: Sequence[CarrierZone]) -> None:
        """Adds a carrier, or changes what it promises; a place that was given stays given."""
        ...


class UnitOfWork(Protocol):
    """The tables of one transaction."""

    @property
    def shipping(self) -> ShippingRepository: ...


class Queries(Protocol):
    async def get_shipment(self, shipment_id: str) -> Shipment:
        """Raises NotFound."""
        ...

    async def list_carriers(self, after: str, limit: int) -> tuple[list[tuple[str, str, list[CarrierZone]]], str]:
        """Carriers (id, name, what they promise) by id, and the key of the next page; "" at the end."""
        ...

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What shipping did for a transaction; nothing for one it does not know."""
        ...
