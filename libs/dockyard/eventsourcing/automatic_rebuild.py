"""The rebuild of an outdated read model without an operator, once the replicas of the previous release have gone.

`CheckpointState.is_outdated` decides whether a read model needs it. The replicas then agree in the checkpoint's row,
because only those of a saga coordinator hold leases:

1.  A replica that finds the read model outdated requests a rebuild for its aggregates, due a few seconds later.
2.  A replica with other aggregates sees the request at its projector's next poll, and withdraws it.
3.  So a request becomes due only when one release is left. Its replicas run the ordinary rebuild, under one key.

For another service's history, the version of its mapping stands for the aggregates. A replica then requests and runs a
rebuild only while its source `is_steady`.

A rebuild that comes too early only wastes work: an old replica's next batch makes the read model outdated again.
See docs/how-to/releases.md.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from dataclasses import dataclass

from sqlalchemy import Double, bindparam, text

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.db.connection import Row
from dockyard.errors import ConflictError, InDoubtError, LockTimeoutError, UnavailableError
from dockyard.eventsourcing.checkpoint import CheckpointState
from dockyard.eventsourcing.projection_updater import work_prefix
from dockyard.eventsourcing.projector import IDLE_POLL_INTERVAL_SECONDS
from dockyard.eventsourcing.rebuild import (
    HISTORY_INCOMPLETE,
    REBUILD_RUNNING,
    SCHEMA_PREFIX,
    ProjectionRebuilder,
)
from dockyard.eventsourcing.sources import EventSource
from dockyard.jobs.suspects import Suspects
from dockyard.process.background_tasks import retry_forever
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger

# How long a request must stand. Each running replica has polled several times by then.
REQUEST_DELAY_SECONDS = 3 * IDLE_POLL_INTERVAL_SECONDS
REVIEW_INTERVAL_SECONDS = 1.0
# A rebuild that gets no closer to its end for this long is discarded, because erasures wait for it. It begins again
# after the second time, because the cause may be an outage.
MAX_STALL_SECONDS = 60.0
RETRY_DELAY_SECONDS = 600.0
# Keeps the crashes of a rebuild apart from those of the live projection.
WORK_PREFIX = "rebuild of "

_KEY_SQL = "extract(epoch FROM rebuild_at)::text"
_DELAY = bindparam("delay_seconds", type_=Double)
SELECT_REQUEST = text(
    f"""
    SELECT sequence, digest, aggregates, rebuild_for, rebuild_at <= now() AS is_due, {_KEY_SQL} AS key,
           has_rebuild_failed, to_regnamespace(:schema) IS NOT NULL AS has_copies
      FROM dockyard.projections WHERE name = :name
    """  # noqa: S608  (a constant)
)
MAKE_REQUEST = text(
    """
    UPDATE dockyard.projections
       SET rebuild_for = :aggregates, rebuild_at = now() + make_interval(secs => :delay_seconds)
     WHERE name = :name AND rebuild_for IS NULL
    """
).bindparams(*text_arrays("aggregates"), _DELAY)
WITHDRAW_REQUEST = text(
    f"""
    UPDATE dockyard.projections SET rebuild_for = NULL, rebuild_at = NULL, has_rebuild_failed = NULL
     WHERE name = :name AND {_KEY_SQL} = :key
    """  # noqa: S608  (a constant)
)
# Without a delay, the request never becomes due. The error is only logged, because its text may quote personal data.
POSTPONE_FAILED_REQUEST = text(
    f"""
    UPDATE dockyard.projections
       SET has_rebuild_failed = true, rebuild_at = coalesce(now() + make_interval(secs => :delay_seconds), 'infinity')
     WHERE name = :name AND {_KEY_SQL} = :key
    """  # noqa: S608  (a constant)
).bindparams(_DELAY)

log = get_logger(__name__)


@dataclass(slots=True)
class _Attempt:
    """This replica's part in one rebuild.

    Attributes:
        key: Identifies the rebuild on all replicas.
        advanced_at: The monotonic time at which it last got closer to its end, or waited for another's work.
        min_backlog: The fewest positions by which it has been behind the event store.
        may_follow_crash: True until this process has applied a batch.
    """

    key: str
    advanced_at: float
    min_backlog: float = math.inf
    may_follow_crash: bool = True


class AutomaticRebuild:
    """A background task that rebuilds one read model when it is outdated. It runs no query while all is well.

    Args:
        context: The running service.
        name: The projection's name.
        source: The live projector's source, which has the aggregates that this release declares.
        create_rebuilder: Returns a rebuilder for the projection.
        needs_review: The projector sets it when the checkpoint is outdated, or has a request.
    """

    def __init__(
        self,
        context: FrameworkContext,
        name: str,
        source: EventSource,
        create_rebuilder: Callable[[], ProjectionRebuilder],
        needs_review: asyncio.Event,
    ) -> None:
        self._context = context
        self._name = name
        self._source = source
        self._create_rebuilder = create_rebuilder
        self._needs_review = needs_review

        self._suspects = context.get(Suspects)
        self._alert = metrics.PARKED_ITEMS.labels(f"outdated projection {name}")
        self._attempt: _Attempt | None = None
        # The key of the request, if its rebuild has failed.
        self._failed_key: str | None = None
        self._has_handed_over = False

    async def run(self) -> None:
        """Review the checkpoint at startup, and whenever it needs that, until the task is cancelled."""
        self._needs_review.set()
        fields = {"projection": self._name}
        await retry_forever(
            self._step, self._context.clock, "rebuilding", fields, max_step_seconds=math.inf
        )

    async def hand_over(self) -> None:
        """Let a failed rebuild begin again. Call it at an orderly shutdown, which may bring a release with a fix."""
        if self._failed_key is None:
            return

        self._has_handed_over = True
        await self._suspects.hand_over(WORK_PREFIX + work_prefix(self._name))
        with suppress(UnavailableError, InDoubtError):
            await self._postpone(self._failed_key, REQUEST_DELAY_SECONDS)

    async def _step(self) -> None:
        await self._needs_review.wait()
        while await self._review():
            pass
        self._needs_review.clear()

    async def _review(self) -> bool:
        """Take the next step that the checkpoint calls for, and return whether more may follow."""
        values = {"name": self._name, "schema": SCHEMA_PREFIX + self._name}
        async with self._context.database.read() as connection:
            rows = await connection.execute(SELECT_REQUEST, values)

        row = rows.one_or_none()
        aggregates = sorted(self._source.stream_types)
        if row is None or not aggregates:
            return False

        state = CheckpointState.from_row(row.sequence, row.digest, row.aggregates, row.rebuild_for)
        is_outdated = state.is_outdated(aggregates)
        is_own_request = is_outdated and row.rebuild_for == aggregates
        self._failed_key = row.key if is_own_request and row.has_rebuild_failed else None
        self._alert.set(self._failed_key is not None)

        is_due = is_own_request and row.is_due
        may_rebuild = self._source.is_steady and not self._has_handed_over
        if is_due and may_rebuild and self._context.membership.is_leader(self._name):
            await self._continue_rebuild(row.key)
            return True

        self._attempt = None
        if not is_own_request:
            await self._replace_request(row, aggregates, is_outdated=is_outdated)
        if row.has_copies and not is_due:
            await self._create_rebuilder().discard_automatic()

        is_pending = is_outdated or state.has_rebuild_request
        if is_pending:
            await self._context.clock.sleep(REVIEW_INTERVAL_SECONDS)
        return is_pending

    async def _replace_request(self, row: Row, aggregates: list[str], *, is_outdated: bool) -> None:
        """Withdraw a request that this release does not share. If there is none, make the one that it needs."""
        database = self._context.database
        if row.rebuild_for is not None:
            await database.execute_write(WITHDRAW_REQUEST, {"name": self._name, "key": row.key})
        elif is_outdated and self._source.is_steady:
            request = {"aggregates": aggregates, "delay_seconds": REQUEST_DELAY_SECONDS}
            await database.execute_write(MAKE_REQUEST, {"name": self._name, **request})

    async def _continue_rebuild(self, key: str) -> None:
        """Work on the rebuild for about a second, and give it up if it is refused or has stalled."""
        clock = self._context.clock
        if self._attempt is None or self._attempt.key != key:
            self._attempt = _Attempt(key, clock.monotonic())
            log.info("rebuilding an outdated projection", extra={"projection": self._name})
        attempt = self._attempt

        cause: Exception | None = None
        try:
            if await self._advance(attempt):
                attempt.advanced_at = clock.monotonic()
                return
        except Exception as error:  # noqa: BLE001  # The outermost loop: any error must end in the alert.
            cause = error

        if _is_waiting(cause):
            attempt.advanced_at = clock.monotonic()
            await clock.sleep(REVIEW_INTERVAL_SECONDS)
        elif isinstance(cause, ConflictError):
            # Only a release of this service ends a refusal, unless it is the publisher that needs a fix.
            delay_seconds = RETRY_DELAY_SECONDS if cause.code == HISTORY_INCOMPLETE else None
            await self._give_up(key, cause, delay_seconds)
        elif clock.monotonic() - attempt.advanced_at > MAX_STALL_SECONDS:
            await self._give_up(key, cause, retry_delay_seconds=RETRY_DELAY_SECONDS)
        else:
            await clock.sleep(REVIEW_INTERVAL_SECONDS)

    async def _advance(self, attempt: _Attempt) -> bool:
        """Run one slice of the rebuild, and return whether it has ended or come closer to its end."""
        progress = await self._create_rebuilder().resume_automatic(
            attempt.key, self._guard, may_follow_crash=attempt.may_follow_crash
        )
        attempt.may_follow_crash = False
        if progress.is_done:
            log.info("rebuilt an outdated projection", extra={"projection": self._name})
            return True

        backlog = progress.newest - progress.position
        is_closer = backlog < attempt.min_backlog
        attempt.min_backlog = min(backlog, attempt.min_backlog)
        return is_closer

    async def _give_up(
        self, key: str, cause: Exception | None, retry_delay_seconds: float | None
    ) -> None:
        """Mark the request as failed. The next review then discards the copies, and raises the alert."""
        extra = {"projection": self._name}
        if cause is None:
            extra["error"] = "it does not catch up, or an open transaction is using the old tables"

        log.error("cannot rebuild an outdated projection", extra=extra, exc_info=cause)
        await self._postpone(key, retry_delay_seconds)

    async def _postpone(self, key: str, delay_seconds: float | None) -> None:
        values = {"name": self._name, "key": key, "delay_seconds": delay_seconds}
        await self._context.database.execute_write(POSTPONE_FAILED_REQUEST, values)

    def _guard(self, work: str) -> AbstractAsyncContextManager[object]:
        return self._suspects.guard(WORK_PREFIX + work)


def _is_waiting(error: Exception | None) -> bool:
    """Return whether an error shows only that an operator or another replica is rebuilding the read model."""
    is_taken = isinstance(error, ConflictError) and error.code == REBUILD_RUNNING
    return is_taken or isinstance(error, LockTimeoutError)
