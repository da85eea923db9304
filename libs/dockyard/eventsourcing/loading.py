"""Reconstruction of aggregates from their snapshots and stored events."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from dockyard.db.connection import Connection
from dockyard.errors import UnavailableError
from dockyard.eventsourcing.aggregate import Aggregate, advance, definition_of, note_snapshot
from dockyard.eventsourcing.events import RecordedEvent
from dockyard.eventsourcing.store import MAX_VERSION, FirstPage, PostgresEventStore, StoredEvent
from dockyard.payload_notes import with_note
from dockyard.request.time_limits import extending_handler_timeout
from dockyard.telemetry.logs import get_logger

# An aggregate reads at most this many events at once, so that a long replay never blocks the event loop.
PAGE_SIZE = 1000
HISTORY_UNREADABLE = "history-unreadable"

log = get_logger(__name__)


async def load_aggregates[A: Aggregate](
    connection: Connection, cls: type[A], ids: Collection[str]
) -> dict[str, A | UnavailableError]:
    """Load the aggregates that exist, by id, usually in one query. An unreadable one maps to its error."""
    store = PostgresEventStore(connection)
    definition = definition_of(cls)
    schema = definition.snapshots.schema if definition.snapshots else None

    loaded: dict[str, A | UnavailableError] = {}
    async for page in store.load_first_pages(definition.name, ids, schema, PAGE_SIZE):
        try:
            loaded[page.stream_id] = await _load_from(store, cls, page)
        except UnavailableError as error:
            if error.code != HISTORY_UNREADABLE:
                raise
            loaded[page.stream_id] = error
    return loaded


async def _load_from[A: Aggregate](store: PostgresEventStore, cls: type[A], page: FirstPage) -> A:
    snapshots = definition_of(cls).snapshots
    try:
        state = snapshots.decode(page.state) if snapshots and page.state is not None else None
    except Exception as error:  # noqa: BLE001  # A class in the state has changed. Validators may raise anything.
        log.warning(
            "event store: ignoring an unreadable snapshot",
            extra={"stream_id": page.stream_id, "error": str(error)},
        )
        aggregate = cls(page.stream_id)
        await replay_pages(store, aggregate)
        return aggregate

    aggregate = restore(cls, page.events, state)
    if page.has_more:
        await replay_pages(store, aggregate)
    return aggregate


async def replay_pages(
    store: PostgresEventStore, aggregate: Aggregate, last_version: int = MAX_VERSION
) -> None:
    """Apply the stored events after an aggregate's version, up to `last_version`, one page at a time.

    The time does not count towards a handler's timeout. Otherwise, after a release, no handler might ever store the
    next snapshot of a long stream.
    """
    stream_type = definition_of(type(aggregate)).name

    while aggregate.version < last_version:
        with extending_handler_timeout():
            after = aggregate.version
            last = min(after + PAGE_SIZE, last_version)
            page = await store.load_versions(stream_type, aggregate.id, after, last)
            _replay(aggregate, page)
        if not page:  # A short page is not the last one if its events are large.
            return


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
