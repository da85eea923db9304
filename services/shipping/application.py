"""Application layer of the shipping service: the use cases shared by the REST and gRPC APIs."""

from collections.abc import Sequence

import msgspec

from dockyard.errors import InvalidRequestError
from dockyard.http.page_tokens import decode_page_token, encode_page_token
from dockyard.participant.audit_trail import AuditTrail
from dockyard.participant.barrier import BarrierKey, Operation
from dockyard.participant.command_dispatcher import CommandDispatcher
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.commands import ParticipantCommand, build_claim_request
from dockyard.participant.idempotency_keys import IdempotencyKeyStore
from dockyard.runtime.clock import Clock
from dockyard.telemetry.tracing import current_traceparent
from dockyard.validation import TRANSACTION_ID
from shipping.domain import PARCELS_PER_DAY_MAX, Address, CarrierZoneCapacity
from shipping.handlers import (
    BookShipment,
    CreateCarrier,
    DispatchShipment,
    ShippingAction,
    ShippingCommandResult,
    build_booking_command,
    build_completion_command,
)
from shipping.ports import Queries, Shipment
from shop.fields import ID, TEXT, ZONE

ZONES_MAX = 300


class ShippingApplicationService:
    """Use cases of the shipping service: manage carriers, and book, confirm, cancel or dispatch shipments.

    Requests are validated here, before they join a batch. `lease_ms` is the default lease of a hold. When a lease
    expires, the service queries the coordinator for the transaction's outcome. A command can set its own lease.
    """

    def __init__(
        self,
        dispatcher: CommandDispatcher[ParticipantCommand[ShippingAction], ShippingCommandResult],
        queries: Queries,
        idempotency_keys: IdempotencyKeyStore,
        clock: Clock,
        lease_ms: int,
    ) -> None:
        self.idempotency_keys = idempotency_keys
        self._dispatcher = dispatcher
        self._queries = queries
        self._clock = clock
        self._lease_ms = lease_ms

    async def book(
        self, transaction_id: str, address: Address, parcels: int, options: CommandOptions = DEFAULT_OPTIONS
    ) -> ShippingCommandResult:
        """Book a shipment for a transaction, such as an order: at once, as a hold, or for two-phase commit."""
        action = BookShipment(address, parcels, self._clock.now(), options.hold_timeout_ms or self._lease_ms)
        return await self._dispatcher.execute(build_booking_command(transaction_id, action, options.mode), options)

    async def confirm(self, transaction_id: str, options: CommandOptions = DEFAULT_OPTIONS) -> ShippingCommandResult:
        """Confirm a transaction's held shipment or, in prepare mode, commit its two-phase booking."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.CONFIRM, options.mode), options
        )

    async def cancel(self, transaction_id: str, options: CommandOptions = DEFAULT_OPTIONS) -> ShippingCommandResult:
        """Cancel a transaction's booked or held shipment or, in prepare mode, roll back its two-phase booking."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.UNDO, options.mode), options
        )

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the audit trail of what the shipping service did for a business transaction, such as an order."""
        return await self._queries.get_trail(TRANSACTION_ID.check("transaction_id", transaction_id))

    async def get_shipment(self, shipment_id: str) -> Shipment:
        """Look up a shipment by its id, or raise `NotFoundError`."""
        return await self._queries.get_shipment(ID.check("shipment_id", shipment_id))

    async def dispatch(self, key: str, shipment_id: str) -> Shipment:
        """Hand a confirmed order's shipment to its carrier, once per idempotency key, and return the shipment."""
        effect = DispatchShipment(ID.check("shipment_id", shipment_id), self._clock.now(), current_traceparent())
        await self._submit(key, "dispatch", shipment_id.encode(), effect)
        return await self._queries.get_shipment(shipment_id)

    async def create_carrier(
        self, key: str, carrier_id: str, name: str, carrier_zones: Sequence[CarrierZoneCapacity]
    ) -> None:
        """Create a carrier, or update its name and daily capacity. Raise `InvalidRequestError` for invalid input."""
        ID.check("carrier_id", carrier_id)
        TEXT.check("name", name)
        for item in carrier_zones:
            ZONE.check("zone", item.zone)
        if not 1 <= len(carrier_zones) <= ZONES_MAX or len({item.zone for item in carrier_zones}) != len(carrier_zones):
            raise InvalidRequestError(f"a carrier must have 1 to {ZONES_MAX} zones, without duplicates")
        if any(not 0 <= item.parcels_per_day <= PARCELS_PER_DAY_MAX for item in carrier_zones):
            raise InvalidRequestError(f"parcels_per_day must be 0 to {PARCELS_PER_DAY_MAX}")
        payload = msgspec.json.encode((carrier_id, name, carrier_zones))
        await self._submit(key, "create-carrier", payload, CreateCarrier(carrier_id, name, tuple(carrier_zones)))

    async def list_carriers(
        self, page_token: str, limit: int
    ) -> tuple[list[tuple[str, str, list[CarrierZoneCapacity]]], str]:
        """Return one page of carriers as (id, name, zones) tuples, ordered by id, and the next page token."""
        carriers, next_cursor = await self._queries.list_carriers(decode_page_token(page_token, "carriers"), limit)
        return carriers, encode_page_token(next_cursor, "carriers")

    async def _submit(self, key: str, operation: str, payload: bytes, effect: ShippingAction) -> None:
        await self._dispatcher.execute(
            ParticipantCommand(build_claim_request(BarrierKey(f"key:{key}", operation, Operation.DO), payload), effect)
        )
