"""The reader's side of a topic's history: the source of a projection that follows another service's event store.

No transaction waits for another service. So the projection fetches a page first, and then locks its checkpoint. It
discards the page unless that starts at the checkpoint, because another replica may have applied it meanwhile.

The version of the publisher's mapping takes the place of an aggregate's name in the checkpoint. A read model is thus
outdated once a page has another version than all earlier ones, and `automatic_rebuild` repairs it.
"""

from datetime import UTC

from sqlalchemy import text

from dockyard.auth.grpc_guards import peer_metadata
from dockyard.clock import Clock
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import DockyardError, StartupError, UnavailableError
from dockyard.eventsourcing.checkpoint import DIVERGED_STREAM_ID, Checkpoint, CheckpointState
from dockyard.eventsourcing.failed_events import replace_failures
from dockyard.eventsourcing.position import digest_event
from dockyard.eventsourcing.sources import MAX_BATCH_SIZE
from dockyard.eventsourcing.store import EventPage, StoredEvent
from dockyard.grpc.client import call_unary, create_channel
from dockyard.messaging.topics import Topic
from dockyard.network.certificates import get_certificate_store
from dockyard.network.sockets import JITTER_FACTOR, MAX_CONNECTION_AGE_SECONDS
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import unsampled_trace
from dockyard.v1.history_pb2 import HistoryEntry, ReadRequest, ReadResponse
from dockyard.v1.history_pb2_grpc import HistoryServiceStub

CALL_TIMEOUT_SECONDS = 10.0
# Longer than a connection lives, so that the channel has looked up the publisher's replicas again.
STEADY_SECONDS = MAX_CONNECTION_AGE_SECONDS * JITTER_FACTOR + 4.0
# Calls go to the publisher's replicas in turn. If this many cannot map an event, the projection counts as stopped.
MAX_REPLICAS_ASKED = 16

SELECT_CHECKPOINT = text(
    "SELECT sequence, coalesce(digest, '') FROM dockyard.projections WHERE name = :name"
)

log = get_logger(__name__)


class HistoryUnavailableError(UnavailableError):
    """An error for a history that cannot be read now. It keeps the code of the failed call."""


class HistoryClient:
    """A channel to the publisher of a topic. It has no circuit breaker, because its caller polls at a fixed rate."""

    def __init__(self, context: FrameworkContext, topic: Topic) -> None:
        self.topic = topic
        (self.publisher,) = topic.publishers

        settings = context.settings
        if self.publisher not in settings.follows:
            raise StartupError(
                f"the address of {self.publisher}, which has the history of {topic.name}, is unknown: add it to the"
                f" `follows` of {context.name} in dockyard.toml, or to DOCKYARD_{context.name.upper()}_FOLLOWS"
            )

        certificates = get_certificate_store(settings.tls_directory)
        address = settings.follows[self.publisher]
        channel = create_channel(address, certificates, timeouts=settings.timeouts)
        context.lifecycle.exit_stack.push_async_callback(channel.close)

        self._stub = HistoryServiceStub(channel)
        self._metadata = peer_metadata(settings, self.publisher)

    async def read(
        self, start: CheckpointState, limit: int, timeout_seconds: float = CALL_TIMEOUT_SECONDS
    ) -> ReadResponse:
        """Ask one replica for a page. Raises `HistoryUnavailableError` if the call fails."""
        request = ReadRequest(
            topic=self.topic.name, after=start.position, digest=start.digest, limit=limit
        )
        try:
            return await call_unary(self._stub.Read, request, timeout_seconds, self._metadata)
        except DockyardError as error:
            message = f"cannot read the history of {self.topic.name} from {self.publisher}: {error.message}"
            raise HistoryUnavailableError(message, code=error.code) from error


