"""The PostgreSQL saga log: the tables `sagas` and `saga_log` in the coordinating service's database.

Fencing tokens and unique sequence numbers ensure a single writer for each saga. See docs/operate/replicas.md, and
docs/operate/data-retention.md for the purge of ended sagas.
"""

from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Mapping, Sequence
from contextlib import aclosing
from typing import Any

import msgspec
from sqlalchemy import text

from dockyard.clock import Clock
from dockyard.db.batch_sql import (
    bigint_arrays,
    boolean_arrays,
    double_arrays,
    integer_arrays,
    text_arrays,
    text_with_hidden_arrays,
    timestamp_arrays,
)
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.db.purge import PurgeSteps, purge_by_id_range
from dockyard.errors import ConflictError
from dockyard.payload_notes import split_note, with_note
from dockyard.payloads import UNSET_KEY
from dockyard.request.memory_budget import LOADED_PAYLOADS
from dockyard.saga.declaration.run import transaction_id_of
from dockyard.saga.log.entries import CANCEL_REQUESTED, AnyLogEntry, CancelRequested
from dockyard.saga.log.interface import (
    ENDED,
    AppendResult,
    LogAppendRequest,
    LogConflictError,
    LogRecord,
    Room,
    SagaInstance,
    StoredSaga,
    Verdict,
    row_locked_error,
    status_after,
)
from dockyard.telemetry.logs import get_logger

MAX_PAGE_BYTES = 4 * 1024 * 1024

# The parts of a statement that inserts new sagas, each without an owner and due now. See `saga_columns`.
NEW_SAGA_PARAMETERS = (
    *text_arrays(
        "saga_ids",
        "sagas",
        "inputs",
        "notes",
        "traceparents",
        "sensitive",
        "steps_hashes",
        "business_keys",
        "turns",
    ),
    *integer_arrays("versions"),
    *timestamp_arrays("started_at"),
)
INSERT_NEW_SAGAS = """
    INSERT INTO dockyard.sagas
           (saga_id, saga, version, input, note, traceparent, started_at, updated_at, wake_at, sensitive, steps_hash,
            business_key, turn, queued_as)
    SELECT saga_id, saga, version, input::jsonb, nullif(note, ''), traceparent, started_at, started_at, now(),
           string_to_array(sensitive, ','), steps_hash,
           business_key, turn, CASE WHEN turn IS NOT NULL THEN nextval('dockyard.saga_queue') END
      FROM unnest(:saga_ids, :sagas, :versions, :inputs, :notes, :traceparents, :started_at, :sensitive, :steps_hashes,
                  :business_keys, :turns)
           AS new (saga_id, saga, version, input, note, traceparent, started_at, sensitive, steps_hash, business_key,
                   turn)
"""
INSERT_SAGAS = text_with_hidden_arrays(
    f"{INSERT_NEW_SAGAS} ON CONFLICT (saga_id) DO NOTHING RETURNING saga_id",
    *NEW_SAGA_PARAMETERS,
)

SELECT_REUSED_ID = text(
    f"""
    SELECT saga_id, sagas.saga
      FROM unnest(:saga_ids, :sagas, :inputs, :business_keys) AS new (saga_id, saga, input, business_key)
      JOIN dockyard.sagas USING (saga_id)
     WHERE sagas.saga <> new.saga OR sagas.business_key <> new.business_key
        OR sagas.input - sensitive - '{UNSET_KEY}' <> new.input::jsonb - sensitive - '{UNSET_KEY}' LIMIT 1
    """  # noqa: S608  # Only a constant is interpolated.
).bindparams(*text_arrays("saga_ids", "sagas", "inputs", "business_keys"))

