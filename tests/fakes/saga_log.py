"""The saga log in memory, for simulations; the same conformance suite as PostgreSQL's holds it to the promise."""

from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from libs.saga.entries import UndoDecided
from libs.saga.log import (
    COMPENSATING,
    ENDED,
    PARKED,
    RESUMED,
    RUNNING,
    Instance,
    LogLine,
    Remembered,
    Tail,
    status_after,
)


class MemorySagaLog:
    def __init__(self) -> None:
        self._instances: dict[str, Instance] = {}
        self._lines: dict[str, dict[int, LogLine]] = {}
        self._status: dict[str, str] = {}
        self._runners: dict[str, int] = {}

    def start(self, instances: Sequence[Instance]) -> None:
        for instance in instances:
            if instance.saga_id not in self._instances:
                self._instances[instance.saga_id] = instance
                self._lines[instance.saga_id] = {}
                self._status[instance.saga_id] = RUNNING
                self._runners[instance.saga_id] = instance.runner

    async def write(self, tails: Sequence[Tail]) -> Collection[str]:
        return {tail.saga_id for tail in tails if not self._added(tail)}

    def takes(self, tail: Tail) -> bool:
        """Whether these lines may be written."""
        kept = self._lines[tail.saga_id]
        is_held = not tail.runner or tail.takes_over or self._runners[tail.saga_id] == tail.runner
        return is_held and all(kept.get(line.seq, line) == line for line in tail.lines)

    def _added(self, tail: Tail) -> bool:
        if not self.takes(tail):
            return False
        self._lines[tail.saga_id].update((line.seq, line) for line in tail.lines)
        changed = status_after(tail.lines)
        if changed is not None or tail.takes_over:
            self._runners[tail.saga_id] = tail.runner
        if changed is not None:
            status = changed[0]
            self._status[tail.saga_id] = self._where_it_was(tail.saga_id) if status == RESUMED else status
        return True

    def _where_it_was(self, saga_id: str) -> str:
        goes_back = any(isinstance(line.entry, UndoDecided) for line in self._lines[saga_id].values())
        return COMPENSATING if goes_back else RUNNING

    async def unfinished(self, after: str, limit: int, others: Collection[int] = ()) -> Mapping[str, int]:
        ids = sorted(one for one, status in self._status.items() if status not in {ENDED, PARKED} and one > after)
        return {one: self._runners[one] for one in [one for one in ids if self._runners[one] not in others][:limit]}

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, Remembered]:
        return {one: self._remembered(one) for one in saga_ids if one in self._instances}

    def _remembered(self, saga_id: str) -> Remembered:
        lines = [line for _, line in sorted(self._lines[saga_id].items())]
        instance = replace(self._instances[saga_id], runner=self._runners[saga_id])
        return Remembered(instance, self._status[saga_id], lines)
