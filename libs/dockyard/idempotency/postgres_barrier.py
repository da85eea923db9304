"""The PostgreSQL idempotency barrier, which detects duplicate commands with a table in the service's database.

`dockyard.idempotency.barrier` describes the algorithm. See docs/patterns/idempotency.md.
"""

from collections.abc import Iterable, Sequence
from typing import Any

from sqlalchemy import text

from dockyard.db.batch_sql import boolean_arrays, bytea_arrays, text_arrays, text_with_hidden_arrays
from dockyard.db.connection import Connection
from dockyard.errors import UnavailableError
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import (
    BarrierClaimRequest,
    BarrierKey,
    BarrierRow,
    BarrierVerdict,
    FirstAttemptVerdict,
    Operation,
    RecordLostVerdict,
    check_batch,
    do_key,
    evaluate_claim,
    is_retry,
)
from dockyard.telemetry.logs import get_logger

log = get_logger(__name__)


def may_be_purged_sql(transaction_id: str) -> str:
    """Return an SQL condition that is true if a distributed transaction's records may have been purged.

    `transaction_id` is a column or a bind parameter. It is inserted without escaping.
    """
    return f"""EXISTS (
        SELECT FROM dockyard.barrier_purge_watermark
         WHERE CASE WHEN {transaction_id} > after AND {transaction_id} <= upto
                    THEN NOT dockyard.barrier_has_exemption({transaction_id}) END)"""


# Inserts the rows that do not exist yet, in key order, so that two batches cannot deadlock. An action below the purge
# watermark is marked as blocked, as if its compensation had arrived first.
INSERT_CLAIMS = text_with_hidden_arrays(
    f"""
    INSERT INTO dockyard.barrier
           (transaction_id, step, operation, fingerprint, result, inserted_by, mode, action, coordinator,
            is_choreographed)
    SELECT transaction_id, step, operation, fingerprint, result,
           CASE WHEN operation = 'do' AND {may_be_purged_sql("transaction_id")} THEN 'undo' ELSE inserted_by END,
           mode, action, coordinator, is_choreographed
      FROM unnest(:transaction_ids, :steps, :operations, :fingerprints, :results, :inserted_by, :modes, :actions,
                  :coordinators, :are_choreographed)
           AS new (transaction_id, step, operation, fingerprint, result, inserted_by, mode, action, coordinator,
                   is_choreographed)
    ORDER BY transaction_id COLLATE "C", step COLLATE "C", operation COLLATE "C"
    ON CONFLICT DO NOTHING
    RETURNING transaction_id, step, operation, {may_be_purged_sql("barrier.transaction_id")}
    """,  # noqa: S608  # Only constants are interpolated.
    *text_arrays(
        "transaction_ids", "steps", "operations", "inserted_by", "modes", "actions", "coordinators"
    ),
    *bytea_arrays("fingerprints", "results"),
    *boolean_arrays("are_choreographed"),
)

