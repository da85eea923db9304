"""In-memory saga log for simulations. It passes the same conformance suite as the PostgreSQL log."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta

import msgspec
from msgspec.structs import replace

from dockyard.clock import Clock, SystemClock
from dockyard.saga.log.entries import CancelRequested, UndoDecided
from dockyard.saga.log.interface import (
    COMPENSATING,
    ENDED,
    PARKED,
    RESUMED,
    RUNNING,
    WAITING,
    AppendResult,
    LogAppendRequest,
    Room,
    SagaInstance,
    StoredSaga,
    Verdict,
    status_after,
)

LONG_AGO = datetime.min.replace(tzinfo=UTC)


class MemorySagaLog:
    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or SystemClock()
        self._sagas: dict[str, StoredSaga] = {}
        self._queued: dict[str, str] = {}

    def start(self, instances: Sequence[SagaInstance]) -> None:
        for instance in instances:
            if instance.turn and instance.saga_id not in self._sagas:
                self._queued[instance.saga_id] = instance.turn
            self._sagas.setdefault(
                instance.saga_id, StoredSaga(instance, RUNNING, [], wake_at=self._clock.now())
            )

    async def write(self, appends: Sequence[LogAppendRequest]) -> Sequence[AppendResult]:
        return [self._append(request) for request in appends]

    def can_append(self, request: LogAppendRequest) -> bool:
        """Return whether new entries pass the ownership check and follow the last stored one."""
        saga = self._sagas[request.saga_id]
        is_owner = request.is_claim or request.owner_token in {0, saga.instance.owner_token}
        return is_owner and request.records[0].seq == len(saga.records) + 1

    def _append(self, request: LogAppendRequest) -> AppendResult:
        saga, status = self._sagas[request.saga_id], (status_after(request.records) or [None])[0]
        owner_token = 0 if status == WAITING else request.owner_token
        if request.decides_commit and saga.abort:
            return saga.abort
        if not self.can_append(request):
            is_repeated = all(record in saga.records for record in request.records)
            return (
                Verdict.WRITTEN
                if is_repeated and saga.instance.owner_token == owner_token
                else Verdict.CONFLICT
            )
        saga = replace(saga, records=[*saga.records, *request.records])
        if status == RESUMED:
            status = (
                COMPENSATING
                if any(isinstance(entry, UndoDecided) for entry in saga.entries)
                else RUNNING
            )
        if status or request.is_claim or request.decides_commit:
            wake_at = None if request.is_claim and not saga.abort else saga.wake_at
            if request.wait_seconds is not None:
                wake_at = wake_at or self._clock.now() + timedelta(seconds=request.wait_seconds)
            saga = replace(
                saga,
                instance=replace(saga.instance, owner_token=owner_token),
                status=status or saga.status.replace(WAITING, RUNNING),
                wake_at=wake_at,
                is_urgent=bool(
                    saga.abort
                    or (saga.is_urgent if request.is_urgent is None else request.is_urgent)
                ),
            )
        self._sagas[request.saga_id] = saga
        return Verdict.WRITTEN

    def statuses(self) -> set[str]:
        return {saga.status for saga in self._sagas.values()}

    def wake(self, saga_id: str) -> None:
        """Act as `dockyard.saga.steps.waits.wake`."""
        saga, now = self._sagas[saga_id], self._clock.now()
        status = saga.status.replace(WAITING, RUNNING)
        self._sagas[saga_id] = replace(saga, status=status, wake_at=min(saga.wake_at or now, now))

    def abort(self, saga_id: str, cancel: CancelRequested) -> None:
        """Record an abort in a saga's row."""
        self._sagas[saga_id] = replace(self._sagas[saga_id], abort=cancel, is_urgent=True)
        if self._queued.pop(saga_id, None):
            saga = self._sagas[saga_id]
            self._sagas[saga_id] = replace(saga, instance=replace(saga.instance, turn=None))
        self.wake(saga_id)

    async def pass_turns(self, turns: Collection[str] | None) -> None:
        first: dict[str | None, str] = {}
        for saga_id in (*sorted(self._sagas.keys() - self._queued.keys()), *self._queued):
            if self._sagas[saga_id].status != ENDED:
                first.setdefault(self._sagas[saga_id].instance.turn, saga_id)
        for saga_id, turn in list(self._queued.items()):
            if (turns is None or turn in turns) and f"{saga_id}/".startswith(f"{first[turn]}/"):
                del self._queued[saga_id]

    async def find_runnable(
        self,
        rooms: Mapping[str, Room],
        excluded_owners: Collection[int],
        excluded_ids: Collection[str],
    ) -> Mapping[str, StoredSaga | None]:
        now, excluded = self._clock.now(), {*excluded_ids, *self._queued}
        queues: defaultdict[tuple[str, bool], list[StoredSaga]] = defaultdict(list)
        for saga_id, saga in self._sagas.items():
            is_due = saga.status not in {ENDED, PARKED} and (saga.wake_at or now) <= now
            if (
                is_due
                and saga_id not in excluded
                and saga.instance.owner_token not in excluded_owners
            ):
                queues[saga.instance.saga, saga.is_urgent].append(saga)
        return {
            saga.instance.saga_id: saga
            for kind, room in rooms.items()
            for saga in (
                *head_of(queues[kind, True], room.urgent, room.urgent_bytes),
                *head_of(queues[kind, False], room.ordinary, room.ordinary_bytes),
            )
        }

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        return {saga_id: self._sagas[saga_id] for saga_id in saga_ids if saga_id in self._sagas}


def head_of(queue: list[StoredSaga], count: int, free_bytes: int) -> Iterator[StoredSaga]:
    for saga in sorted(queue, key=lambda saga: saga.wake_at or LONG_AGO)[:count]:
        size_bytes = len(msgspec.json.encode((saga.instance.input, saga.entries)))
        yield replace(saga, size_bytes=size_bytes)

        free_bytes -= size_bytes
        if free_bytes <= 0:
            return
