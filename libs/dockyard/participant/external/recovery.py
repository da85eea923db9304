"""The background tasks that finish external calls for which no caller waits."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from dockyard.core.context import ServiceContext
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.execution.barrier import BarrierKey
from dockyard.participant.action import Action
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.external.call_table import list_old_calls
from dockyard.participant.external.functions import ManualActionRequiredError
from dockyard.telemetry.logs import get_logger

# The number of old calls that recovery repeats concurrently.
RECOVERY_PAGE_SIZE = 32
# The first and the longest delay before a call that needs an operator is repeated.
BACKOFF_SECONDS, BACKOFF_SECONDS_MAX = 30.0, 3600.0
# Commands that events have started wait in a queue of this size for one of this many workers.
QUEUE_SIZE_MAX, WORKER_COUNT = 4096, 64

log = get_logger(__name__)


class CallRecovery:
    """The finisher of one action's calls that an event has started, or that a failure or crash has left unfinished.

    The calls are in the database, so losing the queue of new ones only delays them.
    """

    def __init__(
        self, context: ServiceContext, action: Action[Any, Any], run: Callable[[ActionCommand], Awaitable[object]]
    ) -> None:
        self._context = context
        self._action = action
        self._run = run
        self._queue: asyncio.Queue[ActionCommand] = asyncio.Queue(QUEUE_SIZE_MAX)
        # The last delay in seconds, and the monotonic time of the next attempt.
        self._backoffs: dict[BarrierKey, tuple[float, float]] = {}

    def enqueue(self, commands: Sequence[ActionCommand]) -> None:
        """Queue commands whose calls have been committed. Those that do not fit are left to `recover`."""
        free_slots = self._queue.maxsize - self._queue.qsize()
        for command in commands[:free_slots]:
            self._queue.put_nowait(command)
        if len(commands) > free_slots:
            extra = {"action": self._action.name, "calls": len(commands) - free_slots}
            log.warning("external call queue is full; deferring to recovery", extra=extra)

    async def run_workers(self) -> None:
        """Finish queued commands until cancelled."""
        async with asyncio.TaskGroup() as group:
            for _ in range(WORKER_COUNT):
                group.create_task(self._run_worker())

    async def run_periodically(self) -> None:
        """Repeat old unfinished calls until cancelled."""
        while True:
            try:
                await self.recover()
            except (UnavailableError, InDoubtError) as error:
                log.warning("external call recovery failed; will retry", extra={"error": error.message})
            await self._context.clock.sleep(self._context.settings.recovery_interval_seconds)

    async def recover(self) -> None:
        """Repeat each call that is older than `recovery_min_age_seconds`, unless it is in backoff."""
        unfinished: set[BarrierKey] = set()
        page = await self._list_page(None)
        while page:
            async with asyncio.TaskGroup() as group:
                for command in page:
                    if self._backoffs.get(command.key, (0.0, 0.0))[1] <= self._context.clock.monotonic():
                        group.create_task(self._resume(command))
            unfinished.update(command.key for command in page if command.key in self._backoffs)
            page = await self._list_page(page[-1].key)
        self._backoffs = {key: backoff for key, backoff in self._backoffs.items() if key in unfinished}

    async def _list_page(self, after: BarrierKey | None) -> list[ActionCommand]:
        age_seconds = self._context.settings.recovery_min_age_seconds
        async with self._context.database.read() as connection:
            calls = await list_old_calls(connection, self._action, age_seconds, after, RECOVERY_PAGE_SIZE)
        return [call.command for call in calls]

    async def _run_worker(self) -> None:
        while True:
            await self._resume(await self._queue.get())

    async def _resume(self, command: ActionCommand) -> None:
        """Run a command, and log its error instead of raising it."""
        extra = {"action": self._action.name, "transaction_id": command.transaction_id}
        try:
            await self._run(command)
        except ManualActionRequiredError as error:
            last_seconds, _ = self._backoffs.get(command.key, (BACKOFF_SECONDS / 2, 0.0))
            seconds = min(2 * last_seconds, BACKOFF_SECONDS_MAX)
            self._backoffs[command.key] = seconds, self._context.clock.monotonic() + seconds
            log.warning("external call rejected; manual action required", extra=extra | {"error": error.message})
        except DockyardError as error:
            log.warning("external call still in doubt", extra=extra | {"error": error.message})
        except Exception:  # Outermost handler of background work: one broken call must not stop the others.
            log.exception("external call could not be resumed", extra=extra)