# Appends the records of many sagas, and returns a verdict for each. It needs no transaction around it.
#
# `locked` skips a locked saga, and reads the newest version of the others. A log has no gaps, so an append can follow
# if its first record gets its sequence number. The primary key decides that, whatever the snapshot is.
#
# A claim or an end also skips a saga while one of its local steps is in a transaction: see `HOLD_OWNERSHIP`.
#
# A claim uses up the wake-up, unless the saga is aborted. A wake-up that came before a suspension is kept. An ended
# saga sends no more commands, so its sensitive fields are erased, and so is what may quote them: the requests of its
# items, and the details of its pending steps.
APPEND_RECORDS = text(
    """
    WITH request AS (
        SELECT * FROM unnest(:ids, :tokens, :first_seqs, :is_claim, :decides, :is_urgent, :statuses, :outcomes,
                             :reasons, :changed_at, :wait_seconds) WITH ORDINALITY
            AS request (saga_id, token, first_seq, is_claim, decides, is_urgent, status, outcome,
                        reason, at, wait_seconds, position)
    ), record AS (
        SELECT saga_id, seq, at, entry::jsonb
          FROM unnest(:record_ids, :seqs, :times, :entries) AS record (saga_id, seq, at, entry)
    ), without_local_steps AS (
        SELECT saga_id FROM dockyard.sagas WHERE saga_id = ANY(:exclusive_ids) FOR UPDATE SKIP LOCKED
    ), locked AS (
        SELECT saga_id, owner_token, decision, abort_code, abort_message FROM dockyard.sagas
         WHERE saga_id = ANY(:ids) AND (saga_id <> ALL(:exclusive_ids) OR saga_id IN (TABLE without_local_steps))
           FOR NO KEY UPDATE SKIP LOCKED
    ), accepted AS (
        INSERT INTO dockyard.saga_log (saga_id, seq, at, entry)
        SELECT saga_id, seq, record.at, entry FROM request JOIN locked USING (saga_id) JOIN record USING (saga_id)
         WHERE seq = first_seq AND (is_claim OR token IN (0, owner_token)) AND NOT (decides AND decision = 'abort')
        ON CONFLICT DO NOTHING RETURNING saga_id, seq
    ), further_records AS (
        INSERT INTO dockyard.saga_log (saga_id, seq, at, entry)
        SELECT saga_id, record.seq, at, entry FROM accepted JOIN record USING (saga_id) WHERE record.seq > accepted.seq
    ), updated AS (
        UPDATE dockyard.sagas
           SET status = CASE request.status WHEN 'resumed' THEN coalesce(
                                (SELECT 'compensating' FROM dockyard.saga_log
                                  WHERE saga_id = sagas.saga_id AND entry->>'type' = 'UndoDecided'), 'running')
                            ELSE coalesce(request.status, replace(sagas.status, 'waiting', 'running')) END,
               outcome = request.outcome, parked_reason = reason,
               owner_token = CASE request.status WHEN 'waiting' THEN 0 ELSE token END,
               decision = CASE WHEN decides THEN 'commit' ELSE decision END,
               is_urgent = coalesce(request.is_urgent, sagas.is_urgent) OR decision = 'abort',
               updated_at = CASE WHEN request.status IS NULL AND sagas.status <> 'waiting'
                                 THEN updated_at ELSE at END,
               woke_at = CASE sagas.status WHEN 'waiting' THEN now() ELSE woke_at END,
               wake_at = least(CASE WHEN decision = 'abort' OR NOT is_claim THEN wake_at END,
                               now() + make_interval(secs => wait_seconds)),
               input = CASE request.status WHEN 'ended' THEN input - sensitive ELSE input END,
               note = CASE WHEN request.status = 'ended' AND sensitive <> '{}' THEN NULL ELSE note END
          FROM request JOIN accepted USING (saga_id)
         WHERE sagas.saga_id = ANY(:ids) AND sagas.saga_id = request.saga_id
           AND (request.status IS NOT NULL OR is_claim OR decides)
        RETURNING sagas.saga_id, request.status = 'ended' AND sensitive <> '{}' AS erases
    ), erased AS (
        UPDATE dockyard.saga_log SET entry = entry - 'requests' - 'notes' - 'details'
         WHERE saga_id = ANY(ARRAY(SELECT saga_id FROM updated WHERE erases))
           AND entry->>'type' IN ('ItemsDecided', 'StepPending')
    )
    SELECT CASE WHEN accepted.saga_id IS NOT NULL THEN 'written'
                WHEN locked.saga_id IS NULL
                    THEN coalesce((SELECT 'locked' FROM dockyard.sagas WHERE saga_id = request.saga_id), 'conflict')
                WHEN decides AND decision = 'abort' THEN 'aborted'
                WHEN owner_token = CASE status WHEN 'waiting' THEN 0 ELSE token END AND NOT EXISTS (
                        SELECT * FROM record WHERE saga_id = request.saga_id
                        EXCEPT SELECT saga_id, seq, at, entry FROM dockyard.saga_log WHERE saga_id = request.saga_id)
                    THEN 'written'
                ELSE 'conflict' END AS verdict, abort_code, abort_message
      FROM request LEFT JOIN locked USING (saga_id) LEFT JOIN accepted USING (saga_id) ORDER BY position
    """
).bindparams(
    *text_arrays(
        "ids", "exclusive_ids", "statuses", "outcomes", "reasons", "record_ids", "entries"
    ),
    *boolean_arrays("is_claim", "decides", "is_urgent"),
    *integer_arrays("first_seqs", "seqs"),
    *timestamp_arrays("times", "changed_at"),
    *double_arrays("wait_seconds"),
    *bigint_arrays("tokens"),
)

