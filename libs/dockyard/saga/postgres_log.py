"""The PostgreSQL saga log: the tables `sagas` and `saga_log` in the coordinating service's database.

Fencing tokens and unique sequence numbers ensure a single writer for each saga. See docs/replicas.md, and
docs/data-retention.md for the purge of ended sagas.
"""

from collections.abc import AsyncGenerator, Collection, Mapping, Sequence
from contextlib import aclosing
from typing import Any

import msgspec
from sqlalchemy import text

from dockyard.db.batch_sql import bigint_arrays, double_arrays, integer_arrays, text_arrays, timestamp_arrays
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.db.purge import PurgeSteps, purge_by_id_range
from dockyard.errors import ConflictError
from dockyard.runtime.clock import Clock
from dockyard.saga.log import (
    COMPENSATING,
    RESUMED,
    RUNNING,
    WAITING,
    LogAppendRequest,
    LogBusyError,
    LogConflictError,
    LogRecord,
    SagaInstance,
    StoredSaga,
    status_after,
)
from dockyard.saga.log_entries import AnyLogEntry, CancelRequested, UndoDecided
from dockyard.saga.run import transaction_id_of
from dockyard.telemetry.logs import get_logger

# Inserts new sagas in the transaction that starts them. An existing saga is left unchanged.
INSERT_SAGAS = text(
    """
    INSERT INTO dockyard.sagas
           (saga_id, saga, version, input, traceparent, started_at, updated_at, owner_token, sensitive, steps_hash)
    SELECT saga_id, saga, version, input::jsonb, traceparent, started_at, started_at, owner_token,
           string_to_array(sensitive, ','), steps_hash
      FROM unnest(:saga_ids, :sagas, :versions, :inputs, :traceparents, :started_at, :owner_tokens, :sensitive,
                  :steps_hashes)
           AS new (saga_id, saga, version, input, traceparent, started_at, owner_token, sensitive, steps_hash)
    ON CONFLICT (saga_id) DO NOTHING
    RETURNING saga_id
    """
).bindparams(
    *text_arrays("saga_ids", "sagas", "inputs", "traceparents", "sensitive", "steps_hashes"),
    *integer_arrays("versions"),
    *timestamp_arrays("started_at"),
    *bigint_arrays("owner_tokens"),
)

SELECT_REUSED_ID = text(
    """
    SELECT saga_id, sagas.saga
      FROM unnest(:saga_ids, :sagas, :inputs) AS new (saga_id, saga, input) JOIN dockyard.sagas USING (saga_id)
     WHERE sagas.saga <> new.saga OR sagas.input - sensitive <> new.input::jsonb - sensitive LIMIT 1
    """
).bindparams(*text_arrays("saga_ids", "sagas", "inputs"))

# Locks sagas, appends their entries, and updates the status and the owner of those in `changed_ids`. Returns the
# previous owners for the fencing check, and the number of new entries: an existing entry is left unchanged.
# It skips a locked saga, so that one lock delays no other saga's write. An ended saga sends no more commands, so its
# sensitive fields are erased, and so are the requests of its items. A wake-up that came before a suspension is kept.
APPEND_RECORDS = text(
    """
    WITH locked AS (
        SELECT saga_id, owner_token FROM dockyard.sagas WHERE saga_id = ANY(:locked_ids) FOR NO KEY UPDATE SKIP LOCKED
    ), inserted AS (
        INSERT INTO dockyard.saga_log (saga_id, seq, at, entry)
        SELECT saga_id, seq, at, entry::jsonb
          FROM unnest(:saga_ids, :seqs, :times, :entries) AS new (saga_id, seq, at, entry)
         WHERE saga_id IN (SELECT saga_id FROM locked)
        ON CONFLICT DO NOTHING
        RETURNING seq
    ), updated AS (
        UPDATE dockyard.sagas SET status = coalesce(new.status, sagas.status), outcome = new.outcome,
                         parked_reason = new.parked_reason, owner_token = new.owner_token,
                         updated_at = CASE WHEN new.status IS NULL THEN sagas.updated_at ELSE new.at END,
                         input = CASE new.status WHEN 'ended' THEN input - sensitive ELSE input END,
                         wake_at = least(wake_at, now() + make_interval(secs => new.wait_seconds))
          FROM unnest(:changed_ids, :statuses, :outcomes, :reasons, :changed_at, :owner_tokens, :wait_seconds)
               AS new (saga_id, status, outcome, parked_reason, at, owner_token, wait_seconds)
         WHERE sagas.saga_id = new.saga_id AND new.saga_id IN (SELECT saga_id FROM locked)
        RETURNING sagas.saga_id, new.status = 'ended' AND sensitive <> '{}' AS erases
    ), erased AS (
        UPDATE dockyard.saga_log SET entry = entry - 'requests'
         WHERE saga_id = ANY(ARRAY(SELECT saga_id FROM updated WHERE erases)) AND entry->>'type' = 'ItemsDecided'
    )
    SELECT saga_id, owner_token, (SELECT count(*) FROM inserted) AS inserted_count FROM locked
    """
).bindparams(
    *text_arrays("locked_ids", "saga_ids", "entries", "changed_ids", "statuses", "outcomes", "reasons"),
    *integer_arrays("seqs"),
    *timestamp_arrays("times", "changed_at"),
    *double_arrays("wait_seconds"),
    *bigint_arrays("owner_tokens"),
)
SELECT_EXISTING = text("SELECT saga_id FROM dockyard.sagas WHERE saga_id = ANY(:saga_ids)").bindparams(
    *text_arrays("saga_ids")
)