class HistoryReader:
    """The `EventSource` of a topic's history. `stream_types` is empty until a page has shown the mapping's version."""

    def __init__(self, client: HistoryClient, projection: str, clock: Clock) -> None:
        self._client = client
        self._projection = projection
        self._clock = clock

        self.publisher = client.publisher
        self.stream_types: frozenset[str] = frozenset()
        self.is_steady = False
        self._version_since = 0.0

        # The latest page, and the checkpoint at which it starts.
        self._page = EventPage((), 0, 0, 0)
        self._start = CheckpointState()

    async def fetch(
        self, database: Database, checkpoint: Checkpoint, *, awaits_retry: bool
    ) -> EventPage | None:
        """Fetch the page after the checkpoint, or record why the publisher has none.

        Raises:
            HistoryUnavailableError: If the publisher does not respond, or refuses this service.
        """
        await checkpoint.load_or_create(database)
        start = checkpoint.state
        is_stopped = checkpoint.quarantine.count > 0
        is_waiting = is_stopped and awaits_retry and not checkpoint.quarantine.is_due

        limit = 0 if is_waiting else MAX_BATCH_SIZE
        response = await self._read_page(start, limit, 1 if is_stopped else MAX_REPLICAS_ASKED)
        if response.is_diverged or response.HasField("unmapped"):
            await self._stop(database, checkpoint, response)
            return self._page

        has_work = response.reached > start.position or (is_stopped and not is_waiting)
        return None if has_work else self._page

    async def read(self, connection: Connection, checkpoint: Checkpoint) -> EventPage:
        """Return the fetched page if it starts at the checkpoint, and otherwise an empty one."""
        state = checkpoint.state
        if state.is_at(self._start):
            return self._page
        return EventPage((), state.position, self._page.settled, self._page.newest, state.digest)

    def cut_before(self, page: EventPage, first_omitted: StoredEvent) -> EventPage:
        """End a page at the previous message. The position before `first_omitted` may have no event to verify."""
        events = [event for event in page.events if event.position < first_omitted.position]
        if not events:
            start = self._start
            return EventPage((), start.position, page.settled, page.newest, start.digest)

        last = events[-1]
        digest = digest_event(last.stream_id, last.version, last.recorded_at)
        return EventPage(events, last.position, page.settled, page.newest, digest)

    async def get_newest(self, connection: Connection) -> int:
        """Return the publisher's newest committed event, as of the latest page."""
        return self._page.newest

    async def find_newest(self, database: Database, timeout_seconds: float) -> int:
        """Ask the publisher for its newest committed event.

        Raises:
            HistoryUnavailableError: If it does not respond, or no longer has the events that the read model has.
        """
        async with database.read() as connection:
            rows = await connection.execute(SELECT_CHECKPOINT, {"name": self._projection})

        position, digest = rows.one()
        start = CheckpointState(position, digest)
        response = await self._client.read(start, 0, min(timeout_seconds, CALL_TIMEOUT_SECONDS))
        if response.is_diverged:
            raise HistoryUnavailableError(self._describe_divergence(position))
        return response.newest

    async def _read_page(self, start: CheckpointState, limit: int, attempts: int) -> ReadResponse:
        """Read a page. Retry if a replica cannot map its first event, as an old one may in a rollout."""
        while True:
            with unsampled_trace():
                response = await self._client.read(start, limit)
            self._keep(start, response)

            attempts -= 1
            if not (attempts and response.HasField("unmapped")):
                return response

    def _keep(self, start: CheckpointState, response: ReadResponse) -> None:
        stream_type = f"{self._client.topic.name} v{response.version}"
        now = self._clock.monotonic()
        if stream_type not in self.stream_types:
            self.stream_types = frozenset([stream_type])
            self._version_since = now
        self.is_steady = now - self._version_since >= STEADY_SECONDS

        events = [_to_event(entry, stream_type, response.version) for entry in response.entries]
        self._start = start
        self._page = EventPage(
            events, response.reached, response.settled, response.newest, response.digest
        )

    async def _stop(
        self, database: Database, checkpoint: Checkpoint, response: ReadResponse
    ) -> None:
        """Record that the publisher cannot continue after the checkpoint. A later page ends the stop."""
        stats = checkpoint.quarantine
        is_known = stats.count > 0 and stats.is_diverged == response.is_diverged
        if is_known and not stats.is_due:
            return

        if response.is_diverged:
            stream_id = DIVERGED_STREAM_ID
            position = self._start.position + 1
            reason = self._describe_divergence(self._start.position)
        else:
            stream_id = response.unmapped.aggregate_id
            position = response.unmapped.position
            reason = (
                f"{self.publisher} cannot map the event of {stream_id} at position {position} to a message"
                f" ({response.unmapped.error_type}): see its log, and correct its mapping"
            )

        async with database.transaction(is_background=True) as connection:
            await checkpoint.lock(connection)
            if not checkpoint.state.is_at(self._start):
                return

            await replace_failures(connection, checkpoint, stream_id, position, reason)
            await checkpoint.load(connection)

        if not is_known:
            extra = {"projection": self._projection, "position": position, "error": reason}
            log.error("projection stopped, because its publisher has no next page", extra=extra)

    def _describe_divergence(self, position: int) -> str:
        return (
            f"{self.publisher} no longer has the event that was at position {position}, as after a restore from a"
            f" backup: run `dockyard rebuild-projection {self._projection}`"
        )


def _to_event(entry: HistoryEntry, stream_type: str, version: int) -> StoredEvent:
    return StoredEvent(
        position=entry.position,
        stream_id=entry.aggregate_id,
        version=entry.aggregate_version,
        type=entry.type,
        data=entry.data,
        traceparent=entry.traceparent,
        recorded_at=entry.recorded_at.ToDatetime(UTC),
        stream_type=stream_type,
        schema_version=version,
        note=entry.note,
    )