# This is the weakest row lock. It delays a takeover and the saga's end, but no abort, signal or parallel step.
HOLD_OWNERSHIP = text_with_hidden_arrays(
    """
    SELECT saga_id, owner_token FROM dockyard.sagas WHERE saga_id = ANY(:saga_ids) AND status <> 'ended'
     ORDER BY saga_id FOR KEY SHARE
    """,
    *text_arrays("saga_ids"),
)

# One statement, so that the row and the log are from one snapshot. With an older row, a replica could run a saga that
# has been suspended since, and miss its abort or its next wake-up.
SELECT_STORED = """
    SELECT saga_id, saga, version, status, input::text, traceparent, started_at, owner_token, steps_hash, woke_at,
           wake_at, is_urgent, abort_code, abort_message, business_key, turn, note,
           CASE WHEN queued_as IS NOT NULL THEN (
               SELECT saga_id || ', which is ' || status FROM dockyard.sagas AS first
                WHERE turn = sagas.turn AND status <> 'ended' ORDER BY queued_as NULLS FIRST LIMIT 1) END AS blocked_by,
           ARRAY(SELECT (seq, at, entry::text) FROM dockyard.saga_log
                  WHERE saga_id = sagas.saga_id ORDER BY seq) AS records
      FROM dockyard.sagas
"""
SELECT_BY_ID = text(f"{SELECT_STORED} WHERE saga_id = ANY(:saga_ids) ORDER BY saga_id").bindparams(
    *text_arrays("saga_ids")
)
_SIZE = """
    octet_length(input::text)
    + (SELECT coalesce(sum(octet_length(entry::text)), 0) FROM dockyard.saga_log WHERE saga_id = sagas.saga_id)
"""
SELECT_SIZES = text(
    f"SELECT saga_id, {_SIZE} FROM dockyard.sagas WHERE saga_id = ANY(:saga_ids)"  # noqa: S608  # A constant.
).bindparams(*text_arrays("saga_ids"))

