"""Recurring jobs, as declared with `Service.schedule`.

A schedule is one job, which holds its next due time. The handler's transaction replaces it with its successor, so each
due time takes effect once and in order, whatever replicas start and stop.
"""

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from functools import partial
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import msgspec
from cronsim import CronSim, CronSimError
from sqlalchemy import text

from dockyard.clock import SystemClock
from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import check_timeout
from dockyard.handlers.signatures import check_handler, name_of
from dockyard.jobs.table import Job, JobReplacement
from dockyard.timers.firing import Firing, declare_firing
from dockyard.transaction import Transaction

ScheduleHandler = Callable[[Transaction, datetime], Awaitable[object]]

# Creates a schedule's job if it has none. If a release has changed the times, it moves a job that is not due yet.
# `now()` would be too early: while this statement waits for the row, another replica may store a run that is due.
# A job never moves into the past, because the previous release may have run at that time.
ENSURE_JOB = text(
    """
    INSERT INTO dockyard.jobs (kind, key, data, scheduled_at, due_at) VALUES (:kind, '', :data, :at, :at)
    ON CONFLICT (kind, key) WHERE due_at IS NOT NULL DO UPDATE SET (data, scheduled_at, due_at) = (:data, :at, :at)
     WHERE jobs.scheduled_at > clock_timestamp() AND excluded.scheduled_at > clock_timestamp()
       AND convert_from(jobs.data, 'UTF8')::jsonb->>'times' <> :times
    """
)


class Schedule:
    """A handler and the times at which it runs. See `Service.schedule` for the arguments and errors."""

    def __init__(
        self,
        handler: ScheduleHandler,
        cron: str,
        timezone: str,
        name: str,
        timeout_seconds: float | None,
    ) -> None:
        check_handler(handler, "tx", "due_at")
        check_timeout(timeout_seconds)

        self.name = name or name_of(handler).strip("_").replace("_", "-")
        self._kind = f"schedule:{self.name}"
        self._times = f"{cron} {timezone}"
        self._handler = handler
        self._cron = cron
        self._timeout_seconds = timeout_seconds

        try:
            self._zone = ZoneInfo(timezone)
            self._next_after(SystemClock().now())
        except (ZoneInfoNotFoundError, CronSimError, StopIteration, ValueError) as error:
            raise ValueError(
                f"the schedule {self.name} needs a cron expression and an IANA time zone,"
                f' such as "0 3 * * *" in "Europe/Berlin", not {cron!r} in {timezone!r}: {error}'
            ) from error

    def start(self, context: FrameworkContext) -> None:
        """Run the schedule in a service. The service calls this at startup."""

        async def ensure_job() -> None:
            due_at = self._next_after(context.clock.now() + context.time_offset)
            values = {
                "kind": self._kind,
                "times": self._times,
                "data": self._encode(due_at),
                "at": due_at - context.time_offset,
            }
            await context.database.execute_write(ENSURE_JOB, values)

        prepare = partial(self._prepare, context)
        declare_firing(context, self._kind, self._timeout_seconds, prepare, ensure_job)

    def _prepare(self, context: FrameworkContext, job: Job) -> Firing:
        run = msgspec.json.decode(job.data, type=_NextRun)
        due_at = run.due_at.astimezone(self._zone)

        next_at = self._next_after(due_at)
        successor = JobReplacement(
            job.kind, job.key, self._encode(next_at), next_at - context.time_offset, finishes=job
        )
        return Firing(self._handler, due_at, due_at.isoformat(), successor)

    def _next_after(self, time: datetime) -> datetime:
        """Return the next due time. During an hour that is repeated, cronsim may first yield a past one."""
        local_times = CronSim(self._cron, time.astimezone(self._zone))
        times = (due_at.astimezone(UTC) for due_at in local_times)
        return next(due_at for due_at in times if due_at.timestamp() > time.timestamp())

    def _encode(self, due_at: datetime) -> bytes:
        return msgspec.json.encode(_NextRun(self._times, due_at))


class _NextRun(msgspec.Struct, frozen=True):
    times: str
    due_at: datetime
