"""The prepares of one service: transactions of their own that wait for their coordinator's decision."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Generic, TypeVar

from libs.kernel.errors import DockyardError, LockTimeoutError, UnavailableError
from libs.participant.prepared_transactions import PreparedTransactions
from libs.runtime.batching import MONOTONIC, Batcher
from libs.runtime.connection import Connection
from libs.runtime.database import LOCK_TIMEOUT_MS, SHORT_LOCK_TIMEOUT_MS

C = TypeVar("C")
R = TypeVar("R")

# Prepares waiting for a connection; beyond it their coordinator is told to come back later.
QUEUE_SIZE_MAX = 1024

# The command's effect on this connection; True beside its answer votes yes. Who `waits` not is Locked.
PrepareWork = Callable[[Connection, C, bool], Awaitable[tuple[R | DockyardError, bool]]]


@dataclass(frozen=True, slots=True)
class _PrepareRequest(Generic[C]):
    """After `until` nobody hears the vote."""

    command: C
    deadline_at: float


class PrepareManager(Generic[C, R]):
    """Prepares one command in each transaction, at most `in_flight_max` at once. `again` answers for a command that an
    earlier try has prepared; `get_transaction_id` names its transaction.

    A prepare that needs a row which another one keeps is set aside. One of all who want the same row waits for it in
    the database, the others wait here with nothing locked: so nobody who keeps a row queues behind them, and neither do
    those who want another one. The oldest goes first, by the name of its transaction, which begins with the time:
    whoever has come in vain before does not wait behind those who came since. Half of `in_flight_max` rows are waited
    for at once.
    """

    def __init__(
        self,
        prepared: PreparedTransactions,
        name: str,
        work: PrepareWork[C, R],
        replay_result: Callable[[C], R],
        get_transaction_id: Callable[[C], str],
        in_flight_max: int,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        self._prepared = prepared
        self._work = work
        self._replay_result = replay_result
        self._get_transaction_id = get_transaction_id
        self._monotonic = monotonic
        self._running: dict[str, asyncio.Future[None]] = {}
        self._batcher: Batcher[_PrepareRequest[C], R] = Batcher(
            f"{name} prepares",
            partial(self._prepare_each, wait_for_locks=False),
            batch_size_max=1,
            queue_size_max=QUEUE_SIZE_MAX,
            in_flight_max=in_flight_max,
            key=lambda request: get_transaction_id(request.command),
            blocked_handler=partial(self._prepare_each, wait_for_locks=True),
            blocked_in_flight_max=max(1, in_flight_max // 2),
            rank=lambda request: get_transaction_id(request.command),
            monotonic=monotonic,
        )

    async def prepare(self, command: C, deadline_at: float = math.inf) -> R:
        """Votes yes with an answer; after `until` it does not, and keeps nothing.

        Raises Refused, and Unavailable or InDoubt when the same may be asked again.
        """
        return await self._batcher.submit(_PrepareRequest(command, deadline_at), deadline=deadline_at)

    async def require_support(self) -> None:
        """Raise Refused if the server does not allow prepared transactions."""
        await self._prepared.require_support()

    async def commit(self, transaction_id: str) -> bool:
        """Makes it final; False when nothing is prepared. Raises Unavailable or InDoubt."""
        return await self._prepared.commit(transaction_id)

    async def roll_back(self, transaction_id: str, *, wait_for_locks: bool = True) -> bool:
        """Forgets it; False when nothing is prepared. Raises Unavailable or InDoubt.

        What is just being prepared, and may be waiting for a row, is Locked for who does not wait.
        """
        running = self._running.get(transaction_id)
        if running is not None:
            if not wait_for_locks:
                raise LockTimeoutError.for_row(transaction_id)
            await asyncio.wait([running])
        return await self._prepared.roll_back(transaction_id)

    async def drain(self) -> None:
        await self._batcher.drain()

    async def _prepare_each(
        self, requests: Sequence[_PrepareRequest[C]], *, wait_for_locks: bool
    ) -> Sequence[R | DockyardError]:
        return [await self._prepare(request, wait_for_locks) for request in requests]

    async def _prepare(self, request: _PrepareRequest[C], wait_for_locks: bool) -> R | DockyardError:
        transaction_id = self._get_transaction_id(request.command)
        finished = self._running[transaction_id] = asyncio.get_running_loop().create_future()
        try:
            result = await self._prepared.prepare(
                transaction_id,
                lambda connection: self._vote(connection, request, wait_for_locks),
                self._lock_timeout_ms(request) if wait_for_locks else SHORT_LOCK_TIMEOUT_MS,
            )
        finally:
            del self._running[transaction_id]
            finished.set_result(None)
        return self._replay_result(request.command) if result is None else result

    async def _vote(
        self, connection: Connection, request: _PrepareRequest[C], wait_for_locks: bool
    ) -> tuple[R | DockyardError, bool]:
        """Raises Unavailable instead of a vote that nobody would hear: it would keep its rows until it is asked again.

        Only before it is prepared: afterwards another process may have been asked, and have said yes for us.
        """
        result, votes_yes = await self._work(connection, request.command, wait_for_locks)
        if isinstance(result, LockTimeoutError):
            raise result
        if self._monotonic() >= request.deadline_at:
            raise UnavailableError("its time was over before it could be prepared", code="deadline-exceeded")
        return result, votes_yes

    def _lock_timeout_ms(self, request: _PrepareRequest[C]) -> int:
        """No longer than somebody listens; 0 would be for ever."""
        return max(1, round(min(LOCK_TIMEOUT_MS, 1000 * (request.deadline_at - self._monotonic()))))
