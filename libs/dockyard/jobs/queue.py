"""The worker that claims and runs the due jobs of all kinds, on every replica.

A claim moves a job's due time to the end of a lease, and counts the attempt as open. So a crash needs no clean-up, and
is not forgotten: a job with two interrupted attempts is a suspect (see `dockyard.jobs.suspects`).
Later claims renew the leases of the jobs that are still running.

First attempts and retries are claimed in turns, and a kind can limit its retries. So failing jobs cannot take all of
its connections, even if they hang, and a backlog of healthy jobs cannot starve the retries. Each of
the two lanes also has a limit in bytes.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import httpx
import msgspec
from sqlalchemy import text

from dockyard.clock import wait_for_event
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.backlog_monitor import BacklogMonitor
from dockyard.db.batch_sql import (
    bigint_arrays,
    boolean_arrays,
    double_arrays,
    integer_arrays,
    text_arrays,
)
from dockyard.errors import (
    BUSY_CODES,
    ROLLOUT_WAIT_SECONDS,
    HandlerTimeoutError,
    InDoubtError,
    LockTimeoutError,
    ManualActionRequiredError,
    NotRepeatableError,
    UnavailableError,
    UnknownContractError,
    format_error,
)
from dockyard.jobs import table
from dockyard.jobs.retry_rule import (
    SUSPECT_INTERRUPTIONS,
    UNCOUNTED_SECONDS,
    AttemptFailure,
    FailureCause,
    FailureLimits,
    InterruptedTooOftenError,
    RetryDecision,
    RetryPolicy,
    decide_retry,
)
from dockyard.jobs.suspects import FIRST_LEVEL_SQL, SHARE_SQL, Suspects, share_of
from dockyard.jobs.table import (
    IDENTITY_PARAMETERS,
    IS_CURRENT_SQL,
    RUNNING_LOCK_SQL,
    Job,
    JobSupersededError,
)
from dockyard.payloads import describe_code, describe_exception, describe_message, to_safe_text
from dockyard.process.background_tasks import retry_forever
from dockyard.request.memory_budget import LOADED_PAYLOADS
from dockyard.resilience.failure_classification import (
    as_transient,
    describe_without_text,
    requested_wait_seconds,
)
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import restore_context, use_context, use_span

MAX_FAILURES = 5
DEFAULT_RETRY = RetryPolicy(MAX_FAILURES, first_delay_seconds=0.1, max_delay_seconds=30.0)
POLL_INTERVAL_SECONDS = 0.75
# The total size of one kind's first attempts that a replica runs at once. Its retries may have as much again. The job
# that reaches the size still fits.
MAX_RUNNING_BYTES = 4 * 1024 * 1024
# How often the worker parks the jobs of unknown kinds, and adds the missing jobs of recurring kinds.
UPKEEP_INTERVAL_SECONDS = 60.0
MIN_LEASE_SECONDS = 3.0
# A running job's lease is renewed when it ends within this time.
RENEWAL_SECONDS = 2.0
# How long a shutdown waits for a claim that has been sent.
LAST_CLAIM_TIMEOUT_SECONDS = 1.0
# During an outage, a failed call keeps its slot for this long, which limits the rate of attempts.
OUTAGE_PAUSE_SECONDS = 1.0
# An outage is partial if a job of the same kind has succeeded within `RECENT_SUCCESS_SECONDS`, and the kind has worked
# for `RECOVERY_SECONDS`. A dependency that is back from an outage may refuse much of the backlog at first.
RECENT_SUCCESS_SECONDS = 30.0
RECOVERY_SECONDS = 3600.0

_IS_SUSPECT = f"open_attempts >= {SUSPECT_INTERRUPTIONS}"
_IS_DUE = "NOT parked AND due_at <= now() AND id <> ALL(:excluded)"
# Suspects take their kind's slots first, while their shares fit in `room`. Each other slot goes to the lane, of first
# attempts or of retries, that then has fewer jobs running.
# If a job's transaction has outlasted its lease and still runs, this only renews the lease.
#
# The plan is cached, perhaps while the table is empty and all indexes cost the same. So each read must suit only one
# index, and `coalesce` hides its other conditions from the planner.
CLAIM = text(
    f"""
    WITH wanted AS (
        SELECT * FROM unnest(:kinds, :slots, :retry_slots, :leases, :first_attempts, :retries, :bytes, :retry_bytes)
                      AS wanted (kind, slots, retry_slots, lease_seconds, first_attempts, retries, bytes, retry_bytes)
    ), first_level AS (
        SELECT {FIRST_LEVEL_SQL} FROM dockyard.jobs WHERE {_IS_SUSPECT}
    ), due_suspect AS MATERIALIZED (
        SELECT id, kind, due_at, greatest(open_attempts, (TABLE first_level)) AS level,
               row_number() OVER (PARTITION BY kind ORDER BY due_at, id) AS place
          FROM (SELECT * FROM dockyard.jobs WHERE {_IS_SUSPECT} AND coalesce(kind = ANY(:kinds) AND {_IS_DUE}, false)
                   FOR UPDATE SKIP LOCKED) AS due
    ), suspect AS MATERIALIZED (
        SELECT * FROM (SELECT id, kind, level, sum({SHARE_SQL}) OVER (ORDER BY due_at, id) AS shares
                         FROM due_suspect JOIN wanted USING (kind) WHERE place <= slots) AS queued
         WHERE shares <= :room
    ), ordinary AS MATERIALIZED (
        SELECT id, open_attempts AS level FROM wanted, LATERAL (
            SELECT id, open_attempts
              FROM (VALUES (false, first_attempts, bytes, slots),
                           (true, retries, retry_bytes, least(slots, retry_slots)))
                   AS lane (is_retry, running, running_bytes, lane_slots), LATERAL (
                   SELECT *, row_number() OVER so_far AS place, sum(size) OVER so_far - size AS bytes_ahead
                     FROM (SELECT id, open_attempts, due_at, octet_length(data) AS size FROM dockyard.jobs
                            WHERE kind = wanted.kind AND (failing_since IS NOT NULL) = is_retry
                              AND {_IS_DUE} AND NOT {_IS_SUSPECT}
                            ORDER BY due_at, id LIMIT lane_slots FOR UPDATE SKIP LOCKED) AS oldest
                   WINDOW so_far AS (ORDER BY due_at, id)) AS measured
             WHERE running_bytes + bytes_ahead < {MAX_RUNNING_BYTES}
             ORDER BY running + place, due_at, id
             LIMIT slots - (SELECT count(*) FROM suspect WHERE kind = wanted.kind)) AS due
    ), running AS MATERIALIZED (
        SELECT id FROM dockyard.jobs
         WHERE {IS_CURRENT_SQL} AND coalesce(due_at < now() + interval '{RENEWAL_SECONDS} s', false)
           FOR UPDATE SKIP LOCKED
    ), picked AS MATERIALIZED (
        SELECT id, level, pg_try_advisory_xact_lock({RUNNING_LOCK_SQL}) AS is_free
          FROM (TABLE ordinary UNION ALL SELECT id, level FROM suspect) AS due
        UNION ALL SELECT id, NULL, false FROM running
    )
    UPDATE dockyard.jobs
       SET due_at = now() + make_interval(secs => lease_seconds), attempt = attempt + is_free::int,
           open_attempts = CASE WHEN is_free THEN level + 1 ELSE open_attempts END
      FROM picked, wanted
     WHERE jobs.id = ANY(ARRAY(SELECT id FROM picked)) AND jobs.id = picked.id
       AND coalesce(jobs.kind = wanted.kind, false)
    RETURNING is_free, attributes::text, jobs.id, attempt, jobs.kind, key, data, traceparent,
              level, failures, coalesce(extract(epoch FROM now() - failing_since)::float8, 0),
              extract(epoch FROM now() - added_at)::float8, coalesce(note, '')
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(
    *text_arrays("kinds"),
    *integer_arrays("slots", "retry_slots", "first_attempts", "retries", "bytes", "retry_bytes"),
    *double_arrays("leases"),
    *bigint_arrays("excluded"),
    *IDENTITY_PARAMETERS,
)
# A job that another transaction has locked is being replaced, cancelled or erased, which also ends its attempt. A job
# without an error has asked to run again.
RECORD_FAILURES = text(
    f"""
    UPDATE dockyard.jobs
       SET open_attempts = 0, parked = parks OR parked, due_at = now() + delay_seconds * interval '1 s',
           error = CASE WHEN parked THEN jobs.error ELSE failed.error END,
           failures = CASE failed.error WHEN '' THEN 0 ELSE failures + counts::int END,
           failing_since = CASE WHEN failed.error <> '' THEN coalesce(failing_since, now()) END,
           scheduled_at = CASE failed.error WHEN '' THEN now() + delay_seconds * interval '1 s' ELSE scheduled_at END
      FROM unnest(:ids, :errors, :counts, :delays, :parks) AS failed (failed_id, error, counts, delay_seconds, parks)
     WHERE id = failed_id
       AND id = ANY(ARRAY(SELECT id FROM dockyard.jobs WHERE {IS_CURRENT_SQL} FOR UPDATE SKIP LOCKED))
    RETURNING id
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(
    *IDENTITY_PARAMETERS,
    *text_arrays("errors"),
    *boolean_arrays("counts", "parks"),
    *double_arrays("delays"),
)
# An attempt that has outlasted its lease was counted as a crash by the next claim. Its end shows that it was none, so
# only the current attempt stays open. Otherwise slow replicas would take a job from each other until it is parked.
CLEAR_SUSPICION = text(
    """
    UPDATE dockyard.jobs SET open_attempts = 1 WHERE id = ANY(ARRAY(
           SELECT id FROM dockyard.jobs WHERE id = ANY(:ids) AND coalesce(open_attempts, 0) > 1 FOR UPDATE SKIP LOCKED))
    """
).bindparams(*bigint_arrays("ids"))
# Ends attempts without counting them. A job of one of the given kinds also gets its place in the queue back.
RELEASE = text(
    f"""
    UPDATE dockyard.jobs
       SET open_attempts = open_attempts - 1, due_at = CASE WHEN kind = ANY(:kinds) THEN scheduled_at ELSE due_at END
     WHERE {IS_CURRENT_SQL} AND open_attempts > 0
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(*IDENTITY_PARAMETERS, *text_arrays("kinds"))
# Parks the overdue jobs of unknown kinds, unless a recent claim shows that another release runs that kind.
PARK_UNDECLARED = text(
    f"""
    WITH overdue AS (
        SELECT id, kind, due_at < now() - interval '{ROLLOUT_WAIT_SECONDS} s' AS is_overdue, attempt FROM dockyard.jobs
         WHERE scheduled_at <= now() AND due_at IS NOT NULL AND NOT parked AND kind <> ALL(:kinds)
    )
    UPDATE dockyard.jobs SET parked = true, error = 'this release has no handler for ' || kind || ': declare it again'
     WHERE id = ANY(ARRAY(
           SELECT id FROM overdue
            WHERE is_overdue AND kind NOT IN (SELECT kind FROM overdue WHERE attempt > 0 AND NOT is_overdue)
            LIMIT 10000))
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(*text_arrays("kinds"))
SELECT_UNDECLARED = text(
    "SELECT DISTINCT kind FROM dockyard.jobs WHERE kind <> ALL(:kinds)"
).bindparams(*text_arrays("kinds"))
JOBS_BACKLOG = text(
    """
    SELECT coalesce(component, 'undeclared jobs'), coalesce(extract(epoch FROM now() - min(oldest)), 0)::float8,
           coalesce(sum(unfinished), 0)::bigint, coalesce(sum(parked), 0)::bigint
      FROM unnest(CAST(:kinds AS text[]) || ''::text, CAST(:components AS text[])) AS declared (kind, component)
      FULL JOIN (SELECT kind, min(scheduled_at) FILTER (WHERE NOT parked) AS oldest,
                        count(*) FILTER (WHERE NOT parked) AS unfinished, count(*) FILTER (WHERE parked) AS parked
                   FROM dockyard.jobs WHERE scheduled_at <= now() GROUP BY kind) AS due USING (kind)
     GROUP BY component
    """
)

log = get_logger(__name__)


class UncountedError(InDoubtError):
    """An error for an attempt that never counts, because something else limits how long its job is retried."""


@dataclass(frozen=True, slots=True)
class JobKind:
    """The declaration of one kind of job.

    Attributes:
        name: The category, a colon and a name, such as `timer:remind`.
        run: Makes one attempt. If it raises, the job is retried or parked. If it returns a number, the job runs again
            after that many seconds.
        component: The label of the kind's backlog in the metrics.
        retry: The limits of the attempts and the delays.
        is_transactional: True if `run` begins and finishes the job in a transaction, with its effect. Otherwise the job
            is finished after `run` has returned.
        lease_seconds: For how long other replicas leave a claimed job alone, also after a crash.
        is_released_at_stop: True if an orderly stop ends the leases at once. Leave it False for a kind that makes
            calls, which may still be in flight.
        max_concurrency: How many jobs of the kind one replica claims at a time.
        max_concurrent_retries: How many of those may be jobs that have failed before. Defaults to all.
        park_after_seconds: A job is not parked for its failures before it has been failing this long.
        ensure_job: For a recurring kind, adds its job if that is missing. It is called at startup and every minute.
    """

    name: str
    run: Callable[[Job], Awaitable[float | None]]
    component: str
    retry: RetryPolicy = DEFAULT_RETRY
    is_transactional: bool = True
    lease_seconds: float = 8.0
    is_released_at_stop: bool = False
    max_concurrency: int = 6
    max_concurrent_retries: int | None = None
    park_after_seconds: float = 0.0
    ensure_job: Callable[[], Awaitable[object]] | None = None


@dataclass(slots=True)
class _KindState:
    """A declared kind, its attempts in this process, and when they have succeeded."""

    kind: JobKind
    busy_slots: int = 0
    succeeded_at: float = -math.inf
    recovered_at: float = -math.inf
    # The jobs whose effect outside the database is done, and that are not deleted yet.
    done: list[Job] = field(default_factory=list)

    def count_retry_slots(self, running_retries: int) -> int:
        limit = self.kind.max_concurrent_retries or self.kind.max_concurrency
        return max(limit - running_retries, 0)


class _Lane:
    """The numbers and the total sizes of the first attempts, or of the retries, that are running, by kind."""

    def __init__(self, jobs: Iterable[Job]) -> None:
        self.counts: Counter[str] = Counter()
        self.bytes: Counter[str] = Counter()
        for job in jobs:
            self.counts[job.kind] += 1
            self.bytes[job.kind] += len(job.data)


@dataclass(frozen=True, slots=True)
class _FailedJob:
    job: Job
    error: str
    decision: RetryDecision


class JobQueue:
    """One replica's worker. Get it with `context.get(JobQueue)`, for the first time at startup."""

    def __init__(self, context: FrameworkContext) -> None:
        self._context = context
        self._clock = context.clock
        self._kinds: dict[str, _KindState] = {}
        self._running: dict[int, Job] = {}
        self._failed: list[_FailedJob] = []
        # The ids of the jobs whose attempt has ended after another one had begun.
        self._superseded: list[int] = []
        self._wakeup = asyncio.Event()
        self._upkeep_at = -math.inf
        self._suspects = context.get(Suspects)

        context.add_poller(self.run)
        context.on_drain(self._drain)
        context.time_hooks.append(self.wake)

    def declare(self, kind: JobKind) -> None:
        """Run the jobs of a kind. Call this at startup."""
        self._kinds[kind.name] = _KindState(kind)

    def wake(self) -> None:
        """Look for due jobs now. Call this after a commit that has added one."""
        self._wakeup.set()

    async def run(self) -> None:
        """Run jobs as they become due, and report the backlog, until the task is cancelled."""
        self._running.clear()
        for state in self._kinds.values():
            state.busy_slots = 0

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch_undeclared())
            tasks.create_task(self.create_backlog_monitor().run())
            if self._kinds:
                await retry_forever(partial(self._poll, tasks), self._clock, "running jobs", {})

    async def run_due(self, prefix: str = "") -> int:
        """Attempt the due jobs whose kinds start with `prefix`, and count them. For tests without background tasks."""
        count = 0
        failed_ids: list[int] = []
        while True:
            names = [name for name in self._kinds if name.startswith(prefix)]
            jobs = await self._claim(names, failed_ids)
            if not jobs:
                return count

            causes = await asyncio.gather(*map(self._attempt, jobs))
            await self._store_results()
            count += len(jobs)
            failed_ids += [job.id for job, cause in zip(jobs, causes, strict=True) if cause]

    def create_backlog_monitor(self) -> BacklogMonitor:
        """Create the monitor that reports the lag, the size and the parked jobs of each kind."""
        values = {
            "kinds": list(self._kinds),
            "components": [state.kind.component for state in self._kinds.values()],
        }
        return BacklogMonitor(self._context.database, [JOBS_BACKLOG], self._clock, values=values)

    async def _poll(self, tasks: asyncio.TaskGroup) -> None:
        self._wakeup.clear()
        await self._store_results()

        if self._clock.monotonic() >= self._upkeep_at:
            for state in self._kinds.values():
                if state.kind.ensure_job:
                    with suppress(LockTimeoutError):
                        await state.kind.ensure_job()
            self._upkeep_at = self._clock.monotonic() + UPKEEP_INTERVAL_SECONDS

        for job in await self._claim_despite_cancellation():
            self._kinds[job.kind].busy_slots += 1
            tasks.create_task(self._attempt_in_slot(job))

        await wait_for_event(self._wakeup, POLL_INTERVAL_SECONDS)

    async def _claim_despite_cancellation(self) -> list[Job]:
        """Claim jobs of all kinds. If the task is cancelled, still learn which, so that `_drain` can release them."""
        claim = asyncio.get_running_loop().create_task(self._claim(self._kinds))
        try:
            return await asyncio.shield(claim)
        except asyncio.CancelledError:
            with suppress(TimeoutError, UnavailableError):
                await asyncio.wait_for(claim, LAST_CLAIM_TIMEOUT_SECONDS)
            raise

    async def _claim(self, names: Collection[str], excluded: Sequence[int] = ()) -> list[Job]:
        states = [self._kinds[name] for name in names]
        claimed_at = self._clock.monotonic()

        unstored = [failed.job for failed in self._failed]
        for state in states:
            unstored += state.done

        # A claimed job may not have begun yet, and then `Suspects` does not count it.
        claimed_shares = sum(share_of(job.level) for job in self._running.values())
        room = min(self._suspects.room, 1.0 - claimed_shares)

        running = list(self._running.values())
        first_attempts = _Lane(job for job in running if not job.failing_seconds)
        retries = _Lane(job for job in running if job.failing_seconds)

        values = {
            **table.identify(running),
            "kinds": list(names),
            "first_attempts": [first_attempts.counts[name] for name in names],
            "retries": [retries.counts[name] for name in names],
            "bytes": [first_attempts.bytes[name] for name in names],
            "retry_bytes": [retries.bytes[name] for name in names],
            "slots": [max(state.kind.max_concurrency - state.busy_slots, 0) for state in states],
            "retry_slots": [
                state.count_retry_slots(retries.counts[state.kind.name]) for state in states
            ],
            "leases": [
                state.kind.lease_seconds + self._context.settings.breakpoint_seconds
                for state in states
            ],
            "excluded": [*self._running, *(job.id for job in unstored), *excluded],
            "room": room,
        }
        async with self._context.jobs_database.read() as connection:
            rows = await connection.execute(CLAIM, values)

        jobs = [_to_job(claimed_at, *columns) for is_free, *columns in rows if is_free]
        LOADED_PAYLOADS.add(sum(len(job.data) for job in jobs))
        if len(jobs) < len(rows):
            self.wake()
        self._running |= {job.id: job for job in jobs}
        return jobs

    async def _attempt_in_slot(self, job: Job) -> None:
        state = self._kinds[job.kind]
        try:
            cause = await self._attempt(job)
            is_outage = cause is FailureCause.OUTAGE and not self._has_recent_success(state)
            if is_outage and not state.kind.is_transactional:
                self.wake()
                await self._clock.sleep(OUTAGE_PAUSE_SECONDS)
        finally:
            state.busy_slots -= 1
            self.wake()

    async def _attempt(self, job: Job) -> FailureCause | None:
        """Run a job, note its result for `_store_results`, and return the cause if it has failed."""
        state = self._kinds[job.kind]
        cause = None
        try:
            async with self._suspects.turn("the job", job.level):
                again_seconds = await state.kind.run(job)
                self._note_success(state, job, again_seconds)
        except JobSupersededError:
            self._superseded.append(job.id)
        except Exception as error:  # noqa: BLE001  # Any error of a handler is stored with its job.
            cause = self._note_failure(state, job, error)

        del self._running[job.id]  # If the task is cancelled, `_drain` needs the entry.
        return cause

    def _note_success(self, state: _KindState, job: Job, again_seconds: float | None) -> None:
        if again_seconds is not None:
            run_again = RetryDecision(counts=False, delay_seconds=again_seconds, parks=False)
            self._failed.append(_FailedJob(job, "", run_again))
            return

        now = self._clock.monotonic()
        if now - state.succeeded_at > RECOVERY_SECONDS:
            state.recovered_at = now
        state.succeeded_at = now

        if not state.kind.is_transactional:
            state.done.append(job)

    def _note_failure(self, state: _KindState, job: Job, error: Exception) -> FailureCause:
        has_recovered = self._clock.monotonic() - state.recovered_at > RECOVERY_SECONDS
        others_succeed = has_recovered and self._has_recent_success(state)
        cause = _find_cause(state.kind, error, others_succeed=others_succeed)

        wait_seconds = requested_wait_seconds(error)
        attempt = AttemptFailure(cause, job.failures, job.failing_seconds, wait_seconds)
        limits = FailureLimits(UNCOUNTED_SECONDS, state.kind.park_after_seconds)
        decision = decide_retry(state.kind.retry, limits, attempt)
        failed = _FailedJob(job, _describe(error), decision)
        self._failed.append(failed)

        if decision.counts or not job.failing_seconds:
            is_remote = isinstance(error, httpx.HTTPStatusError | InDoubtError)
            shows_stack = cause is FailureCause.OWN and not is_remote
            with _use_trace_of(job):
                log.warning(
                    "job failed", extra=_log_fields(failed), exc_info=error if shows_stack else None
                )
        return cause

    def _has_recent_success(self, state: _KindState) -> bool:
        return self._clock.monotonic() - state.succeeded_at < RECENT_SUCCESS_SECONDS

    async def _store_results(self) -> None:
        """Delete the jobs that are done, and delay or park the failed ones. If this raises, the next poll does."""
        for state in self._kinds.values():
            if done := state.done[:]:
                with suppress(LockTimeoutError):  # A locked key must not delay the other kinds.
                    async with self._context.short_lock_database.transaction() as connection:
                        if not await table.finish_jobs(connection, done):
                            self._superseded += [job.id for job in done]
                    del state.done[: len(done)]

        if failed := self._failed[:]:
            await self._record_failures(failed)
            del self._failed[: len(failed)]

        if ids := self._superseded[:]:
            await self._context.database.execute_write(CLEAR_SUSPICION, {"ids": ids})
            del self._superseded[: len(ids)]

    async def _record_failures(self, failed: Sequence[_FailedJob]) -> None:
        values = {
            **table.identify([item.job for item in failed]),
            "errors": [item.error for item in failed],
            "counts": [item.decision.counts for item in failed],
            "delays": [item.decision.delay_seconds for item in failed],
            "parks": [item.decision.parks for item in failed],
        }
        rows = await self._context.database.execute_write(RECORD_FAILURES, values)
        recorded = set(rows.column())
        self._superseded += [item.job.id for item in failed if item.job.id not in recorded]

        for item in failed:
            if item.decision.parks and item.job.id in recorded:
                with _use_trace_of(item.job):
                    log.error("job became a dead letter", extra=_log_fields(item))
            elif item.decision.delay_seconds < 2 * POLL_INTERVAL_SECONDS:
                asyncio.get_running_loop().call_later(item.decision.delay_seconds, self.wake)

    async def _drain(self) -> None:
        """Store the last results, and release the jobs that the shutdown has interrupted to the other replicas."""
        with suppress(UnavailableError, InDoubtError):
            await self._store_results()
            if self._running:
                interrupted = table.identify(list(self._running.values()))
                kinds = [
                    name for name, state in self._kinds.items() if state.kind.is_released_at_stop
                ]
                await self._context.database.execute_write(RELEASE, {**interrupted, "kinds": kinds})

    async def _watch_undeclared(self) -> None:
        """Warn about the jobs of kinds that this release lacks, and park those that no other release runs."""
        database = self._context.database
        values = {"kinds": list(self._kinds)}

        with suppress(UnavailableError):
            async with database.read() as connection:
                rows = await connection.execute(SELECT_UNDECLARED, values)
                for kind in rows.column():
                    message = "jobs need a handler that this release lacks; declare it, or they become dead letters"
                    log.warning(message, extra={"kind": kind})

        while True:
            with suppress(UnavailableError):
                async with database.read() as connection:
                    await connection.execute(PARK_UNDECLARED, values)
            await self._clock.sleep(UPKEEP_INTERVAL_SECONDS)


def _to_job(claimed_at: float, attributes: str, *columns: Any) -> Job:
    return Job(*columns, attributes=msgspec.json.decode(attributes), claimed_at=claimed_at)


def _find_cause(kind: JobKind, error: Exception, *, others_succeed: bool) -> FailureCause:
    # A handler must not call other services inside a transaction, so there a socket's error is its own.
    transient = as_transient(error, uses_sockets=not kind.is_transactional)

    if isinstance(error, InterruptedTooOftenError | NotRepeatableError):
        return FailureCause.FINAL
    if isinstance(error, UncountedError):
        return FailureCause.OUTAGE
    if transient is None or isinstance(transient, HandlerTimeoutError | ManualActionRequiredError):
        return FailureCause.OWN

    if transient.code in BUSY_CODES:
        return FailureCause.CONTENTION
    if transient.code == UnknownContractError.default_code:
        return FailureCause.ROLLOUT
    if requested_wait_seconds(transient):
        return FailureCause.THROTTLED
    return FailureCause.PARTIAL_OUTAGE if others_succeed else FailureCause.OUTAGE


def _describe(error: Exception) -> str:
    if isinstance(error, httpx.HTTPStatusError):
        return describe_without_text(error)

    if isinstance(error, InDoubtError):
        return to_safe_text(
            format_error(describe_code(error), describe_message(error)), table.MAX_ERROR_LENGTH
        )
    return to_safe_text(describe_exception(error), table.MAX_ERROR_LENGTH)


def _use_trace_of(job: Job) -> AbstractContextManager[object]:
    """Make the span of a job's attempt current, or else the span that has added the job."""
    return use_span(job.span) if job.span else use_context(restore_context(job.traceparent))


def _log_fields(failed: _FailedJob) -> dict[str, object]:
    return {
        "kind": failed.job.kind,
        "key": failed.job.key,
        "job_id": failed.job.id,
        "error": failed.error,
    }
