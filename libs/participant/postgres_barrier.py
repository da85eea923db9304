"""The barrier as one table of the participant's own database."""

from collections.abc import Sequence
from typing import Any

from sqlalchemy import text

from libs.kernel.errors import Unavailable
from libs.participant.barrier import Claim, Entry, Key, Operation, Row, check_batch, do_key, read_claim
from libs.runtime.connection import Connection
from libs.runtime.sql import binaries, texts

BARRIER_DDL = (
    """
    CREATE TABLE barrier (
        transaction_id text COLLATE "C" NOT NULL,
        step text COLLATE "C" NOT NULL,
        operation text COLLATE "C" NOT NULL CHECK (operation IN ('do', 'undo', 'confirm')),
        fingerprint bytea NOT NULL,
        result bytea,
        inserted_by text COLLATE "C" NOT NULL CHECK (inserted_by IN ('do', 'undo', 'confirm')),
        created_at timestamptz NOT NULL DEFAULT now(),
        mode text COLLATE "C" NOT NULL DEFAULT 'immediate' CHECK (mode IN ('immediate', 'reserve', 'prepare')),
        PRIMARY KEY (transaction_id, step, operation)
    ) WITH (fillfactor = 70)
    """,
    # Clients' idempotency keys are purged by age; transactions by the time that their ids begin with.
    "CREATE INDEX barrier_keys_by_age ON barrier (created_at) WHERE transaction_id LIKE 'key:%'",
    # The rows of transactions whose id is in the range (after, upto] may have been purged.
    """
    CREATE TABLE barrier_purge_watermark (
        after text COLLATE "C" PRIMARY KEY,
        upto text COLLATE "C" NOT NULL
    )
    """,
)


def is_old(transaction_id: str) -> str:
    """Whether the barrier may have forgotten rows of the transaction in this column: a condition."""
    return f"EXISTS (SELECT FROM barrier_purge_watermark WHERE {transaction_id} > after AND {transaction_id} <= upto)"


# Claims each row that nobody has; in key order, so two batches never wait for each other in a circle. A do of an old
# transaction is ruled out, as by its undo.
CLAIM = text(
    f"""
    INSERT INTO barrier (transaction_id, step, operation, fingerprint, result, inserted_by, mode)
    SELECT transaction_id, step, operation, fingerprint, result,
           CASE WHEN operation = 'do' AND {is_old("transaction_id")} THEN 'undo' ELSE inserted_by END, mode
      FROM unnest(:transaction_ids, :steps, :operations, :fingerprints, :answers, :inserted_by, :manners)
           AS new (transaction_id, step, operation, fingerprint, result, inserted_by, mode)
    ORDER BY transaction_id COLLATE "C", step COLLATE "C", operation COLLATE "C"
    ON CONFLICT DO NOTHING
    RETURNING transaction_id, step, operation, {is_old("barrier.transaction_id")}
    """  # noqa: S608  (constants)
).bindparams(
    *texts("transaction_ids", "steps", "operations", "inserted_by", "manners"), *binaries("fingerprints", "answers")
)

# The rows that were there before.
EXISTING = text(
    f"""
    SELECT transaction_id, step, operation, fingerprint, result, inserted_by, {is_old("transaction_id")}
      FROM barrier JOIN unnest(:transaction_ids, :steps, :operations) AS asked (transaction_id, step, operation)
           USING (transaction_id, step, operation)
    """  # noqa: S608  (constants)
).bindparams(*texts("transaction_ids", "steps", "operations"))

# Keeps what each effect answered.
ANSWER = text(
    """
    UPDATE barrier SET result = given.result
      FROM unnest(:transaction_ids, :steps, :operations, :answers)
           AS given (transaction_id, step, operation, result)
     WHERE (barrier.transaction_id, barrier.step, barrier.operation)
         = (given.transaction_id, given.step, given.operation)
    """
).bindparams(*texts("transaction_ids", "steps", "operations"), *binaries("answers"))

FORGET = text(
    """
    DELETE FROM barrier USING unnest(:transaction_ids, :steps, :operations) AS claim (transaction_id, step, operation)
     WHERE (barrier.transaction_id, barrier.step, barrier.operation)
         = (claim.transaction_id, claim.step, claim.operation)
    """
).bindparams(*texts("transaction_ids", "steps", "operations"))


class PostgresBarrier:
    """The barrier inside the caller's transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def claim(self, entries: Sequence[Entry]) -> Sequence[Claim]:
        if not entries:
            return []
        check_batch(entries)
        wanted = [(entry, entry.key.operation) for entry in entries]
        wanted += [
            (Entry(do_key(entry.key), b""), Operation.UNDO)
            for entry in entries
            if entry.key.operation is Operation.UNDO
        ]
        inserted = await self._insert(wanted)
        existing = await self._existing([entry.key for entry, _ in wanted if entry.key not in inserted])
        if len(inserted) + len(existing) < len(wanted):
            raise Unavailable("the idempotency record of this command is being purged; retry", code="database-busy")
        return [
            read_claim(
                entry,
                entry.key in inserted,
                do_key(entry.key) in inserted,
                existing.get(entry.key),
                existing.get(do_key(entry.key)),
                is_old=inserted.get(entry.key, False),
            )
            for entry in entries
        ]

    async def answer(self, answers: Sequence[tuple[Key, bytes]]) -> None:
        if answers:
            columns = _key_columns([key for key, _ in answers])
            await self._connection.execute(ANSWER, {**columns, "answers": [answer for _, answer in answers]})

    async def forget(self, keys: Sequence[Key]) -> None:
        if keys:
            await self._connection.execute(FORGET, _key_columns(keys))

    async def _insert(self, wanted: Sequence[tuple[Entry, Operation]]) -> dict[Key, bool]:
        """The rows that are new, and whether their transaction is old."""
        rows = await self._connection.execute(CLAIM, _columns(wanted))
        return {Key(transaction_id, step, Operation(operation)): old for transaction_id, step, operation, old in rows}

    async def _existing(self, keys: Sequence[Key]) -> dict[Key, Row]:
        if not keys:
            return {}
        rows = await self._connection.execute(EXISTING, _key_columns(keys))
        return {
            Key(transaction_id, step, Operation(operation)): Row(fingerprint, answer, Operation(inserted_by), old)
            for transaction_id, step, operation, fingerprint, answer, inserted_by, old in rows
        }


def _columns(rows: Sequence[tuple[Entry, Operation]]) -> dict[str, list[Any]]:
    return {
        **_key_columns([entry.key for entry, _ in rows]),
        "fingerprints": [entry.fingerprint for entry, _ in rows],
        "answers": [entry.answer for entry, _ in rows],
        "inserted_by": [operation.value for _, operation in rows],
        "manners": [entry.mode.value for entry, _ in rows],
    }


def _key_columns(keys: Sequence[Key]) -> dict[str, list[str]]:
    return {
        "transaction_ids": [key.transaction_id for key in keys],
        "steps": [key.step for key in keys],
        "operations": [key.operation.value for key in keys],
    }
