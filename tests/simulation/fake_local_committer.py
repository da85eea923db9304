"""An in-memory fake of the saga local commit, which stores a step's effect and its log entries atomically."""

from collections.abc import Callable, Collection, Sequence

from dockyard.errors import RejectedError
from dockyard.saga.local_step_commit import LocalStepCommit
from dockyard.saga.log import LogAppendRequest
from tests.fakes.saga_log import MemorySagaLog
from tests.simulation.fake_participant import FakeParticipant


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
        self, commits: Sequence[LocalStepCommit], appends: Sequence[LogAppendRequest]
    ) -> Collection[str] | None:
        self._before()
        if not all(self._log.can_append(log_append) for log_append in appends):
            return None
        await self._log.write(appends)
        committed_ids = [
            local_commit.log_append.saga_id for local_commit in commits if await self._commit_one(local_commit)
        ]
        self.committed += committed_ids
        self._after()
        return committed_ids

    async def _commit_one(self, local_commit: LocalStepCommit) -> bool:
        """Apply a saga step in the coordinator's own store with its log entries, and return whether both committed.

        This is atomic because none of the awaited calls suspends.
        """
        stored = (await self._log.load([local_commit.log_append.saga_id]))[local_commit.log_append.saga_id]
        if {record.seq for record in stored.records} & {record.seq for record in local_commit.log_append.records}:
            return False
        if not self._log.can_append(local_commit.log_append):
            return False
        try:
            await self._shop.execute_locally(local_commit.context)
        except RejectedError:
            return False
        assert not await self._log.write([local_commit.log_append])
        return True