_HEAD_OF_QUEUE = """
    WHERE status IN ('running', 'compensating', 'waiting') AND saga = kind COLLATE "C" AND is_urgent = urgency
      AND queued_as IS NULL AND coalesce(wake_at, '-infinity') <= now()
      AND owner_token <> ALL(:excluded_owners) AND saga_id NOT IN (SELECT unnest(:excluded_ids))
      AND (:runnable_keys IS NULL OR concat_ws(' ', saga, version, steps_hash) = ANY(:runnable_keys))
    ORDER BY coalesce(wake_at, '-infinity')
"""
# Reads the head of two queues for each kind, in the index `sagas_runnable`. A saga that has been claimed has no
# `wake_at`, so it is first if its owner fails. The subquery in `LIMIT` measures no saga behind the last that fits.
SELECT_RUNNABLE = text(
    f"""
    SELECT found.* FROM unnest(:kinds, :is_urgent, :limits, :sizes) AS wanted (kind, urgency, room, room_bytes),
    LATERAL (
        {SELECT_STORED} {_HEAD_OF_QUEUE}
        LIMIT least(room, (
            SELECT place
              FROM (SELECT row_number() OVER so_far AS place, sum(size) OVER so_far AS bytes
                      FROM (SELECT {_SIZE} AS size FROM dockyard.sagas {_HEAD_OF_QUEUE} LIMIT room) AS head
                    WINDOW so_far AS (ROWS UNBOUNDED PRECEDING)) AS measured
             WHERE bytes >= room_bytes LIMIT 1))) AS found
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(
    *text_arrays("kinds", "excluded_ids", "runnable_keys"),
    *boolean_arrays("is_urgent"),
    *integer_arrays("limits", "sizes"),
    *bigint_arrays("excluded_owners"),
)
PASS_TURNS = text("SELECT dockyard.pass_saga_turns(:turns)").bindparams(*text_arrays("turns"))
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


class PostgresSagaLog:
    """A saga log stored in PostgreSQL, in the tables `sagas` and `saga_log`. `SagaLog` documents its methods.

    Args:
        database: The coordinator's database.
        runnable_keys: Limits `find_runnable` to the sagas that this replica can run. See `DeclaredSagas.runnable_keys`.
    """

    def __init__(self, database: Database, runnable_keys: Sequence[str] | None = None) -> None:
        self._database = database
        self._runnable_keys = runnable_keys
        self._unreadable: set[tuple[str, int]] = set()

    async def write(self, appends: Sequence[LogAppendRequest]) -> Sequence[AppendResult]:
        """Append records to many saga logs with one statement."""
        rows = await self._database.execute_write(APPEND_RECORDS, _append_columns(appends))

        results: list[AppendResult] = []
        for verdict, code, message in rows:
            if verdict == "aborted":
                results.append(CancelRequested(message, code or CANCEL_REQUESTED))
            else:
                results.append(Verdict(verdict))
        return results

    async def find_runnable(
        self,
        rooms: Mapping[str, Room],
        excluded_owners: Collection[int],
        excluded_ids: Collection[str],
    ) -> Mapping[str, StoredSaga | None]:
        """Load the sagas that a replica may claim, as many of each kind as there is room for."""
        urgent_limits = [room.urgent for room in rooms.values()]
        ordinary_limits = [room.ordinary for room in rooms.values()]
        urgent_sizes = [room.urgent_bytes for room in rooms.values()]
        ordinary_sizes = [room.ordinary_bytes for room in rooms.values()]
        params = {
            "kinds": [*rooms, *rooms],
            "is_urgent": [True] * len(rooms) + [False] * len(rooms),
            "limits": urgent_limits + ordinary_limits,
            "sizes": urgent_sizes + ordinary_sizes,
            "excluded_owners": list(excluded_owners),
            "excluded_ids": list(excluded_ids),
            "runnable_keys": self._runnable_keys,
        }

        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_RUNNABLE, params)

        return {row.saga_id: self._decode_saga(row) for row in rows}

    async def pass_turns(self, turns: Collection[str] | None) -> None:
        """Make the next saga of each free turn runnable."""
        params = {"turns": None if turns is None else list(turns)}
        await self._database.execute_write(PASS_TURNS, params)

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        """Load sagas with their whole logs, omitting those that do not exist or cannot be decoded."""
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_BY_ID, {"saga_ids": list(saga_ids)})

        decoded = {row.saga_id: self._decode_saga(row) for row in rows}
        return {saga_id: stored for saga_id, stored in decoded.items() if stored is not None}

    async def load_each(self, saga_ids: Sequence[str]) -> AsyncIterator[StoredSaga]:
        """Yield the sagas that `load` would return, in no particular order, and read only a few large ones at once."""
        async with self._database.read() as connection:
            sizes = await connection.execute(SELECT_SIZES, {"saga_ids": list(saga_ids)})

        pages: defaultdict[int, list[str]] = defaultdict(list)
        total_bytes = 0
        for saga_id, size in sizes:
            pages[total_bytes // MAX_PAGE_BYTES].append(saga_id)
            total_bytes += size

        for page in pages.values():
            for stored in (await self.load(page)).values():
                yield stored

    def _decode_saga(self, row: Any) -> StoredSaga | None:
        """Decode a saga and its log from a database row, or return None if that fails.

        The failure is logged once for each version of a saga definition.
        """
        texts = [row.input, *(entry for _, _, entry in row.records)]
        size_bytes = sum(len(json.encode()) for json in texts)
        LOADED_PAYLOADS.add(size_bytes)

        try:
            decoded = [LogRecord(seq, at, _decode_entry(entry)) for seq, at, entry in row.records]
            abort = CancelRequested(row.abort_message, row.abort_code) if row.abort_code else None
            return StoredSaga(
                _decode_instance(row),
                row.status,
                decoded,
                abort,
                row.wake_at,
                row.is_urgent,
                row.blocked_by,
                size_bytes,
            )
        except msgspec.MsgspecError:
            # A newer release may have written an entry type that this one does not know.
            if (row.saga, row.version) not in self._unreadable:
                self._unreadable.add((row.saga, row.version))
                log.exception(
                    "saga log cannot decode a saga",
                    extra={"saga_id": row.saga_id, "saga": row.saga},
                )
            return None


def saga_columns(instances: Sequence[SagaInstance]) -> dict[str, list[Any]]:
    """Return the values of `NEW_SAGA_PARAMETERS`."""
    inputs = [split_note(instance.input) for instance in instances]
    return {
        "saga_ids": [instance.saga_id for instance in instances],
        "sagas": [instance.saga for instance in instances],
        "versions": [instance.version for instance in instances],
        "inputs": [msgspec.json.encode(data).decode() for data, _ in inputs],
        "notes": [note for _, note in inputs],
        "traceparents": [instance.traceparent for instance in instances],
        "started_at": [instance.started_at for instance in instances],
        "sensitive": [",".join(instance.sensitive) for instance in instances],
        "steps_hashes": [instance.steps_hash for instance in instances],
        "business_keys": [instance.business_key for instance in instances],
        "turns": [instance.turn for instance in instances],
    }


async def insert_sagas(
    connection: Connection, instances: Sequence[SagaInstance]
) -> list[SagaInstance]:
    """Insert sagas in the caller's transaction, and return those whose ids were not in use.

    Raises:
        ConflictError: If an id is in use by another saga, or by one with another input. The caller must roll back.
    """
    columns = saga_columns(instances)
    rows = await connection.execute(INSERT_SAGAS, columns)
    inserted = rows.column()

    if len(inserted) < len(instances):
        compared = ("saga_ids", "sagas", "inputs", "business_keys")
        params = {name: columns[name] for name in compared}
        conflicts = await connection.execute(SELECT_REUSED_ID, params)
        if reused := conflicts.one_or_none():
            raise id_reused_error(reused.saga_id, reused.saga)

    first_by_id = {instance.saga_id: instance for instance in reversed(instances)}
    return [first_by_id[saga_id] for saga_id in inserted]


def id_reused_error(saga_id: str, saga: str) -> ConflictError:
    """Return the error for a start whose id belongs to another saga, or to one with another input."""
    message = (
        f"{saga_id} is the id of a different run, of saga {saga}; add another suffix to the id"
    )
    return ConflictError(message, code="saga-id-reused")


async def hold_ownership(connection: Connection, tokens: Mapping[str, int]) -> None:
    """Keep sagas with their owners until the caller's transaction ends. `tokens` has the fencing tokens by saga id.

    Raises:
        LogConflictError: If a saga has another owner, or has ended.
    """
    owners = dict(await connection.execute(HOLD_OWNERSHIP, {"saga_ids": list(tokens)}))
    for saga_id, token in tokens.items():
        if owners.get(saga_id) != token:
            raise LogConflictError(saga_id)


async def append_records(connection: Connection, appends: Sequence[LogAppendRequest]) -> None:
    """Append records to saga logs and update each saga's status and owner, in the caller's transaction.

    Raises:
        LogConflictError: If another writer owns a saga or has used a sequence number. The caller must roll back.
        LockTimeoutError: If another transaction has locked a saga. The caller must roll back.
    """
    rows = await connection.execute(APPEND_RECORDS, _append_columns(appends))
    for log_append, row in zip(appends, rows, strict=True):
        if row.verdict == Verdict.LOCKED:
            raise row_locked_error()
        if row.verdict != Verdict.WRITTEN:
            raise LogConflictError(log_append.saga_id)


def _append_columns(appends: Sequence[LogAppendRequest]) -> dict[str, list[Any]]:
    changes = [status_after(request.records) or (None, "", "") for request in appends]
    records = [record for request in appends for record in request.records]

    return {
        "ids": [request.saga_id for request in appends],
        "exclusive_ids": [
            request.saga_id
            for request, (status, _, _) in zip(appends, changes, strict=True)
            if request.is_claim or status == ENDED
        ],
        "tokens": [request.owner_token for request in appends],
        "first_seqs": [request.records[0].seq for request in appends],
        "is_claim": [request.is_claim for request in appends],
        "decides": [request.decides_commit for request in appends],
        "is_urgent": [request.is_urgent for request in appends],
        "statuses": [status for status, _, _ in changes],
        "outcomes": [outcome for _, outcome, _ in changes],
        "reasons": [reason for _, _, reason in changes],
        "changed_at": [request.records[-1].at for request in appends],
        "wait_seconds": [request.wait_seconds for request in appends],
        "record_ids": [request.saga_id for request in appends for _ in request.records],
        "seqs": [record.seq for record in records],
        "times": [record.at for record in records],
        "entries": [msgspec.json.encode(record.entry).decode() for record in records],
    }


def _decode_instance(row: Any) -> SagaInstance:
    return SagaInstance(
        row.saga_id,
        row.saga,
        row.version,
        with_note(msgspec.json.decode(row.input), row.note),
        row.traceparent,
        row.started_at,
        owner_token=row.owner_token,
        steps_hash=row.steps_hash,
        woke_at=row.woke_at,
        business_key=row.business_key,
        turn=row.turn,
    )


def saga_purge(database: Database, retention_days: float, clock: Clock) -> PurgeSteps:
    """Create the job that deletes ended sagas after the retention period, one id prefix after another."""

    async def steps() -> AsyncGenerator[int]:
        after = ""
        while True:
            async with database.read() as connection:
                saga_id = await connection.scalar(SELECT_NEXT_ID, {"after": after})
            if saga_id is None:
                return

            prefix = transaction_id_of(saga_id).rpartition("_")[0]
            purge = purge_by_id_range(database, PURGE_ENDED_SAGAS, prefix, retention_days, clock)
            async with aclosing(purge):
                async for count in purge:
                    yield count

            # The timestamp in an id starts with the digit 0 until the year 2527.
            after = max(saga_id, f"{prefix}_1")

    return steps
