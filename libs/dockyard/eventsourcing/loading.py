"""Reconstruction of aggregates from their snapshots and stored events."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from dockyard.db.connection import Connection
from dockyard.errors import UnavailableError
from dockyard.eventsourcing.aggregate import Aggregate, advance, definition_of, note_snapshot
from dockyard.eventsourcing.events import RecordedEvent
from dockyard.eventsourcing.snapshots import SnapshotCodec
from dockyard.eventsourcing.store import PostgresEventStore, StoredEvent
from dockyard.payload_notes import with_note
from dockyard.request.time_limits import extending_handler_timeout
from dockyard.telemetry.logs import get_logger

# An aggregate with snapshots reads at most this many events at once, so that a long replay never blocks the event loop.
PAGE_SIZE = 1000
HISTORY_UNREADABLE = "history-unreadable"

# A stream's decoded snapshot, its events from there on, and whether more may follow.
type _FirstPage = tuple[dict[str, Any] | None, Sequence[StoredEvent], bool]

log = get_logger(__name__)


async def load_aggregates[A: Aggregate](
    connection: Connection, cls: type[A], ids: Collection[str]
) -> dict[str, A | UnavailableError]:
    """Load the aggregates that exist, by id, usually in one query. An unreadable one maps to its error."""
    store = PostgresEventStore(connection)
    definition = definition_of(cls)
    if definition.snapshots:
        streams = await _load_from_snapshots(store, definition.name, ids, definition.snapshots)
    else:
        histories = await store.load(definition.name, ids)
        streams = {key: (None, events, False) for key, events in histories.items()}

    loaded: dict[str, A | UnavailableError] = {}
    for aggregate_id, (state, events, has_more) in streams.items():
        try:
            aggregate = restore(cls, events, state)
            if has_more:
                await replay_pages(store, aggregate)
            loaded[aggregate_id] = aggregate
        except UnavailableError as error:
            if error.code != HISTORY_UNREADABLE:
                raise
            loaded[aggregate_id] = error
    return loaded


async def _load_from_snapshots(
    store: PostgresEventStore, stream_type: str, ids: Collection[str], snapshots: SnapshotCodec
) -> Mapping[str, _FirstPage]:
    """Load each stream's decoded snapshot and a page of events from there on, or its first page without a snapshot."""
    stored = await store.load_from_snapshots(stream_type, ids, snapshots.schema, PAGE_SIZE)

    streams: dict[str, _FirstPage] = {}
    for key, (state, events) in stored.items():
        try:
            decoded = None if state is None else snapshots.decode(state)
            streams[key] = (decoded, events, len(events) == PAGE_SIZE)
        except Exception as error:  # noqa: BLE001  # A class in the state has changed. Validators may raise anything.
            log.warning(
                "event store: ignoring an unreadable snapshot",
                extra={"stream_id": key, "error": str(error)},
            )
            streams[key] = (None, await store.load_versions(stream_type, key, 0, PAGE_SIZE), True)
    return streams


async def replay_pages(store: PostgresEventStore, aggregate: Aggregate) -> None:
    """Apply the rest of a long stream that has no valid snapshot, as after a release.

    The time does not count towards a handler's timeout. Otherwise no handler might ever store the next snapshot.
    """
    stream_type = definition_of(type(aggregate)).name

    has_more = True
    while has_more:
        with extending_handler_timeout():
            version = aggregate.version
            page = await store.load_versions(
                stream_type, aggregate.id, version, version + PAGE_SIZE
            )
            _replay(aggregate, page)
        has_more = bool(page)  # A page of large events is shorter.


def restore[A: Aggregate](
    cls: type[A], events: Sequence[StoredEvent], state: Mapping[str, Any] | None = None
) -> A:
    """Build an aggregate from its events. With a snapshot's `state`, the first event is already applied.

    Raises:
        UnavailableError: If an event cannot be decoded or applied. A newer release may have written it, so a retry on
            another replica can succeed.
    """
    first = events[0]
    aggregate = cls(first.stream_id)
    if state is not None:
        vars(aggregate).update(state, version=first.version, position=first.position)
        note_snapshot(aggregate)

    _replay(aggregate, events if state is None else events[1:])
    return aggregate


def _replay(aggregate: Aggregate, events: Sequence[StoredEvent]) -> None:
    definition = definition_of(type(aggregate))

    try:
        for event in events:
            payload = with_note(event.data, event.note)
            decoded = definition.events.decode(event.type, event.schema_version, payload)
            advance(aggregate, decoded)
    except Exception as error:  # Upcasters and `apply` may raise anything.
        log.exception("event store: cannot replay a stream", extra={"stream_id": aggregate.id})
        raise UnavailableError(
            f"this replica cannot read the events of {aggregate.id}", code=HISTORY_UNREADABLE
        ) from error

    if events:
        aggregate.position = events[-1].position


def to_recorded(cls: type[Aggregate], event: StoredEvent) -> RecordedEvent:
    """Convert a row of the event store to the public form, which decodes it with the aggregate's events."""
    return RecordedEvent(
        aggregate_id=event.stream_id,
        version=event.version,
        position=event.position,
        type=event.type,
        recorded_at=event.recorded_at,
        traceparent=event.traceparent,
        json=event.data,
        schema_version=event.schema_version,
        _codec=definition_of(cls).events,
        _note=event.note,
    )
