"""Transactional updates of a CQRS read model and its checkpoint, and the handling of events that fail.

After a batch has failed, its events are applied separately to find the cause. By default the projection stops at that
event, because later events may depend on its rows. With `quarantine`, only the event's own stream waits. Either way,
the event is retried with backoff, and whenever a replica starts, because a new release may contain a fix. See
docs/patterns/cqrs.md.
"""

import math
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import groupby

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.db.errors import DATABASE_ERRORS, sqlstate, translate_errors
from dockyard.errors import (
    HandlerTimeoutError,
    InDoubtError,
    UnavailableError,
    VersionConflictError,
)
from dockyard.eventsourcing.checkpoint import (
    INSERT_CHECKPOINT,
    LIVE_PREFIX,
    Checkpoint,
    ProjectionHandler,
    QuarantineStats,
    project_next_events,
    with_prefix,
)
from dockyard.eventsourcing.failed_events import (
    DELETE_FAILURE,
    MARK_ALL_DUE,
    RECORD_FAILURE,
    SELECT_DUE_STREAMS,
    UnappliedEvent,
    find_first_failure,
)
from dockyard.eventsourcing.sources import MAX_BATCH_SIZE, EventSource
from dockyard.eventsourcing.store import EventPage, PostgresEventStore, StoredEvent
from dockyard.handlers.setbacks import LossReporter, Setbacks
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.jobs.suspects import UNGUARDED, AttemptGuard
from dockyard.payloads import describe_exception, to_safe_text
from dockyard.process.failpoints import declare_failpoints, failpoint
from dockyard.redaction import redact
from dockyard.telemetry import names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, mark_failed, restore_context, use_context

# A failed event is retried without a limit. A stopped projection has only one, and everything waits for it.
STOPPED_RETRY = RetryPolicy(first_delay_seconds=1.0, max_delay_seconds=10.0)
QUARANTINE_RETRY = RetryPolicy(first_delay_seconds=1.0, max_delay_seconds=3600.0)
# Maximum number of quarantined streams retried in one transaction.
MAX_RETRY_BATCH_SIZE = 20
# How often a transaction is repeated without a delay, after a version conflict or a handler's timeout.
MAX_REPEATS = 10
MAX_REASON_LENGTH = 500
# The SQLSTATE classes that show a mismatch between the code and the database, which no single stream causes.
SCHEMA_SQLSTATES = ("0A", "3F", "42")
# Makes a deferred constraint fail in the savepoint of the events that violate it, and not at the commit.
CHECK_CONSTRAINTS = "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED"

log = get_logger(__name__)


