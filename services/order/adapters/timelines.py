"""Reads what an order's timeline is built from, out of this service's records and the others'."""

from sqlalchemy import text

from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.saga.log import Remembered, SagaLog
from libs.telemetry.tracing import trace_id_of
from services.order.adapters.codec import CODEC, order_of
from services.order.adapters.queries import OrderQueries
from services.order.choreography import Stage
from services.order.domain import CHOREOGRAPHED
from services.order.read_model import Timeline, Trails
from services.order.timeline import Choreography, Known, Message, Occurrence, build_timeline

# The saga that fulfils an order and those that were asked to take it back, oldest first.
SAGAS_OF_ORDER = text(
    """
    SELECT saga_id FROM sagas
     WHERE saga_id = :order_id OR (saga_id > :order_id || '/cancel/' AND saga_id < :order_id || '/cancel0')
     ORDER BY started_at
    """
)
CHOREOGRAPHY = text(
    "SELECT status, last_event, last_progress_at, parked_reason FROM choreographies WHERE order_id = :order_id"
)
# What was heard, in that order; a checkout has some ten messages.
MESSAGES_OF_ORDER = text(
    "SELECT at, event, detail FROM choreography_log WHERE order_id = :order_id ORDER BY number LIMIT :limit"
)
MESSAGES_MAX = 200


class OrderTimelines:
    """Reads one order's story, whatever coordinates it. Raises NotFound."""

    def __init__(
        self, database: Database, saga_log: SagaLog, queries: OrderQueries, trails: Trails, clock: Clock
    ) -> None:
        self._database = database
        self._log = saga_log
        self._queries = queries
        self._trails = trails
        self._clock = clock

    async def of(self, order_id: str) -> tuple[Timeline, int]:
        known = await self._known(order_id)
        return build_timeline(known, await self._trails.of(order_id), self._clock.now()), known.order.position

    async def _known(self, order_id: str) -> Known:
        events = await self._queries.events(order_id)
        order = order_of(events)
        choreography = await self._choreography(order_id) if order.coordination == CHOREOGRAPHED else None
        occurrences = [Occurrence(one.recorded_at, CODEC.decode(one.type, one.data)) for one in events]
        trace_id = trace_id_of(events[0].traceparent)
        return Known(order, trace_id, occurrences, await self._sagas(order_id), choreography)

    async def _sagas(self, order_id: str) -> list[Remembered]:
        async with self._database.read() as connection:
            ids = list((await connection.execute(SAGAS_OF_ORDER, {"order_id": order_id})).column())
        found = await self._log.load(ids)
        return [found[saga_id] for saga_id in ids if saga_id in found]

    async def _choreography(self, order_id: str) -> Choreography | None:
        async with self._database.read() as connection:
            row = (await connection.execute(CHOREOGRAPHY, {"order_id": order_id})).one_or_none()
            if row is None:
                return None
            messages = await connection.execute(MESSAGES_OF_ORDER, {"order_id": order_id, "limit": MESSAGES_MAX})
            stage, last_event, last_progress_at, parked_reason = row
            heard = [Message(at, event, detail) for at, event, detail in messages]
            return Choreography(Stage(stage), last_event, last_progress_at, parked_reason, heard)
