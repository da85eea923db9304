"""The publisher's side of a topic's history: one mapping from stored events to messages, for the outbox and readers.

Nothing more is stored for a history. Each page is derived from the event store when a reader asks for it, so a reader
holds back nothing, and a new release can add a field to all past messages. See docs/patterns/cqrs.md.
"""

import asyncio
import inspect
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from itertools import batched
from typing import TYPE_CHECKING, Any

from sqlalchemy import text

from dockyard.auth.grpc_rules import allow_readers
from dockyard.auth.identity import current_caller
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.connection import Connection
from dockyard.errors import PermissionDeniedError
from dockyard.eventsourcing.aggregate import Aggregate, definition_of
from dockyard.eventsourcing.position import SELECT_WATERMARK, START_POSITION, digest_event
from dockyard.eventsourcing.sources import MAX_BATCH_SIZE
from dockyard.eventsourcing.store import MAX_VERSION, PostgresEventStore, StoredEvent
from dockyard.messaging.outbox import Publisher, encode_event
from dockyard.messaging.topics import Topic
from dockyard.payload_notes import with_note
from dockyard.telemetry.logs import get_logger
from dockyard.v1.history_pb2 import ReadRequest, ReadResponse

if TYPE_CHECKING:
    from dockyard.transaction import Transaction

# Takes an aggregate's id and one of its events, and returns a message or None.
EventMapping = Callable[[str, Any], Any]

HISTORY_SERVICE = "dockyard.v1.HistoryService"
# A page ends with the event that brings its stored JSON, or its messages, to this size.
MAX_PAGE_BYTES = 1024 * 1024
# A slow mapping makes pages shorter, so that a reader's call does not time out.
MAX_MAPPING_SECONDS = 1.0
# Requests get their turn in the event loop after this many events.
EVENTS_PER_TURN = 50

# Selects the newest committed event's position, and what identifies the event at a position.
SELECT_ENDS = text(
    """
    SELECT newest, stream_id, version, recorded_at
      FROM (SELECT coalesce(max(sequence), 0) AS newest FROM dockyard.events) AS ends
      LEFT JOIN dockyard.events ON sequence = :position
    """
)

log = get_logger(__name__)


class TopicHistory:
    """A topic whose messages are derived from stored events. See `Service.history`."""

    def __init__(
        self,
        topic: Topic,
        classes: Sequence[type[Aggregate]],
        mapping: EventMapping,
        version: int,
        *,
        lazy: bool,
    ) -> None:
        _check_mapping(mapping)
        if type(version) is not int or not 0 < version <= MAX_VERSION:
            raise ValueError(
                f"the version of a history must be a positive integer, not {version!r}"
            )

        self.topic = topic
        self.version = version
        self._codecs = {definition_of(cls).name: definition_of(cls).events for cls in classes}
        self._mapping = mapping
        self._lazy = lazy
        self._last_unmapped_position = START_POSITION

    @property
    def aggregate_names(self) -> tuple[str, ...]:
        """The stored names of the aggregates whose events are mapped, in alphabetical order."""
        return tuple(sorted(self._codecs))

    def publish(self, tx: Transaction, aggregate: Aggregate, event: object) -> None:
        """Add a new event's message to the outbox. Without subscribers, only check that readers could get it."""
        codec = definition_of(type(aggregate)).events
        message = self._mapping(aggregate.id, codec.clear_personal_data(event))
        if message is None:
            return

        if self.topic.subscribers:
            publisher = tx.unit.context.get(Publisher)
            publisher.add(
                tx.unit, self.topic, message, aggregate.id, tx.traceparent, lazy=self._lazy
            )
        else:
            encode_event(self.topic, message, aggregate.id)

    async def read(self, context: FrameworkContext, request: ReadRequest) -> ReadResponse:
        """Return the page after a reader's last event, unless the event store no longer has that event."""
        page = ReadResponse(reached=request.after, digest=request.digest, version=self.version)
        async with context.database.read() as connection:
            events = await _read_events(connection, request, page)

        deadline = context.clock.monotonic() + MAX_MAPPING_SECONDS
        last = await self._add_messages(page, events, lambda: context.clock.monotonic() > deadline)
        if last is not None:
            # Never the watermark: after a crash, PostgreSQL may issue the unused positions below it again.
            page.reached = last.position
            page.digest = digest_event(last.stream_id, last.version, last.recorded_at)
        return page

    async def _add_messages(
        self, page: ReadResponse, events: Sequence[StoredEvent], is_late: Callable[[], bool]
    ) -> StoredEvent | None:
        """Map events until the page is full or one fails, and return the last that was mapped."""
        last = None
        size = 0
        for turn in batched(events, EVENTS_PER_TURN, strict=False):
            for event in turn:
                try:
                    size += self._add_message(page, event)
                except Exception as error:  # noqa: BLE001  # Upcasters and the mapping may raise anything.
                    if last is None:
                        self._report_unmapped(page, event, error)
                    return last

                last = event
                if size >= MAX_PAGE_BYTES or is_late():
                    return last
            await asyncio.sleep(0)
        return last

    def _add_message(self, page: ReadResponse, event: StoredEvent) -> int:
        """Add an event's message to a page, if it has one, and return the size that this adds."""
        codec = self._codecs.get(event.stream_type)
        if codec is None:
            return 0

        payload = with_note(event.data, event.note)
        decoded = codec.decode_without_personal_data(event.type, event.schema_version, payload)
        message = self._mapping(event.stream_id, decoded)
        if message is None:
            return 0

        data, note = encode_event(self.topic, message, event.stream_id)
        entry = page.entries.add(
            position=event.position,
            aggregate_id=event.stream_id,
            aggregate_version=event.version,
            type=self.topic.codec(type(message)).name,
            data=data,
            note=note,
            traceparent=event.traceparent,
            recorded_at=event.recorded_at,
        )
        return entry.ByteSize()

    def _report_unmapped(self, page: ReadResponse, event: StoredEvent, error: Exception) -> None:
        page.unmapped.position = event.position
        page.unmapped.aggregate_id = event.stream_id
        page.unmapped.error_type = type(error).__name__

        # A reader asks for this event four times a second.
        if event.position != self._last_unmapped_position:
            self._last_unmapped_position = event.position
            extra = {"topic": self.topic.name, "position": event.position, "type": event.type}
            log.error("history: cannot map an event to a message", extra=extra, exc_info=error)