# Returns the sagas whose log already has a different entry with one of these sequence numbers.
SELECT_CONFLICTS = text(
    """
    SELECT DISTINCT saga_id
      FROM unnest(:saga_ids, :seqs, :times, :entries) AS new (saga_id, seq, at, entry)
      JOIN dockyard.saga_log AS existing USING (saga_id, seq)
     WHERE existing.entry <> new.entry::jsonb OR existing.at <> new.at
    """
).bindparams(*text_arrays("saga_ids", "entries"), *integer_arrays("seqs"), *timestamp_arrays("times"))

IS_COMPENSATING = text(
    "SELECT EXISTS (SELECT FROM dockyard.saga_log WHERE saga_id = :saga_id AND entry->>'type' = 'UndoDecided')"
)

# Uses the partial index `sagas_unfinished`.
SELECT_UNFINISHED = text(
    """
    SELECT saga_id, owner_token FROM dockyard.sagas
     WHERE status IN ('running', 'compensating') AND saga_id > :after AND owner_token <> ALL(:excluded_owners)
       AND (:runnable_keys IS NULL OR concat_ws(' ', saga, version, steps_hash) = ANY(:runnable_keys))
     ORDER BY saga_id LIMIT :limit
    """
).bindparams(*bigint_arrays("excluded_owners"), *text_arrays("runnable_keys"))
WAKE_DUE = text(
    """
    UPDATE dockyard.sagas SET status = 'running', wake_at = NULL, woke_at = now(), updated_at = now()
     WHERE saga_id = ANY(ARRAY(
            SELECT saga_id FROM dockyard.sagas
             WHERE status = 'waiting' AND wake_at <= now()
               AND (:runnable_keys IS NULL OR concat_ws(' ', saga, version, steps_hash) = ANY(:runnable_keys))
             ORDER BY wake_at LIMIT :limit FOR NO KEY UPDATE SKIP LOCKED))
    RETURNING saga_id
    """
).bindparams(*text_arrays("runnable_keys"))
# One statement, so that the row and the log are from one snapshot. With an older row, a replica could run a saga that
# has been suspended since, and miss its abort or its next wake-up.
SELECT_BY_ID = text(
    """
    SELECT saga_id, saga, version, status, input::text, traceparent, started_at, owner_token, steps_hash, woke_at,
           wake_at, abort_code, abort_message,
           ARRAY(SELECT (seq, at, entry::text) FROM dockyard.saga_log
                  WHERE saga_id = sagas.saga_id ORDER BY seq) AS records
      FROM dockyard.sagas WHERE saga_id = ANY(:saga_ids) ORDER BY saga_id
    """
).bindparams(*text_arrays("saga_ids"))
# Deletes one batch of ended sagas, oldest first, with their log entries, their waits and the idempotency records of
# their local steps. Returns the count and the last id.
PURGE_ENDED_SAGAS = text(
    """
    WITH old AS (
        SELECT saga_id FROM dockyard.sagas
         WHERE saga_id > :after AND saga_id < :before AND status = 'ended'
           AND updated_at < now() - make_interval(secs => :seconds)
         ORDER BY saga_id LIMIT :limit
           FOR UPDATE SKIP LOCKED
    ), deleted_entries AS (
        DELETE FROM dockyard.saga_log USING old WHERE saga_log.saga_id = old.saga_id
    ), deleted_waits AS (
        DELETE FROM dockyard.saga_waits USING old WHERE saga_waits.saga_id = old.saga_id
    ), deleted_records AS (
        DELETE FROM dockyard.barrier USING old WHERE barrier.transaction_id = 'saga:' || old.saga_id
    ), deleted_sagas AS (
        DELETE FROM dockyard.sagas USING old WHERE sagas.saga_id = old.saga_id
    )
    SELECT count(*), max(saga_id) FROM old
    """
)
SELECT_NEXT_ID = text("SELECT min(saga_id) FROM dockyard.sagas WHERE saga_id > :after")

