"""Loading of an order's timeline from the order database and the participants' audit trails."""

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.runtime.clock import Clock
from dockyard.saga.log import SagaLog, StoredSaga
from dockyard.telemetry.tracing import parse_trace_id
from order.adapters.event_codec import CODEC, decode_order
from order.adapters.queries import PostgresOrderQueries
from order.choreography import ChoreographyStage
from order.domain import CHOREOGRAPHED
from order.read_ports import AuditTrailReader, OrderTimeline
from order.timeline import (
    ChoreographyLogEntry,
    ChoreographyState,
    LocalTimelineData,
    TimestampedOrderEvent,
    build_timeline,
)

# The order's checkout saga and its cancellation sagas, oldest first.
SELECT_SAGA_IDS = text(
    """
    SELECT saga_id FROM sagas
     WHERE saga_id = :order_id OR (saga_id > :order_id || '/cancel/' AND saga_id < :order_id || '/cancel0')
     ORDER BY started_at
    """
)
SELECT_CHOREOGRAPHY = text(
    "SELECT status, last_event, last_progress_at, parked_reason FROM choreographies WHERE order_id = :order_id"
)
# Entries in the order in which they were logged. A checkout has about ten.
SELECT_CHOREOGRAPHY_LOG = text(
    "SELECT at, event, detail FROM choreography_log WHERE order_id = :order_id ORDER BY number LIMIT :limit"
)
LOG_ENTRIES_MAX = 200


class PostgresTimelineReader:
    """Reader that assembles an order's timeline in any coordination mode. Implements `TimelineReader`."""

    def __init__(
        self,
        database: Database,
        saga_log: SagaLog,
        queries: PostgresOrderQueries,
        trails: AuditTrailReader,
        clock: Clock,
    ) -> None:
        self._database = database
        self._log = saga_log
        self._queries = queries
        self._trails = trails
        self._clock = clock

    async def get(self, order_id: str) -> tuple[OrderTimeline, int]:
        facts = await self._load_facts(order_id)
        return build_timeline(facts, await self._trails.fetch(order_id), self._clock.now()), facts.order.position

    async def _load_facts(self, order_id: str) -> LocalTimelineData:
        events = await self._queries.get_events(order_id)
        order = decode_order(events)
        choreography = await self._load_choreography(order_id) if order.coordination == CHOREOGRAPHED else None
        timed_events = [
            TimestampedOrderEvent(event.recorded_at, CODEC.decode(event.type, event.data)) for event in events
        ]
        trace_id = parse_trace_id(events[0].traceparent)
        return LocalTimelineData(order, trace_id, timed_events, await self._load_sagas(order_id), choreography)

    async def _load_sagas(self, order_id: str) -> list[StoredSaga]:
        async with self._database.read() as connection:
            saga_ids = list((await connection.execute(SELECT_SAGA_IDS, {"order_id": order_id})).column())
        stored = await self._log.load(saga_ids)
        return [stored[saga_id] for saga_id in saga_ids if saga_id in stored]

    async def _load_choreography(self, order_id: str) -> ChoreographyState | None:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_CHOREOGRAPHY, {"order_id": order_id})).one_or_none()
            if row is None:
                return None
            log_rows = await connection.execute(
                SELECT_CHOREOGRAPHY_LOG, {"order_id": order_id, "limit": LOG_ENTRIES_MAX}
            )
            stage, last_event, last_progress_at, parked_reason = row
            entries = [ChoreographyLogEntry(at, event, detail) for at, event, detail in log_rows]
            return ChoreographyState(ChoreographyStage(stage), last_event, last_progress_at, parked_reason, entries)