class ProjectionUpdater:
    """An updater that applies batches of stored events to one read model and saves the position it has reached.

    A failure delays the whole read model, or with `quarantine` one stream, but no event is ever skipped. With a
    `guard`, the first batch is applied separately, because one of its events may have killed the previous process.
    Turn `may_follow_crash` off if an earlier updater of this process has done that.
    """

    def __init__(
        self,
        database: Database,
        name: str,
        source: EventSource,
        apply: ProjectionHandler,
        prefix: str = LIVE_PREFIX,
        *,
        quarantine: bool,
        guard: AttemptGuard | None = None,
        may_follow_crash: bool = True,
    ) -> None:
        self._database = database
        self._name = name
        self._source = source
        self._apply = apply
        self._prefix = prefix
        self._stops = not quarantine
        self._guard = guard
        self._may_follow_crash = may_follow_crash and guard is not None

        self._statement = partial(with_prefix, prefix=prefix)
        self._checkpoint = Checkpoint(name, source, prefix, stops=self._stops)
        self._loss_reporter = LossReporter(name)
        declare_failpoints(f"projection.before-commit:{name}", f"projection.after-commit:{name}")

        self._is_first_batch = True
        self._setbacks = Setbacks()
        # The position at which this replica has last stopped the projection.
        self._stopped_at: int | None = None
        # By position, the errors that have ended their transaction, as a timeout does. The next one records them.
        self._unrecorded: dict[int, Exception] = {}

    async def advance(self) -> tuple[EventPage, QuarantineStats]:
        """Apply the next batch of events to the read model, then retry the quarantined streams that are due.

        An error that an event has caused is recorded for a later retry. All other errors propagate.
        """
        if idle_page := await self.fetch():
            return idle_page, self._checkpoint.quarantine

        page = None if self._expects_failure() else await self._try_batch()
        if page is None:
            page = await self._commit_with_repeats(self._apply_separately)
        if page.events:
            failpoint(f"projection.after-commit:{self._name}")

        stats = self._checkpoint.quarantine
        if stats.is_due:
            await self._commit_with_repeats(self._retry_quarantined)
        return page, stats

    async def fetch(self) -> EventPage | None:
        """Get the next batch if it is in another service. Return an empty page if there is nothing to apply."""
        awaits_retry = self._stopped_at is not None
        return await self._source.fetch(self._database, self._checkpoint, awaits_retry=awaits_retry)

    async def advance_within(self, connection: Connection) -> EventPage:
        """Apply the next batch of events inside the caller's transaction, after an `advance` and a `fetch`.

        The transaction must be allowed to wait for locks. Quarantined streams are not retried.
        """
        if self._stops:
            return await self._apply_or_stop(connection)
        return await self._apply_or_quarantine(connection)

    async def load_state(self) -> tuple[EventPage, QuarantineStats]:
        """Return the read model's event position and statistics on its failed streams, without applying events.

        The returned page is empty and never reports a blocking writer. The replica that applies events reports that.
        """
        async with self._database.read() as connection:
            newest = await self._checkpoint.load(connection)

        position, quarantine = self.get_known_state()
        return EventPage((), position, newest, newest), quarantine

    def get_known_state(self) -> tuple[int, QuarantineStats]:
        """Return the position and the failed streams, by the checkpoint as last read."""
        return self._checkpoint.state.position, self._checkpoint.quarantine

    def needs_review(self) -> bool:
        """Return whether the checkpoint was outdated, or had a request for a rebuild, when it was last read."""
        state = self._checkpoint.state
        return state.has_rebuild_request or state.is_outdated(self._source.stream_types)

    def find_missing_aggregates(self) -> frozenset[str]:
        """Return the declared aggregates whose events the read model may lack, by the checkpoint as last read."""
        return self._checkpoint.state.find_missing(self._source.stream_types)

    def _expects_failure(self) -> bool:
        is_stopped = self._stops and self._checkpoint.quarantine.count > 0
        may_follow_crash = self._is_first_batch and self._may_follow_crash
        return is_stopped or may_follow_crash or bool(self._unrecorded) or self._setbacks.losses > 0

    async def _try_batch(self) -> EventPage | None:
        """Apply the next events together. Return None if they must be applied separately."""
        try:
            return await self._commit(self._apply_together)
        except VersionConflictError as conflict:
            self._setbacks.note_loss(conflict)
        except Exception as error:
            if not self._is_charged_to_event(error):
                raise
            log.info(
                "projection batch failed; applying its events separately",
                extra={"projection": self._name},
            )
        return None

    async def _commit[T](self, work: Callable[[Connection], Awaitable[T]]) -> T:
        async with self._database.transaction(is_background=True) as connection:
            if self._is_first_batch:
                await connection.execute(self._statement(INSERT_CHECKPOINT), {"name": self._name})
                # Every transaction takes this lock before any other.
                await self._checkpoint.lock(connection)
                await connection.execute(self._statement(MARK_ALL_DUE), {"name": self._name})

            if self._setbacks.losses:
                await self._checkpoint.lock(connection)
                await self._setbacks.prepare_repeat(connection, expires_at=math.inf)

            result = await work(connection)

        self._is_first_batch = False
        self._setbacks = Setbacks()
        self._unrecorded.clear()
        return result

    async def _commit_with_repeats[T](self, work: Callable[[Connection], Awaitable[T]]) -> T:
        for _ in range(MAX_REPEATS):
            unrecorded_count = len(self._unrecorded)
            try:
                return await self._commit(work)
            except VersionConflictError as conflict:
                self._loss_reporter.report(conflict, self._setbacks.losses)
            except Exception:
                if len(self._unrecorded) == unrecorded_count:
                    raise

        return await self._commit(work)

    async def _apply_together(self, connection: Connection) -> EventPage:
        page = await project_next_events(connection, self._checkpoint, self._apply)
        if page.events:
            failpoint(f"projection.before-commit:{self._name}")
        return page

    async def _apply_separately(self, connection: Connection) -> EventPage:
        page = await self.advance_within(connection)
        if page.events:
            failpoint(f"projection.before-commit:{self._name}")
        return page

    async def _apply_or_stop(self, connection: Connection) -> EventPage:
        """Apply events one by one, and leave the checkpoint before the first that fails."""
        position = await self._checkpoint.lock(connection)
        earlier = await find_first_failure(connection, self._name, self._prefix)
        if earlier is not None and not self._may_retry(earlier, position):
            newest = await self._source.get_newest(connection)
            return EventPage((), position, newest, newest)

        page = await self._source.read(connection, self._checkpoint)
        event, error = await self._apply_until_error(connection, page)
        if event is not None:
            page = self._source.cut_before(page, event)
        await self._checkpoint.move_to(connection, page)

        if earlier is not None and _is_overcome(earlier, page, event if error else None):
            await self._delete_failure(connection, earlier.aggregate_id)
            log.info(
                "projection continues",
                extra={"projection": self._name, "position": earlier.position},
            )
            earlier = None

        if event is not None and error is not None:
            await self._record_failure(connection, event, error, earlier.attempts if earlier else 0)
            self._stopped_at = event.position
        return page

    def _may_retry(self, failed: UnappliedEvent, position: int) -> bool:
        if failed.position <= position:
            # An earlier release has quarantined it, and `_retry_quarantined` comes first.
            return False

        # During a rollout, this replica may understand an event that another does not.
        return failed.is_due or failed.position != self._stopped_at

    async def _apply_until_error(
        self, connection: Connection, page: EventPage
    ) -> tuple[StoredEvent | None, Exception | None]:
        """Return the first event that is not applied, if any, and its error unless it has only lost a conflict."""
        events = [event for event in page.events if event.stream_type in self._source.stream_types]
        for event in events:
            try:
                error = await self._try_events(connection, [event])
            except VersionConflictError:
                if event is events[0]:
                    raise
                return event, None  # The events before it commit, so that they need not win again.

            if error is not None:
                return event, error
        return None, None

    async def _apply_or_quarantine(self, connection: Connection) -> EventPage:
        """Apply events in their global order, and quarantine each stream from the point at which it fails."""
        await self._checkpoint.lock(connection)
        page = await self._source.read(connection, self._checkpoint)
        events = await self._checkpoint.move_past(connection, page)

        failed: set[str] = set()
        for stream_id, consecutive in groupby(events, key=lambda event: event.stream_id):
            if stream_id in failed:
                continue

            run = list(consecutive)
            try:
                error = await self._try_events(connection, run)
            except VersionConflictError:
                if run[0] is events[0]:
                    raise
                page = self._source.cut_before(page, run[0])
                await self._checkpoint.move_to(connection, page)
                break

            if error is not None:
                await self._record_failure(connection, run[0], error, 0)
                failed.add(stream_id)
        return page

    async def _retry_quarantined(self, connection: Connection) -> None:
        """Retry the quarantined streams that are due, and release those that succeed."""
        position = await self._checkpoint.lock(connection)
        values = {"name": self._name, "position": position, "limit": MAX_RETRY_BATCH_SIZE}

        due_streams = await connection.execute(self._statement(SELECT_DUE_STREAMS), values)
        for stream_id, from_position, attempts in due_streams:
            await self._checkpoint.record_writer(connection)
            event, error = await self._apply_stream(connection, stream_id, from_position, position)
            if event is not None and error is not None:
                await self._record_failure(connection, event, error, attempts)
                continue

            await self._delete_failure(connection, stream_id)
            extra = {"projection": self._name, "stream_id": stream_id}
            if self._stops:
                log.warning(
                    "projection applied a quarantined stream out of order; rebuild it", extra=extra
                )
            else:
                log.info("projection released a quarantined stream", extra=extra)

    async def _apply_stream(
        self, connection: Connection, stream_id: str, first: int, last: int
    ) -> tuple[StoredEvent | None, Exception | None]:
        """Apply a stream's events from position `first` to `last` in pages, for every type that the projection reads.

        If a page fails, return its first event and the error. The pages before it stay applied.
        """
        load_page = partial(
            PostgresEventStore(connection).load_positions, self._source.stream_types, stream_id
        )

        after = first - 1
        while events := await load_page(after, last, MAX_BATCH_SIZE):
            error = await self._try_events(connection, events)
            if error is not None:
                return events[0], error
            after = events[-1].position
        return None, None

    async def _try_events(
        self, connection: Connection, events: Sequence[StoredEvent]
    ) -> Exception | None:
        """Apply events of one stream, and return the error if they have caused one."""
        position = events[0].position
        if position in self._unrecorded:
            return self._unrecorded[position]

        try:
            await self._apply_in_savepoint(connection, events)
        except Exception as error:
            if not self._is_charged_to_event(error):
                raise
            if connection.is_closed:
                self._unrecorded[position] = error
                raise
            return error
        return None

    async def _apply_in_savepoint(
        self, connection: Connection, events: Sequence[StoredEvent]
    ) -> None:
        first = events[0]
        work = f"{work_prefix(self._name)}stream {first.stream_id}, position {first.position}"
        guard = self._guard or UNGUARDED

        try:
            with translate_errors(self._database.name):
                async with guard(work), connection.savepoint():
                    await self._apply(connection, events)
                    await connection.run(CHECK_CONSTRAINTS)
        except VersionConflictError as conflict:
            self._setbacks.note_loss(conflict)
            raise

    def _is_charged_to_event(self, error: Exception) -> bool:
        """Return whether an error counts as an event's failure. Outages and lock timeouts never do."""
        if isinstance(error, DATABASE_ERRORS):
            # A schema mismatch would quarantine every stream.
            return self._stops or not sqlstate(error).startswith(SCHEMA_SQLSTATES)
        if isinstance(error, HandlerTimeoutError):
            return True
        return not isinstance(error, UnavailableError | InDoubtError)

    async def _record_failure(
        self, connection: Connection, event: StoredEvent, error: Exception, earlier_attempts: int
    ) -> None:
        message = (
            "projection stopped at an event" if self._stops else "projection quarantined a stream"
        )
        extra = {
            "projection": self._name,
            "stream_id": event.stream_id,
            "position": event.position,
            "type": event.type,
        }
        with (
            use_context(restore_context(event.traceparent)),
            child_span(name_span(event), attributes={names.PROJECTION: self._name}) as span,
        ):
            mark_failed(span, type(error).__name__, redact(error, error))
            log.error(message, extra=extra, exc_info=error)

        reason = to_safe_text(describe_exception(error), MAX_REASON_LENGTH)
        if event.position in self._unrecorded and not isinstance(error, HandlerTimeoutError):
            # Its text may quote data that has been erased since its transaction.
            reason = type(error).__name__

        retry = STOPPED_RETRY if self._stops else QUARANTINE_RETRY
        values = {
            "name": self._name,
            "stream_id": event.stream_id,
            "event_type": event.type if self._source.publisher else None,
            "reason": reason,
            "from_position": event.position,
            "delay_seconds": retry.delay_seconds(earlier_attempts + 2),
        }
        await connection.execute(self._statement(RECORD_FAILURE), values)

    async def _delete_failure(self, connection: Connection, stream_id: str) -> None:
        values = {"name": self._name, "stream_id": stream_id}
        await connection.execute(self._statement(DELETE_FAILURE), values)


def work_prefix(projection: str) -> str:
    """Return the beginning of the names under which a projection's attempts are guarded."""
    return f"projection {projection}, "


def name_span(event: StoredEvent) -> str:
    """Return the name of the span in which an event is applied, without the package of a protobuf message."""
    is_message = isinstance(event.data, bytes)
    name = event.type.rpartition(".")[2] if is_message else event.type
    return f"project {name}"


def _is_overcome(earlier: UnappliedEvent, page: EventPage, failed: StoredEvent | None) -> bool:
    """Return whether a projection is no longer stopped at an event, after a page that ends before `failed`."""
    if failed is not None:
        return failed.position != earlier.position or failed.stream_id != earlier.aggregate_id

    # A publisher that was restored from a backup may not have the event any more.
    return page.reached >= min(earlier.position, page.newest)