_decode_entry = msgspec.json.Decoder(AnyLogEntry).decode

log = get_logger(__name__)


async def insert_sagas(connection: Connection, instances: Sequence[SagaInstance]) -> list[SagaInstance]:
    """Insert sagas in the caller's transaction, and return those whose ids were not in use.

    Pass them to `SagaExecutor.start` after the transaction has committed.

    Raises:
        ConflictError: If an id is in use by another saga, or by one with another input. The caller must roll back.
    """
    columns = {
        "saga_ids": [instance.saga_id for instance in instances],
        "sagas": [instance.saga for instance in instances],
        "versions": [instance.version for instance in instances],
        "inputs": [msgspec.json.encode(instance.input).decode() for instance in instances],
        "traceparents": [instance.traceparent for instance in instances],
        "started_at": [instance.started_at for instance in instances],
        "owner_tokens": [instance.owner_token for instance in instances],
        "sensitive": [",".join(instance.sensitive) for instance in instances],
        "steps_hashes": [instance.steps_hash for instance in instances],
    }
    inserted = (await connection.execute(INSERT_SAGAS, columns)).column()
    if len(inserted) < len(instances):
        compared = {name: columns[name] for name in ("saga_ids", "sagas", "inputs")}
        if reused := (await connection.execute(SELECT_REUSED_ID, compared)).one_or_none():
            raise ConflictError(
                f"{reused.saga_id} is the id of a different run, of saga {reused.saga}; add another suffix to the id",
                code="saga-id-reused",
            )
    first_by_id = {instance.saga_id: instance for instance in reversed(instances)}
    return [first_by_id[saga_id] for saga_id in inserted]


async def append_records(connection: Connection, appends: Sequence[LogAppendRequest]) -> None:
    """Append records to saga logs and update each saga's status and owner, in the caller's transaction.

    When a saga ends, its sensitive fields are removed from its stored input.

    Raises:
        LogConflictError: If another writer owns a saga or has used a sequence number. The caller must roll back.
        LogBusyError: If another transaction has locked a saga. The caller must roll back.
    """
    records, statuses = _record_columns(appends), await _status_columns(connection, appends)
    saga_ids = [log_append.saga_id for log_append in appends]
    rows = await connection.execute(APPEND_RECORDS, {"locked_ids": saga_ids, **records, **statuses})
    await _require_ownership(connection, appends, {row.saga_id: row.owner_token for row in rows})
    if rows and rows[0].inserted_count < len(records["seqs"]):
        # Rare: this is a retry after an in-doubt commit, or another replica has written to the log.
        conflicts = (await connection.execute(SELECT_CONFLICTS, records)).column()
        if conflicts:
            raise LogConflictError(conflicts)


async def _require_ownership(
    connection: Connection, appends: Sequence[LogAppendRequest], owners: Mapping[str, int]
) -> None:
    """Check that the writer has locked the sagas and owned them. Takeovers and operators' writes need no ownership."""
    saga_ids = [log_append.saga_id for log_append in appends]
    if (skipped := [saga_id for saga_id in saga_ids if saga_id not in owners]) and (
        busy := (await connection.execute(SELECT_EXISTING, {"saga_ids": skipped})).column()
    ):
        raise LogBusyError(busy)
    fenced_off = [
        log_append.saga_id
        for log_append in appends
        if log_append.owner_token not in {0, owners.get(log_append.saga_id)} and not log_append.is_takeover
    ]
    if skipped or fenced_off:
        raise LogConflictError({*skipped, *fenced_off})


def _record_columns(appends: Sequence[LogAppendRequest]) -> dict[str, list[Any]]:
    records = [(log_append.saga_id, record) for log_append in appends for record in log_append.records]
    return {
        "saga_ids": [saga_id for saga_id, _ in records],
        "seqs": [record.seq for _, record in records],
        "times": [record.at for _, record in records],
        "entries": [msgspec.json.encode(record.entry).decode() for _, record in records],
    }


async def _status_columns(connection: Connection, appends: Sequence[LogAppendRequest]) -> dict[str, list[Any]]:
    """Return the parameters of `APPEND_RECORDS` for the sagas whose status or owner changes."""
    changed = [
        (log_append, *(status or (None, "", "")))
        for log_append in appends
        if (status := status_after(log_append.records)) is not None or log_append.is_takeover
    ]
    return {
        "changed_ids": [log_append.saga_id for log_append, *_ in changed],
        "statuses": [
            await _load_status_before_parking(connection, log_append) if status == RESUMED else status
            for log_append, status, _, _ in changed
        ],
        "outcomes": [outcome for _, _, outcome, _ in changed],
        "reasons": [reason for _, _, _, reason in changed],
        "changed_at": [log_append.records[-1].at for log_append, *_ in changed],
        "owner_tokens": [0 if status == WAITING else log_append.owner_token for log_append, status, _, _ in changed],
        "wait_seconds": [log_append.wait_seconds for log_append, *_ in changed],
    }