# Loads the rows that the insert skipped because they already existed.
SELECT_EXISTING = text(
    f"""
    SELECT transaction_id, step, operation, fingerprint, result, inserted_by, {may_be_purged_sql("transaction_id")},
           mode, action, coordinator, is_choreographed
      FROM dockyard.barrier
      JOIN unnest(:transaction_ids, :steps, :operations) AS requested (transaction_id, step, operation)
           USING (transaction_id, step, operation)
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(*text_arrays("transaction_ids", "steps", "operations"))

STORE_RESULTS = text_with_hidden_arrays(
    """
    UPDATE dockyard.barrier SET result = given.result
      FROM unnest(:transaction_ids, :steps, :operations, :results)
           AS given (transaction_id, step, operation, result)
     WHERE (barrier.transaction_id, barrier.step, barrier.operation)
         = (given.transaction_id, given.step, given.operation)
       AND barrier.transaction_id = ANY(:transaction_ids)
    """,
    *text_arrays("transaction_ids", "steps", "operations"),
    *bytea_arrays("results"),
)

STORE_FINGERPRINTS = text_with_hidden_arrays(
    """
    UPDATE dockyard.barrier SET fingerprint = given.fingerprint
      FROM unnest(:transaction_ids, :steps, :operations, :fingerprints)
           AS given (transaction_id, step, operation, fingerprint)
     WHERE (barrier.transaction_id, barrier.step, barrier.operation)
         = (given.transaction_id, given.step, given.operation)
       AND barrier.transaction_id = ANY(:transaction_ids)
    """,
    *text_arrays("transaction_ids", "steps", "operations"),
    *bytea_arrays("fingerprints"),
)

DELETE_CLAIMS = text(
    """
    DELETE FROM dockyard.barrier
     USING unnest(:transaction_ids, :steps, :operations) AS claim (transaction_id, step, operation)
     WHERE (barrier.transaction_id, barrier.step, barrier.operation)
         = (claim.transaction_id, claim.step, claim.operation)
    """
).bindparams(*text_arrays("transaction_ids", "steps", "operations"))


class PostgresBarrier:
    """A store of idempotency records that detects duplicate commands within the caller's PostgreSQL transaction.

    A batch contains at most one request for each step of a distributed transaction, so an action, its confirm and its
    compensation never share a batch.
    """

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def claim(self, requests: Sequence[BarrierClaimRequest]) -> Sequence[BarrierVerdict]:
        """Record the idempotency keys of a batch of commands, and classify each in order (new, duplicate, etc.).

        A compensation also records the key of its action, which blocks that action if it has not run yet.

        Raises:
            UnavailableError: If a purge deleted a row between the insert and the read. The caller can retry.
        """
        if not requests:
            return []
        check_batch(requests)

        new_rows = [(request, request.key.operation) for request in requests]
        new_rows += [
            (BarrierClaimRequest(do_key(request.key)), Operation.UNDO)
            for request in requests
            if request.key.operation is Operation.UNDO
        ]

        inserted = await self._insert(new_rows)
        taken_keys = [request.key for request, _ in new_rows if request.key not in inserted]
        existing = await self._load_existing(taken_keys)
        if len(inserted) + len(existing) < len(new_rows):
            raise UnavailableError(
                "the idempotency record of this command is being purged; retry",
                code="database-busy",
            )

        for request in requests:
            if request.key in existing:
                log_changed_request(request, existing[request.key])

        verdicts = [
            evaluate_claim(
                request,
                existing.get(request.key),
                existing.get(do_key(request.key)),
                may_be_purged=inserted.get(request.key, False),
            )
            for request in requests
        ]

        # A compensation whose action's record is lost stores nothing, so it can run after a repair.
        lost = {
            do_key(request.key)
            for request, verdict in zip(requests, verdicts, strict=True)
            if isinstance(verdict, RecordLostVerdict)
        }
        if lost:
            await self.release([key for key in inserted if do_key(key) in lost])
        return verdicts

    async def store_results(self, results: Sequence[tuple[BarrierKey, bytes]]) -> None:
        """Store the encoded results of commands in their idempotency records, to return to duplicates."""
        if results:
            columns = _key_columns([key for key, _ in results])
            encoded = [result for _, result in results]
            await self._connection.execute(STORE_RESULTS, {**columns, "results": encoded})

    async def store_later_reads(
        self, claimed: Iterable[tuple[BarrierClaimRequest, BarrierVerdict]]
    ) -> None:
        """Add to new idempotency records the token claims that their handlers have read, if there are any."""
        changed: dict[BarrierKey, bytes] = {}
        for request, verdict in claimed:
            stored = request.fingerprint.with_later_reads().stored
            if isinstance(verdict, FirstAttemptVerdict) and stored != request.fingerprint.stored:
                changed[request.key] = stored

        if changed:
            values = {**_key_columns(list(changed)), "fingerprints": list(changed.values())}
            await self._connection.execute(STORE_FINGERPRINTS, values)

    async def release(self, keys: Sequence[BarrierKey]) -> None:
        """Delete the idempotency records of commands that were not applied, so that a retry can run."""
        if keys:
            await self._connection.execute(DELETE_CLAIMS, _key_columns(keys))

    async def _insert(
        self, new_rows: Sequence[tuple[BarrierClaimRequest, Operation]]
    ) -> dict[BarrierKey, bool]:
        """Insert the idempotency records that do not exist yet, and return their keys.

        Each key maps to whether older records of its distributed transaction may have been purged.
        """
        rows = await self._connection.execute(INSERT_CLAIMS, _columns(new_rows))
        return {
            BarrierKey(transaction_id, step, Operation(operation)): may_be_purged
            for transaction_id, step, operation, may_be_purged in rows
        }

    async def _load_existing(self, keys: Sequence[BarrierKey]) -> dict[BarrierKey, BarrierRow]:
        if not keys:
            return {}

        rows = await self._connection.execute(SELECT_EXISTING, _key_columns(keys))
        return {
            BarrierKey(row[0], row[1], Operation(row[2])): to_barrier_row(row[3:]) for row in rows
        }


def to_barrier_row(columns: Sequence[Any]) -> BarrierRow:
    """Convert columns that are in the order of the fields of `BarrierRow`."""
    fingerprint, result, inserted_by, may_be_purged, mode, *origin = columns
    return BarrierRow(
        fingerprint, result, Operation(inserted_by), may_be_purged, ExecutionMode(mode), *origin
    )


def log_changed_request(request: BarrierClaimRequest, row: BarrierRow) -> None:
    """Log the retry of a saga's step if its request differs from the first attempt's."""
    if is_retry(request, row) and not request.fingerprint.matches(row.fingerprint):
        extra = {
            "transaction_id": request.key.transaction_id,
            "step": request.key.step,
            "action": request.action,
        }
        log.warning(
            "the retry of a step has a different request; the first attempt's request applies",
            extra=extra,
        )


def _columns(rows: Sequence[tuple[BarrierClaimRequest, Operation]]) -> dict[str, list[Any]]:
    return {
        **_key_columns([request.key for request, _ in rows]),
        "fingerprints": [request.fingerprint.stored for request, _ in rows],
        "results": [request.result for request, _ in rows],
        "inserted_by": [operation.value for _, operation in rows],
        "modes": [request.mode.value for request, _ in rows],
        "actions": [request.action for request, _ in rows],
        "coordinators": [request.coordinator for request, _ in rows],
        "are_choreographed": [request.is_choreographed for request, _ in rows],
    }


def _key_columns(keys: Sequence[BarrierKey]) -> dict[str, list[str]]:
    return {
        "transaction_ids": [key.transaction_id for key in keys],
        "steps": [key.step for key in keys],
        "operations": [key.operation.value for key in keys],
    }