def _check_mapping(mapping: EventMapping) -> None:
    usage = "write the mapping of a history as `def to_message(aggregate_id, event)`"
    if inspect.iscoroutinefunction(mapping):
        raise TypeError(f"{usage}, without `async`: it may depend only on its arguments")

    try:
        inspect.signature(mapping, annotation_format=Format.STRING).bind("aggregate_id", "event")
    except TypeError:
        raise TypeError(f"{usage}: it gets no transaction and no aggregate") from None


async def _read_events(
    connection: Connection, request: ReadRequest, page: ReadResponse
) -> Sequence[StoredEvent]:
    """Verify the reader's last event, set the page's ends, and return the events that follow without a gap."""
    rows = await connection.execute(SELECT_ENDS, {"position": request.after})
    newest, stream_id, version, recorded_at = rows.one()
    page.newest = page.settled = newest

    if request.after != START_POSITION:
        digest = None if stream_id is None else digest_event(stream_id, version, recorded_at)
        page.is_diverged = digest != request.digest

    limit = min(request.limit, MAX_BATCH_SIZE)
    if page.is_diverged or limit <= 0 or newest <= request.after:
        return []

    rows = await connection.execute(SELECT_WATERMARK)
    watermark, _ = rows.one()
    page.settled = last = min(watermark, newest)

    store = PostgresEventStore(connection)
    events, is_full = await store.read_impersonal(request.after, last, limit, MAX_PAGE_BYTES)
    if not is_full:
        page.settled = events[-1].position if events else request.after
    return events


def create_history_servicer(
    context: FrameworkContext, histories: Mapping[str, TopicHistory]
) -> object:
    """Create the gRPC servicer, which admits only the readers that the topics name."""
    readers = {name for history in histories.values() for name in history.topic.readers}

    class HistoryServicer:
        @allow_readers(readers)
        async def Read(self, request: ReadRequest, _: object) -> ReadResponse:  # noqa: N802
            reader = current_caller().subject.lower()
            history = histories.get(request.topic)
            if history is None or reader not in history.topic.readers:
                raise PermissionDeniedError(
                    f"{context.name} has no history of this topic with {reader} among its `readers`"
                )
            return await history.read(context, request)

    return HistoryServicer()
