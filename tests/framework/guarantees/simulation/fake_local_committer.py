"""An in-memory fake of the saga local commit, which stores a step's effect and its log entries atomically."""

from collections.abc import Callable

from dockyard.saga.declaration.definition import Activity
from dockyard.saga.log.interface import LogAppendRequest, LogConflictError
from dockyard.saga.steps.invoker import ActivityAttempt
from tests.framework.guarantees.simulation.fake_participant import FakeParticipant
from tests.support.fakes.saga_log import MemorySagaLog


class MemoryLocalCommitter:
    """An in-memory fake that commits a saga step's effect together with its saga log entries.

    The hooks `before` and `after` run around each transaction. A test raises an error from one of them to simulate a
    lost database connection.
    """

    participant = "shop"

    def __init__(
        self,
        log: MemorySagaLog,
        shop: FakeParticipant,
        before: Callable[[], None] = lambda: None,
        after: Callable[[], None] = lambda: None,
    ) -> None:
        self._log = log
        self._shop = shop
        self._before = before
        self._after = after
        self.committed: list[str] = []

    async def commit(
        self, activity: Activity, attempt: ActivityAttempt, log_append: LogAppendRequest
    ) -> None:
        """Apply a step in the coordinator's own store with its log entries. None of the awaited calls suspends."""
        self._before()
        if not self._log.can_append(log_append):
            raise LogConflictError(log_append.saga_id)
        await self._shop.execute_locally(attempt)
        await self._log.write([log_append])
        self.committed.append(log_append.saga_id)
        self._after()
