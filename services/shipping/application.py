"""What shipping can be asked for, over whichever protocol: the list of its use cases."""

from collections.abc import Sequence

import msgspec

from libs.edge.page_tokens import decode_page_token, encode_page_token
from libs.kernel.errors import Invalid
from libs.kernel.fields import check
from libs.participant.barrier import Key, Operation
from libs.participant.commands import Command, entry_of
from libs.participant.request_keys import RequestKeys
from libs.participant.role import Role
from libs.participant.terms import AT_ONCE, Terms
from libs.participant.trail import Trail
from libs.runtime.clock import Clock
from libs.telemetry.tracing import current_traceparent
from services.shipping.domain import PARCELS_PER_DAY_MAX, Address, Service
from services.shipping.handlers import Book, CreateCarrier, Dispatch, Done, Effect, booking, ending
from services.shipping.ports import Queries, Shipment

ZONES_MAX = 300


class Application:
    """Everything that is asked is checked here first: what could never succeed does not reach a batch.

    `lease_ms` is how long a place is held before we ask, unless the command says otherwise.
    """

    def __init__(
        self, role: Role[Command[Effect], Done], queries: Queries, keys: RequestKeys, clock: Clock, lease_ms: int
    ) -> None:
        self.keys = keys
        self._role = role
        self._queries = queries
        self._clock = clock
        self._lease_ms = lease_ms

    async def book(self, transaction_id: str, address: Address, parcels: int, terms: Terms = AT_ONCE) -> Done:
        wanted = Book(address, parcels, self._clock.now(), terms.lease_ms or self._lease_ms)
        return await self._role.execute(booking(transaction_id, wanted, terms.mode), terms)

    async def confirm(self, transaction_id: str, terms: Terms = AT_ONCE) -> Done:
        """Makes final what is held or, in that mode, prepared; once."""
        return await self._role.execute(ending(transaction_id, Operation.CONFIRM, terms.mode), terms)

    async def cancel(self, transaction_id: str, terms: Terms = AT_ONCE) -> Done:
        """Takes back what is there, however it was booked; what is prepared only in that mode."""
        return await self._role.execute(ending(transaction_id, Operation.UNDO, terms.mode), terms)

    async def trail(self, transaction_id: str) -> Trail:
        """What was done for a transaction."""
        return await self._queries.trail(check("transaction_id", transaction_id))

    async def shipment(self, shipment_id: str) -> Shipment:
        """Raises NotFound."""
        return await self._queries.shipment(check("shipment_id", shipment_id))

    async def dispatch(self, key: str, shipment_id: str) -> Shipment:
        """The shipment as it is then."""
        effect = Dispatch(check("shipment_id", shipment_id), self._clock.now(), current_traceparent())
        await self._submit(key, "dispatch", shipment_id.encode(), effect)
        return await self._queries.shipment(shipment_id)

    async def create_carrier(self, key: str, carrier_id: str, name: str, services: Sequence[Service]) -> None:
        """Raises Invalid."""
        check("carrier_id", carrier_id)
        check("name", name)
        for one in services:
            check("zone", one.zone)
        if not 1 <= len(services) <= ZONES_MAX or len({one.zone for one in services}) != len(services):
            raise Invalid(f"a carrier serves 1 to {ZONES_MAX} zones, each named once")
        if any(not 0 <= one.parcels_per_day <= PARCELS_PER_DAY_MAX for one in services):
            raise Invalid(f"a carrier takes 0 to {PARCELS_PER_DAY_MAX} parcels a day")
        asked = msgspec.json.encode((carrier_id, name, services))
        await self._submit(key, "create-carrier", asked, CreateCarrier(carrier_id, name, tuple(services)))

    async def carriers(self, token: str, limit: int) -> tuple[list[tuple[str, str, list[Service]]], str]:
        """Carriers (id, name, what they promise) by id, and the token of the next page."""
        found, following = await self._queries.carriers(decode_page_token(token, "carriers"), limit)
        return found, encode_page_token(following, "carriers")

    async def _submit(self, key: str, operation: str, asked: bytes, effect: Effect) -> None:
        await self._role.execute(Command(entry_of(Key(f"key:{key}", operation, Operation.DO), asked), effect))
