"""The count of interrupted attempts for work that is not a job: a saga's step, or a projection's events.

Work that kills its process, for example by using up its memory, raises no error. So the first attempt after a restart
or a takeover is recorded before it begins, and the record is deleted when it ends in any way. A record that is still
there belongs to a suspect. The ordinary path writes nothing. See ADR 13.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext, suppress
from functools import partial

from sqlalchemy import text

from dockyard.batching.batcher import Batcher
from dockyard.clock import wait_for_event
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.jobs.retry_rule import INTERRUPTIONS_MAX, SUSPECT_INTERRUPTIONS, InterruptedTooOftenError
from dockyard.process.background_tasks import retry_forever

IDLE_SECONDS = 60.0
QUEUE_SIZE_MAX = 100_000

# `count` includes the open attempt, and the first one, which had no record.
BEGIN_FIRST = text(
    f"""
    INSERT INTO dockyard.interruptions (work, count)
    SELECT work, {SUSPECT_INTERRUPTIONS} FROM unnest(:works) AS work ORDER BY work
    ON CONFLICT DO NOTHING RETURNING work
    """  # noqa: S608  # Only a constant is interpolated.
).bindparams(*text_arrays("works"))
BEGIN_AGAIN = text("UPDATE dockyard.interruptions SET count = count + 1 WHERE work = :work RETURNING count")
END = text("DELETE FROM dockyard.interruptions WHERE work = ANY(:works)").bindparams(*text_arrays("works"))

# Wraps one attempt of the work with the given name.
AttemptGuard = Callable[[str], AbstractAsyncContextManager[object]]
UNGUARDED: AttemptGuard = nullcontext


class Suspects:
    """One replica's record of attempts. Get it with `context.get(Suspects)`, for the first time at startup.

    Attributes:
        turn: Held while a suspect of any kind runs, so that another suspect is not blamed for its crash.
    """

    def __init__(self, context: FrameworkContext) -> None:
        self.turn = asyncio.Lock()
        self._database = context.reserved_database
        self._first_attempts = Batcher("first attempts", self._begin_first, queue_size_max=QUEUE_SIZE_MAX)
        self._ended: set[str] = set()
        self._has_ended = asyncio.Event()
        context.add_task(partial(retry_forever, self._store_when_ended, context.clock, "ending attempts", {}))
        context.on_drain(self._drain)

    @asynccontextmanager
    async def guard(self, work: str) -> AsyncIterator[None]:
        """Count the block as an interruption of `work` if the process ends during it.

        Raises:
            InterruptedTooOftenError: Instead of running the block, if that has happened too often.
            UnavailableError: If the attempt could not be recorded.
        """
        async with AsyncExitStack() as stack:
            if not await self._first_attempts.submit(work):
                await stack.enter_async_context(self.turn)
                await self._store_ended()
                counts = await self._database.execute_write(BEGIN_AGAIN, {"work": work})
                if any(count > INTERRUPTIONS_MAX for count in counts.column()):
                    raise InterruptedTooOftenError(work)
            stack.callback(self._has_ended.set)
            stack.callback(self._ended.add, work)
            yield

    async def _begin_first(self, works: Sequence[str]) -> list[bool]:
        await self._store_ended()
        begun = set((await self._database.execute_write(BEGIN_FIRST, {"works": list(works)})).column())
        return [work in begun for work in works]

    async def _store_when_ended(self) -> None:
        await self._store_ended()
        await wait_for_event(self._has_ended, IDLE_SECONDS)
        self._has_ended.clear()

    async def _store_ended(self) -> None:
        if works := sorted(self._ended):
            await self._database.execute_write(END, {"works": works})
            self._ended.difference_update(works)

    async def _drain(self) -> None:
        with suppress(UnavailableError, InDoubtError):
            await self._store_ended()
