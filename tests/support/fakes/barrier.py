"""In-memory fake of the idempotency store (barrier). It passes the same conformance suite as the real one."""

from collections.abc import Sequence

from msgspec.structs import replace

from dockyard.idempotency.barrier import (
    BarrierClaimRequest,
    BarrierKey,
    BarrierRow,
    BarrierVerdict,
    Operation,
    RecordLostVerdict,
    check_batch,
    do_key,
    evaluate_claim,
)


class MemoryBarrier:
    """An in-memory fake of the idempotency store (barrier), in which each call acts as a separate transaction."""

    def __init__(self) -> None:
        self._rows: dict[BarrierKey, BarrierRow] = {}

    async def claim(self, requests: Sequence[BarrierClaimRequest]) -> Sequence[BarrierVerdict]:
        check_batch(requests)
        return [self._claim(request) for request in requests]

    def _claim(self, request: BarrierClaimRequest) -> BarrierVerdict:
        action_key = do_key(request.key)
        own_before, do_before = self._rows.get(request.key), self._rows.get(action_key)
        if isinstance(verdict := evaluate_claim(request, own_before, do_before), RecordLostVerdict):
            return verdict
        row = BarrierRow(request.fingerprint.stored, request.result, request.key.operation)
        row = replace(
            row, mode=request.mode, action=request.action, coordinator=request.coordinator
        )
        self._rows.setdefault(request.key, replace(row, is_choreographed=request.is_choreographed))
        if request.key.operation is Operation.UNDO:
            self._rows.setdefault(action_key, BarrierRow(b"", None, Operation.UNDO))
        return verdict

    async def store_results(self, results: Sequence[tuple[BarrierKey, bytes]]) -> None:
        for key, result in results:
            self._rows[key] = replace(self._rows[key], result=result)

    async def release(self, keys: Sequence[BarrierKey]) -> None:
        for key in keys:
            del self._rows[key]
