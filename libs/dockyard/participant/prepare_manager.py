"""Scheduling of a participant's two-phase commit prepares, each in a database transaction of its own."""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Generic, TypeVar

from dockyard.db.connection import Connection
from dockyard.db.database import LOCK_TIMEOUT_MS, SHORT_LOCK_TIMEOUT_MS
from dockyard.errors import DockyardError, LockTimeoutError, UnavailableError
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from dockyard.runtime.batching import MONOTONIC, Batcher

C = TypeVar("C")
R = TypeVar("R")

# Prepares that may wait for a connection. Further prepares fail with `OverloadedError`, and the coordinator retries.
QUEUE_SIZE_MAX = 1024

# Applies a command on a connection, and returns its outcome and its vote (True means yes). The last argument is
# `wait_for_locks`: if it is false, a locked row gives `LockTimeoutError`.
PrepareWork = Callable[[Connection, C, bool], Awaitable[tuple[R | DockyardError, bool]]]


@dataclass(frozen=True, slots=True)
class _PrepareRequest(Generic[C]):
    """A queued two-phase commit prepare, with the time after which the coordinator no longer waits for its vote."""

    command: C
    deadline_at: float


class TwoPhasePrepareManager(Generic[C, R]):
    """A scheduler that runs two-phase commit prepares with bounded concurrency, and commits or rolls them back.

    A prepare that finds a row locked moves to a separate queue. For each contended row, only one prepare waits in the
    database, and the others wait in memory without holding locks. They therefore block neither the lock's holder nor
    prepares that need other rows. The oldest transaction goes first (ids sort by time), so a retried prepare does not
    wait behind newer ones.

    Args:
        prepared: The service's prepared transactions.
        name: The service's name, used in metrics.
        work: Applies a command and returns its vote.
        get_transaction_id: Returns a command's transaction id.
        in_flight_max: The maximum number of concurrent prepares that do not wait for locks. Half as many more may wait
            for locks.
        monotonic: The clock that deadlines refer to.
    """

    def __init__(
        self,
        prepared: PreparedTransactionStore,
        name: str,
        work: PrepareWork[C, R],
        get_transaction_id: Callable[[C], str],
        in_flight_max: int,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        self._prepared = prepared
        self._work = work
        self._get_transaction_id = get_transaction_id
        self._monotonic = monotonic
        self._running: dict[str, asyncio.Future[None]] = {}
        self._batcher: Batcher[_PrepareRequest[C], R | None] = Batcher(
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

    async def prepare(self, command: C, deadline_at: float = math.inf) -> R | None:
        """Apply a command in a prepared transaction (phase one of two-phase commit), and return its result.

        Returning is a vote to commit. The result is None if an earlier attempt has prepared the transaction.

        Raises:
            RejectedError: If the command is rejected, which is a vote to abort.
            UnavailableError: If this attempt prepared nothing, for example because `deadline_at` has passed.
            InDoubtError: If the transaction may have been prepared. It is safe to retry.
        """
        return await self._batcher.submit(_PrepareRequest(command, deadline_at), deadline=deadline_at)

    async def commit(self, transaction_id: str) -> bool:
        """Commit a prepared transaction (two-phase commit). Return False if none is prepared under `transaction_id`.

        After `UnavailableError` or `InDoubtError` it is safe to retry.
        """
        return await self._prepared.commit(transaction_id)

    async def roll_back(self, transaction_id: str, *, wait_for_locks: bool = True) -> bool:
        """Roll back a prepared transaction (two-phase commit). Return False if `transaction_id` has none.

        If this process is still preparing the transaction, the rollback waits for that first. After `UnavailableError`
        or `InDoubtError` it is safe to retry.

        Raises:
            LockTimeoutError: If the prepare is still running and `wait_for_locks` is false.
        """
        running = self._running.get(transaction_id)
        if running is not None:
            if not wait_for_locks:
                raise LockTimeoutError.for_row(transaction_id)
            await asyncio.wait([running])
        return await self._prepared.roll_back(transaction_id)

    async def drain(self) -> None:
        """Stop accepting two-phase commit prepare requests, and wait for those that are queued or running."""
        await self._batcher.drain()

    async def _prepare_each(
        self, requests: Sequence[_PrepareRequest[C]], *, wait_for_locks: bool
    ) -> Sequence[R | DockyardError | None]:
        return [await self._prepare(request, wait_for_locks) for request in requests]

    async def _prepare(self, request: _PrepareRequest[C], wait_for_locks: bool) -> R | DockyardError | None:
        transaction_id = self._get_transaction_id(request.command)
        finished = self._running[transaction_id] = asyncio.get_running_loop().create_future()
        try:
            return await self._prepared.prepare(
                transaction_id,
                lambda connection: self._vote(connection, request, wait_for_locks),
                self._lock_timeout_ms(request) if wait_for_locks else SHORT_LOCK_TIMEOUT_MS,
            )
        finally:
            del self._running[transaction_id]
            finished.set_result(None)

    async def _vote(
        self, connection: Connection, request: _PrepareRequest[C], wait_for_locks: bool
    ) -> tuple[R | DockyardError, bool]:
        """Apply the command of a two-phase commit prepare, and return its result and whether it votes to commit.

        A locked row raises `LockTimeoutError`. A passed deadline raises `UnavailableError`, because a yes vote that the
        coordinator never receives would keep its rows locked. The deadline is checked only before PREPARE TRANSACTION:
        after that, another replica may already have answered a retry with yes.
        """
        result, votes_yes = await self._work(connection, request.command, wait_for_locks)
        if isinstance(result, LockTimeoutError):
            raise result
        if self._monotonic() >= request.deadline_at:
            raise UnavailableError("the deadline passed before the transaction was prepared", code="deadline-exceeded")
        return result, votes_yes

    def _lock_timeout_ms(self, request: _PrepareRequest[C]) -> int:
        """Return the lock timeout in milliseconds for a two-phase commit prepare, capped by the prepare's deadline.

        It is at least 1, because 0 disables the timeout.
        """
        return max(1, round(min(LOCK_TIMEOUT_MS, 1000 * (request.deadline_at - self._monotonic()))))
