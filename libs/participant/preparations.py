"""The prepares of one service: transactions of their own that wait for their coordinator's decision."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Generic, TypeVar

from libs.kernel.errors import DockyardError, Locked, Unavailable
from libs.participant.prepared import Prepared
from libs.runtime.batching import MONOTONIC, Batcher
from libs.runtime.connection import Connection
from libs.runtime.database import LOCK_TIMEOUT_MS, PROMPT_LOCK_TIMEOUT_MS

C = TypeVar("C")
R = TypeVar("R")

# Prepares waiting for a connection; beyond it their coordinator is told to come back later.
WAITING_MAX = 1024

# The command's effect on this connection; True beside its answer votes yes. Who `waits` not is Locked.
Work = Callable[[Connection, C, bool], Awaitable[tuple[R | DockyardError, bool]]]


@dataclass(frozen=True, slots=True)
class _Wanted(Generic[C]):
    """After `until` nobody hears the vote."""

    command: C
    until: float


class Preparations(Generic[C, R]):
    """Prepares one command in each transaction, at most `in_flight_max` at once. `again` answers for a command that an
    earlier try has prepared; `transaction_of` names its transaction.

    A prepare that needs a row which another one keeps is set aside. One of all who want the same row waits for it in
    the database, the others wait here with nothing locked: so nobody who keeps a row queues behind them, and neither do
    those who want another one. The oldest goes first, by the name of its transaction, which begins with the time:
    whoever has come in vain before does not wait behind those who came since. Half of `in_flight_max` rows are waited
    for at once.
    """

    def __init__(
        self,
        prepared: Prepared,
        name: str,
        work: Work[C, R],
        again: Callable[[C], R],
        transaction_of: Callable[[C], str],
        in_flight_max: int,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        self._prepared = prepared
        self._work = work
        self._again = again
        self._transaction_of = transaction_of
        self._monotonic = monotonic
        self._running: dict[str, asyncio.Future[None]] = {}
        self._commands: Batcher[_Wanted[C], R] = Batcher(
            f"{name} prepares",
            partial(self._prepare_each, waits=False),
            batch_rows_max=1,
            queue_rows_max=WAITING_MAX,
            in_flight_max=in_flight_max,
            key=lambda wanted: transaction_of(wanted.command),
            aside=partial(self._prepare_each, waits=True),
            aside_in_flight_max=max(1, in_flight_max // 2),
            rank=lambda wanted: transaction_of(wanted.command),
            monotonic=monotonic,
        )

    async def prepare(self, command: C, until: float = math.inf) -> R:
        """Votes yes with an answer; after `until` it does not, and keeps nothing.

        Raises Refused, and Unavailable or InDoubt when the same may be asked again.
        """
        return await self._commands.submit(_Wanted(command, until), until=until)

    async def require_support(self) -> None:
        """Raise Refused if the server does not allow prepared transactions."""
        await self._prepared.require_support()

    async def commit(self, transaction_id: str) -> bool:
        """Makes it final; False when nothing is prepared. Raises Unavailable or InDoubt."""
        return await self._prepared.commit(transaction_id)

    async def roll_back(self, transaction_id: str, *, waits: bool = True) -> bool:
        """Forgets it; False when nothing is prepared. Raises Unavailable or InDoubt.

        What is just being prepared, and may be waiting for a row, is Locked for who does not wait.
        """
        running = self._running.get(transaction_id)
        if running is not None:
            if not waits:
                raise Locked.by(transaction_id)
            await asyncio.wait([running])
        return await self._prepared.roll_back(transaction_id)

    async def drain(self) -> None:
        await self._commands.drain()

    async def _prepare_each(self, wanted: Sequence[_Wanted[C]], *, waits: bool) -> Sequence[R | DockyardError]:
        return [await self._prepare(one, waits) for one in wanted]

    async def _prepare(self, wanted: _Wanted[C], waits: bool) -> R | DockyardError:
        transaction_id = self._transaction_of(wanted.command)
        ended = self._running[transaction_id] = asyncio.get_running_loop().create_future()
        try:
            answered = await self._prepared.prepare(
                transaction_id,
                lambda connection: self._vote(connection, wanted, waits),
                self._lock_timeout_ms(wanted) if waits else PROMPT_LOCK_TIMEOUT_MS,
            )
        finally:
            del self._running[transaction_id]
            ended.set_result(None)
        return self._again(wanted.command) if answered is None else answered

    async def _vote(self, connection: Connection, wanted: _Wanted[C], waits: bool) -> tuple[R | DockyardError, bool]:
        """Raises Unavailable instead of a vote that nobody would hear: it would keep its rows until it is asked again.

        Only before it is prepared: afterwards another process may have been asked, and have said yes for us.
        """
        answer, yes = await self._work(connection, wanted.command, waits)
        if isinstance(answer, Locked):
            raise answer
        if self._monotonic() >= wanted.until:
            raise Unavailable("its time was over before it could be prepared", code="deadline-exceeded")
        return answer, yes

    def _lock_timeout_ms(self, wanted: _Wanted[C]) -> int:
        """No longer than somebody listens; 0 would be for ever."""
        return max(1, round(min(LOCK_TIMEOUT_MS, 1000 * (wanted.until - self._monotonic()))))