async def _load_status_before_parking(connection: Connection, log_append: LogAppendRequest) -> str:
    has_decided = any(isinstance(record.entry, UndoDecided) for record in log_append.records)
    is_compensating = has_decided or await connection.scalar(IS_COMPENSATING, {"saga_id": log_append.saga_id})
    return COMPENSATING if is_compensating else RUNNING


class PostgresSagaLog:
    """A saga log stored in PostgreSQL, in the tables `sagas` and `saga_log`.

    Args:
        database: The coordinator's database.
        runnable_keys: Limits `list_unfinished` and `wake_due` to the sagas that this replica can run, so that it does
            not load the others in every sweep. See `DeclaredSagas.runnable_keys`.
    """

    def __init__(self, database: Database, runnable_keys: Sequence[str] | None = None) -> None:
        self._database = database
        self._runnable_keys = runnable_keys
        self._unreadable: set[tuple[str, int]] = set()

    async def write(self, appends: Sequence[LogAppendRequest]) -> Collection[str]:
        """Append records to many saga logs in one transaction, and return the ids of the sagas that conflicted."""
        rejected: set[str] = set()
        while remaining := [log_append for log_append in appends if log_append.saga_id not in rejected]:
            try:
                async with self._database.transaction() as connection:
                    await append_records(connection, remaining)
                break
            except LogConflictError as conflict:
                rejected.update(conflict.saga_ids)
        return rejected

    async def list_unfinished(self, after: str, limit: int, excluded_owners: Collection[int] = ()) -> Mapping[str, int]:
        """Return one page of the sagas that are running or compensating, as owner tokens by saga id."""
        async with self._database.read() as connection:
            params = {
                "after": after,
                "limit": limit,
                "excluded_owners": list(excluded_owners),
                "runnable_keys": self._runnable_keys,
            }
            return dict(map(tuple, await connection.execute(SELECT_UNFINISHED, params)))

    async def wake_due(self, limit: int) -> Sequence[str]:
        """Set up to `limit` waiting sagas whose time has come to running, and return their ids."""
        # One statement needs no transaction. If its response is lost, a sweep finds the sagas.
        async with self._database.read() as connection:
            return (await connection.execute(WAKE_DUE, {"limit": limit, "runnable_keys": self._runnable_keys})).column()

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        """Load sagas with their whole logs, omitting those that do not exist or cannot be decoded."""
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_BY_ID, {"saga_ids": list(saga_ids)})
        return {row.saga_id: stored for row in rows if (stored := self._decode_saga(row)) is not None}

    def _decode_saga(self, row: Any) -> StoredSaga | None:
        """Decode a saga and its log from a database row, or return None if that fails.

        The failure is logged once for each version of a saga definition.
        """
        try:
            decoded = [LogRecord(seq, at, _decode_entry(entry)) for seq, at, entry in row.records]
            abort = CancelRequested(row.abort_message, row.abort_code) if row.abort_code else None
            return StoredSaga(_decode_instance(row), row.status, decoded, abort, row.wake_at)
        except msgspec.MsgspecError:  # A newer release may have written an entry type that this one does not know.
            if (row.saga, row.version) not in self._unreadable:
                self._unreadable.add((row.saga, row.version))
                log.exception("saga log cannot decode a saga", extra={"saga_id": row.saga_id, "saga": row.saga})
            return None


def _decode_instance(row: Any) -> SagaInstance:
    return SagaInstance(
        row.saga_id,
        row.saga,
        row.version,
        msgspec.json.decode(row.input),
        row.traceparent,
        row.started_at,
        owner_token=row.owner_token,
        steps_hash=row.steps_hash,
        woke_at=row.woke_at,
    )


def saga_purge(database: Database, retention_days: float, clock: Clock) -> PurgeSteps:
    """Create the job that deletes ended sagas after the retention period, one id prefix after another."""

    async def steps() -> AsyncGenerator[int, None]:
        after = ""
        while True:
            async with database.read() as connection:
                saga_id = await connection.scalar(SELECT_NEXT_ID, {"after": after})
            if saga_id is None:
                return
            prefix = transaction_id_of(saga_id).rpartition("_")[0]
            async with aclosing(
                purge_by_id_range(database, PURGE_ENDED_SAGAS, prefix, retention_days, clock)()
            ) as purge:
                async for count in purge:
                    yield count
            # The timestamp in an id starts with the digit 0 until the year 2527.
            after = max(saga_id, f"{prefix}_1")

    return steps
