"""The jobs that confirm or cancel expired holds and prepared transactions, as their coordinators decide.

One recurring job sweeps the `holds` table, because a job that a prepared transaction had added would be invisible. It
asks the coordinators (`dockyard.participant.termination`), and adds a job for each hold that is decided.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from sqlalchemy import text

from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.errors import DockyardError
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.jobs.queue import MIN_LEASE_SECONDS, JobKind, JobQueue
from dockyard.jobs.table import Job
from dockyard.participant.action import Action
from dockyard.participant.action_command import ActionCommand, name_span
from dockyard.participant.termination import CoordinatorDirectory, CoordinatorOutcome
from dockyard.telemetry import names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import root_span

SWEEP_KIND = "sweep:holds"
# The number of distributed transactions in one request to the coordinator.
PAGE_SIZE = 100
# The longest time between two sweeps, which is how late a hold with a shorter timeout of its own may be found.
IDLE_SECONDS = 5.0
OPERATIONS = {
    CoordinatorOutcome.CONFIRM: Operation.CONFIRM,
    CoordinatorOutcome.CANCEL: Operation.UNDO,
}

ENSURE_SWEEP = text(
    f"""
    INSERT INTO dockyard.jobs (kind, key) VALUES ('{SWEEP_KIND}', '')
    ON CONFLICT (kind, key) WHERE due_at IS NOT NULL DO UPDATE SET parked = false WHERE jobs.parked
    """  # noqa: S608  # Only a constant is interpolated.
)
# A hold without a coordinator is left to the client that created it. A dead letter goes when its hold has ended.
SELECT_GROUPS = text(
    """
    WITH obsolete AS (
        DELETE FROM dockyard.jobs WHERE kind LIKE 'hold:%' AND parked AND NOT EXISTS (
            SELECT FROM dockyard.holds WHERE (transaction_id, step) = (attributes->>'subject', attributes->>'step'))
    )
    SELECT coordinator, mode, extract(epoch FROM min(expires_at) - now())::float8
      FROM dockyard.holds WHERE coordinator <> '' GROUP BY coordinator, mode
    """
)
_KIND_AND_KEY = "concat_ws(':', 'hold', action, mode), transaction_id || ' ' || step"
SELECT_EXPIRED = text(
    f"""
    SELECT DISTINCT transaction_id FROM dockyard.holds
     WHERE expires_at < now() AND coordinator = :coordinator AND mode = :mode AND transaction_id > :after
       AND NOT EXISTS (SELECT FROM dockyard.jobs WHERE (kind, key) = ({_KIND_AND_KEY}))
     ORDER BY transaction_id LIMIT {PAGE_SIZE}
    """  # noqa: S608  # Only constants are interpolated.
)
ADD_JOBS = text(
    f"""
    INSERT INTO dockyard.jobs (kind, key, attributes)
    SELECT {_KIND_AND_KEY},
           jsonb_build_object('subject', transaction_id, 'step', step, 'operation', operation, 'by', coordinator)
      FROM dockyard.holds JOIN unnest(:ids, :operations) AS decided (transaction_id, operation) USING (transaction_id)
     WHERE coordinator = :coordinator AND mode = :mode ORDER BY transaction_id, step
    ON CONFLICT DO NOTHING
    """  # noqa: S608  # Only a constant is interpolated.
).bindparams(*text_arrays("ids", "operations"))

log = get_logger(__name__)


class HoldResolver:
    """The resolver of one service's expired holds. Create it at startup.

    Each coordinator and mode is asked separately, and each action and mode has its own kind of job. So a reservation
    that waits for a row of a prepared transaction does not block the resolution of that transaction.
    """

    def __init__(
        self, context: FrameworkContext, execute: Callable[[ActionCommand], Awaitable[object]]
    ) -> None:
        self._context = context
        self._execute = execute
        self._jobs = context.get(JobQueue)
        self._failing: set[tuple[str, str]] = set()

    def add_action(self, action: Action[Any, Any]) -> None:
        """Resolve the holds of an action. Call this at startup."""
        context = self._context
        ensure = partial(context.database.execute_write, ENSURE_SWEEP, {})
        sweep = JobKind(
            SWEEP_KIND,
            self.sweep,
            "expired holds",
            lease_seconds=MIN_LEASE_SECONDS,
            ensure_job=ensure,
        )
        self._jobs.declare(sweep)

        seconds = context.settings.call_park_after_seconds
        for mode in (ExecutionMode.RESERVE, ExecutionMode.PREPARE):
            name = f"hold:{action.name}:{mode.value}"
            run = partial(self._apply, action, mode)
            kind = JobKind(
                name, run, "expired holds", is_transactional=False, park_after_seconds=seconds
            )
            self._jobs.declare(kind)

    async def sweep(self, _: Job | None = None) -> float:
        """Add a job for each expired hold that its coordinator decides, and return the seconds until the next sweep.

        That is when the first hold expires, or a new one with a default timeout could.
        """
        settings = self._context.settings
        groups = list(await self._context.database.execute_write(SELECT_GROUPS, {}))
        async with asyncio.TaskGroup() as tasks:
            for coordinator, mode, seconds_left in groups:
                if seconds_left < 0:
                    tasks.create_task(self._ask_or_log(coordinator, mode))

        timeouts = (
            settings.hold_timeout_seconds,
            settings.prepared_tx_resolve_after_seconds,
            IDLE_SECONDS,
        )
        next_seconds: float = min(*timeouts, *(seconds for _, _, seconds in groups))
        return max(next_seconds, settings.hold_resolve_interval_seconds)

    async def _ask_or_log(self, coordinator: str, mode: str) -> None:
        try:
            await self._ask(coordinator, mode)
        except DockyardError as error:
            if (coordinator, mode) not in self._failing:
                extra = {"coordinator": coordinator, "error": error.message}
                log.warning("hold resolver could not ask a coordinator; retrying", extra=extra)
            self._failing.add((coordinator, mode))
        else:
            self._failing.discard((coordinator, mode))

    async def _ask(self, coordinator: str, mode: str) -> None:
        database = self._context.database
        group = {"coordinator": coordinator, "mode": mode}

        after = ""
        while True:
            async with database.read() as connection:
                rows = await connection.execute(SELECT_EXPIRED, {**group, "after": after})
                ids = rows.column()
            if not ids:
                return

            source = self._context.get(CoordinatorDirectory).get(coordinator)
            outcomes = await source.resolve(ids)
            pairs = zip(ids, outcomes, strict=True)
            decided = {
                key: OPERATIONS[outcome].value for key, outcome in pairs if outcome in OPERATIONS
            }

            if decided:
                values = {**group, "ids": [*decided], "operations": [*decided.values()]}
                await database.execute_write(ADD_JOBS, values)
                self._jobs.wake()
            after = ids[-1]

    async def _apply(self, action: Action[Any, Any], mode: ExecutionMode, job: Job) -> None:
        """Confirm or cancel a hold. The coordinator's command is then a duplicate."""
        hold = job.attributes
        operation = Operation(hold["operation"])
        transaction_id = hold["subject"]

        span_name = name_span(hold["step"], mode, operation)
        with root_span(span_name, attributes={names.TRANSACTION_ID: transaction_id}) as span:
            job.span = span
            command = ActionCommand(
                action, transaction_id, operation, None, hold["step"], mode, hold["by"]
            )
            await self._execute(command)
            log.info(
                "expired hold resolved",
                extra={"transaction_id": transaction_id, "operation": operation.value},
            )
