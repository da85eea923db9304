"""Retention of the idempotency barrier: purging old keys and the records of ended distributed transactions.

A distributed transaction's records are purged only after its coordinator reports that it has ended, however old it is.
A watermark records the range of ids that may have been purged. The barrier rejects a late action in that range, such as
one from a coordinator that was down for months or a message restored from a backup.

A transaction that waits for months may send its first command after the watermark has passed its id. Before the
watermark advances, each such transaction therefore gets an exemption: a barrier row with an empty step, which is purged
like the transaction's other rows. See docs/data-retention.md, ADR 26 and ADR 72.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from datetime import UTC, datetime

from sqlalchemy import text

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.batch_sql import text_arrays
from dockyard.db.purge import BATCH_SIZE_MAX, SECONDS_PER_DAY, PurgeSteps, PurgeTask
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.execution.results import StoredResult
from dockyard.participant.termination import CoordinatorDirectory
from dockyard.runtime.clock import min_id_at

EPOCH = datetime.fromtimestamp(0, UTC)

# Takes the encoded results of a command's expired keys, and returns for each whether its key must be kept.
KeepKeys = Callable[[UnitOfWork, Sequence[bytes]], Awaitable[Sequence[bool]]]

# Extends the range of ids in which a missing row may have been purged. The watermark never moves back.
ADVANCE_WATERMARK = text(
    """
    INSERT INTO dockyard.barrier_purge_watermark (after, upto) VALUES (:after, :upto)
    ON CONFLICT (after) DO UPDATE SET upto = greatest(barrier_purge_watermark.upto, excluded.upto)
    """
)
SELECT_WATERMARK = text("SELECT coalesce(max(upto), :after) FROM dockyard.barrier_purge_watermark WHERE after = :after")
# Keeps the watermark from advancing. It does not block commands, which only read the table.
LOCK_WATERMARK = text("LOCK TABLE dockyard.barrier_purge_watermark IN SHARE MODE")
# A transaction that the watermark has passed may have lost its rows, so it is too late to exempt it. An exemption is
# dated so that it never delays a purge.
INSERT_EXEMPTIONS = text(
    """
    INSERT INTO dockyard.barrier (transaction_id, step, operation, fingerprint, inserted_by, coordinator, created_at)
    SELECT id, '', 'do', '', 'undo', :coordinator, 'epoch' FROM unnest(:transaction_ids) AS id
     WHERE NOT EXISTS (SELECT FROM dockyard.barrier_purge_watermark WHERE id > after AND id <= upto)
    ON CONFLICT DO NOTHING
    """
).bindparams(*text_arrays("transaction_ids"))
DELETE_EXEMPTIONS = text(
    "DELETE FROM dockyard.barrier WHERE transaction_id = ANY(:transaction_ids) AND step = ''"
).bindparams(*text_arrays("transaction_ids"))
# Deletes all of a transaction's rows or none: an action's row without that of its compensation would let a duplicate
# compensate again. It skips a transaction if a row is recent or locked, or an unfinished external call needs it.
DELETE_BARRIER_ROWS = text(
    """
    WITH locked AS (
        SELECT transaction_id FROM dockyard.barrier
         WHERE transaction_id = ANY(:transaction_ids) AND created_at < now() - make_interval(secs => :seconds)
           AND NOT EXISTS (SELECT FROM dockyard.external_calls WHERE transaction_id = barrier.transaction_id)
           FOR UPDATE SKIP LOCKED
    )
    DELETE FROM dockyard.barrier WHERE transaction_id IN (
        SELECT transaction_id FROM locked GROUP BY transaction_id
        HAVING count(*) = (SELECT count(*) FROM dockyard.barrier WHERE transaction_id = locked.transaction_id))
    """
).bindparams(*text_arrays("transaction_ids"))
# Finds the prefix of the first time-sortable transaction id after `:after`. The range of clients' keys, which may hold
# millions of rows, is not scanned.
SELECT_NEXT_PREFIX = text(
    """
    SELECT left(transaction_id, -33) FROM (
        (SELECT transaction_id FROM dockyard.barrier WHERE transaction_id > :after AND transaction_id < 'key:'
            AND transaction_id ~ '._0[0-9a-f]{31}$' ORDER BY transaction_id LIMIT 1)
        UNION ALL
        (SELECT transaction_id FROM dockyard.barrier WHERE transaction_id > :after AND transaction_id >= 'key;'
            AND transaction_id ~ '._0[0-9a-f]{31}$' ORDER BY transaction_id LIMIT 1)
    ) AS next ORDER BY transaction_id LIMIT 1
    """
)
# Lists the transactions in an id range that have no record newer than the retention period, with their coordinators.
SELECT_OLD_COORDINATED = text(
    """
    SELECT transaction_id, array_remove(array_agg(DISTINCT coordinator), '')
      FROM dockyard.barrier WHERE transaction_id > :after AND transaction_id < :before
     GROUP BY transaction_id HAVING max(created_at) < now() - make_interval(secs => :seconds)
     ORDER BY transaction_id LIMIT :limit
    """
)
# Scans the next old keys after `:after`, and returns the number deleted and the age that the scan has reached.
#
# An action without a transaction id uses its idempotency key as one. Its rows are left to `DELETE_OLD_ACTION_KEYS`.
# The keys of `:checked_commands` are left to the next two statements.
DELETE_OLD_KEYS = text(
    """
    WITH scanned AS (
        SELECT transaction_id, step, operation, created_at FROM dockyard.barrier
         WHERE transaction_id LIKE 'key:%' AND created_at > :after
           AND created_at < now() - make_interval(secs => :seconds)
         ORDER BY created_at FETCH FIRST (:limit) ROWS WITH TIES
    ), old AS (
        SELECT transaction_id, step, operation FROM scanned
          JOIN dockyard.barrier USING (transaction_id, step, operation)
         WHERE step <> ALL(:checked_commands) AND NOT EXISTS (
               SELECT FROM dockyard.barrier AS done
                WHERE (done.transaction_id, done.step) = (barrier.transaction_id, barrier.step)
                  AND done.inserted_by = 'do' AND done.action <> '')
           AND NOT EXISTS (SELECT FROM dockyard.external_calls WHERE transaction_id = barrier.transaction_id)
           FOR UPDATE OF barrier SKIP LOCKED
    ), deleted AS (
        DELETE FROM dockyard.barrier USING old
         WHERE (barrier.transaction_id, barrier.step, barrier.operation)
             = (old.transaction_id, old.step, old.operation)
    )
    SELECT (SELECT count(*) FROM old), (SELECT max(created_at) FROM scanned)
    """
).bindparams(*text_arrays("checked_commands"))
SELECT_COMMAND_KEYS = text(
    """
    SELECT transaction_id, result FROM dockyard.barrier
     WHERE transaction_id LIKE 'key:%' AND created_at > :after AND created_at <= :until
       AND step = :command AND inserted_by = 'do' AND action = ''
    """
)
# The age is checked again, because another replica may have purged a key and a client may have reused it.
DELETE_COMMAND_KEYS = text(
    """
    DELETE FROM dockyard.barrier
     WHERE (transaction_id, step, operation) IN (
           SELECT transaction_id, step, operation FROM dockyard.barrier
            WHERE transaction_id = ANY(:transaction_ids) AND step = :command AND created_at <= :until
              FOR UPDATE SKIP LOCKED)
    RETURNING transaction_id
    """
).bindparams(*text_arrays("transaction_ids"))
# Scans like `DELETE_OLD_KEYS`, and deletes all rows of each finished step of `:actions` whose newest row is old.
DELETE_OLD_ACTION_KEYS = text(
    """
    WITH scanned AS (
        SELECT transaction_id, created_at FROM dockyard.barrier
         WHERE transaction_id LIKE 'key:%' AND created_at > :after
           AND created_at < now() - make_interval(secs => :seconds)
         ORDER BY created_at FETCH FIRST (:limit) ROWS WITH TIES
    ), old AS (
        SELECT transaction_id, step FROM dockyard.barrier AS done
         WHERE transaction_id = ANY(ARRAY(SELECT transaction_id FROM scanned))
           AND inserted_by = 'do' AND action = ANY(:actions) AND coordinator = ''
           AND (SELECT max(created_at) FROM dockyard.barrier
                 WHERE (transaction_id, step) = (done.transaction_id, done.step))
               < now() - make_interval(secs => :seconds)
           AND NOT EXISTS (SELECT FROM dockyard.holds WHERE transaction_id = done.transaction_id)
           AND NOT EXISTS (SELECT FROM dockyard.external_calls WHERE transaction_id = done.transaction_id)
           FOR UPDATE SKIP LOCKED
    ), deleted AS (
        DELETE FROM dockyard.barrier
         WHERE transaction_id = ANY(ARRAY(SELECT transaction_id FROM old))
           AND (transaction_id, step) IN (SELECT transaction_id, step FROM old)
    )
    SELECT (SELECT count(*) FROM old), (SELECT max(created_at) FROM scanned)
    """
).bindparams(*text_arrays("actions"))


def start_key_purge(context: ServiceContext) -> PurgeTask:
    """Add the task that deletes clients' idempotency keys after the retention period. Call it with `context.get`."""
    return _start(context, "idempotency keys", context.get(KeyPurge).steps)


def start_action_key_purge(context: ServiceContext) -> PurgeTask:
    """Add the task that deletes the records of actions that had only an idempotency key. Call it with `context.get`."""
    return _start(context, "action keys", context.get(ActionKeyPurge).steps)


def start_transaction_purge(context: ServiceContext) -> PurgeTask:
    """Add the task that deletes the records of ended distributed transactions. Call it with `context.get`."""
    return _start(context, "barrier records", DistributedTransactionPurge(context).steps)


def _start(context: ServiceContext, kind: str, steps: PurgeSteps) -> PurgeTask:
    task = PurgeTask(kind, steps, context.clock, context.settings.purge_interval_seconds)
    context.add_task(task.run)
    return task


class KeyPurge:
    """The purge of clients' idempotency keys. Each pass resumes where the last stopped, past the retained keys.

    It does not resume past a key that a command's hook has kept, so every pass checks that key again.

    Attributes:
        hooks: The `keep_keys` hooks, by command name.
    """

    def __init__(self, context: ServiceContext) -> None:
        self.hooks: dict[str, KeepKeys] = {}
        self._context = context
        self._seconds = context.settings.idempotency_key_retention_days * SECONDS_PER_DAY
        self._scanned_until = EPOCH

    async def steps(self) -> AsyncGenerator[int, None]:
        """Delete the keys in batches, and yield the number of records in each."""
        values = {"seconds": self._seconds, "limit": BATCH_SIZE_MAX, "checked_commands": list(self.hooks)}
        after: datetime | None = self._scanned_until
        has_kept_keys = False
        while after is not None:
            if not has_kept_keys:
                self._scanned_until = after
            async with self._context.database.transaction() as connection:
                count, until = (await connection.execute(DELETE_OLD_KEYS, {**values, "after": after})).one()
            if until is not None:
                for command in self.hooks:
                    deleted, kept = await self._check_and_delete(command, after, until)
                    count += deleted
                    has_kept_keys |= kept > 0
            after = until
            yield count

    async def _check_and_delete(self, command: str, after: datetime, until: datetime) -> tuple[int, int]:
        """Delete a command's keys from a period, unless its hook keeps them. Return the numbers deleted and kept."""
        values = {"command": command, "until": until}
        async with self._context.unit() as unit:
            rows = await unit.connection.execute(SELECT_COMMAND_KEYS, {**values, "after": after})
            payloads = {key: StoredResult.decode(result).payload for key, result in rows}
            results = {key: payload for key, payload in payloads.items() if payload is not None}
            verdicts = await self.hooks[command](unit, list(results.values())) if results else []
            kept = {key for key, keep in zip(results, verdicts, strict=True) if keep}
            expired = list(payloads.keys() - kept)
            deleted = await unit.connection.execute(DELETE_COMMAND_KEYS, {**values, "transaction_ids": expired})
        return len(list(deleted)), len(kept)


class ActionKeyPurge:
    """The purge of the records of actions that were called with only an idempotency key.

    The key is also the transaction id, so it is kept for the longer of the two retention periods. Each pass resumes
    where the last stopped. A record that it skips is checked again with its next operation, or after a restart.

    Attributes:
        actions: The names of the actions that need no record to be undone: they have a `find` hook or no compensation.
    """

    def __init__(self, context: ServiceContext) -> None:
        self.actions: set[str] = set()
        self._database = context.database
        settings = context.settings
        days = max(settings.transaction_history_retention_days, settings.idempotency_key_retention_days)
        self._seconds = days * SECONDS_PER_DAY
        self._scanned_until = EPOCH

    async def steps(self) -> AsyncGenerator[int, None]:
        """Delete the records in batches, and yield the number of steps in each."""
        values = {"seconds": self._seconds, "limit": BATCH_SIZE_MAX, "actions": list(self.actions)}
        after: datetime | None = self._scanned_until
        while after is not None:
            self._scanned_until = after
            async with self._database.transaction() as connection:
                count, after = (await connection.execute(DELETE_OLD_ACTION_KEYS, {**values, "after": after})).one()
            yield count


class DistributedTransactionPurge:
    """The purge of the records of distributed transactions that are older than the retention period and have ended.

    It covers the ids from `Transaction.new_id`, with any prefix. Other ids have no creation time for the watermark, and
    a transaction without a coordinator is not known to have ended, so the records of both are retained.
    """

    def __init__(self, context: ServiceContext) -> None:
        self._database = context.database
        self._clock = context.clock
        self._coordinators = context.get(CoordinatorDirectory)
        self._seconds = context.settings.transaction_history_retention_days * SECONDS_PER_DAY

    async def steps(self) -> AsyncGenerator[int, None]:
        """Delete the records in batches, and yield the number of transactions in each.

        Raises:
            UnavailableError: If the database is unavailable. If a coordinator is, after the others' records are purged.
        """
        failures: dict[str, UnavailableError | InDoubtError] = {}
        prefix = await self._next_prefix("")
        while prefix is not None:
            after, row_count = min_id_at(prefix, 0), BATCH_SIZE_MAX
            while row_count == BATCH_SIZE_MAX:
                old = await self._list_old(prefix, after)
                row_count, after = len(old), max(old, default=after)
                ended_ids = await self._list_ended(prefix, old, failures)
                await self._delete(prefix, ended_ids)
                yield len(ended_ids)
            prefix = await self._next_prefix(f"{prefix}_1")  # Every timestamp starts with 0 until the year 2527.
        for error in failures.values():
            raise error

    async def _next_prefix(self, after: str) -> str | None:
        async with self._database.read() as connection:
            prefix: str | None = await connection.scalar(SELECT_NEXT_PREFIX, {"after": after})
        return prefix

    async def _list_old(self, prefix: str, after: str) -> dict[str, Sequence[str]]:
        before = min_id_at(prefix, max(0, self._clock.unix_ms() - round(self._seconds * 1000)))
        values = {"after": after, "before": before, "seconds": self._seconds, "limit": BATCH_SIZE_MAX}
        async with self._database.read() as connection:
            return {row[0]: row[1] for row in await connection.execute(SELECT_OLD_COORDINATED, values)}

    async def _list_ended(
        self, prefix: str, old: dict[str, Sequence[str]], failures: dict[str, UnavailableError | InDoubtError]
    ) -> list[str]:
        """Return the transactions that all of their coordinators report as ended, and exempt the others.

        A coordinator that fails is added to `failures`.
        """
        ended: set[tuple[str, str]] = set()
        for name in sorted({name for names in old.values() for name in names} - failures.keys()):
            asked = [transaction_id for transaction_id, names in old.items() if name in names]
            try:
                if ended_ids := await self._coordinators.get(name).list_ended(asked):
                    await self._exempt_retained(name, prefix, upto=max(old))
                    ended |= {(name, ended_id) for ended_id in ended_ids}
            except (UnavailableError, InDoubtError) as error:
                failures[name] = error
        return [
            transaction_id
            for transaction_id, names in old.items()
            if names and all((name, transaction_id) in ended for name in names)
        ]

    async def _exempt_retained(self, coordinator: str, prefix: str, upto: str) -> None:
        """Exempt the transactions that a coordinator still needs, from the watermark's position to `upto`."""
        async with self._database.read() as connection:
            after = await connection.scalar(SELECT_WATERMARK, {"after": min_id_at(prefix, 0)})
        while after < upto and (retained := await self._coordinators.get(coordinator).list_retained(after, upto)):
            async with self._database.transaction() as connection:
                await connection.execute(LOCK_WATERMARK)
                values = {"transaction_ids": list(retained), "coordinator": coordinator}
                await connection.execute(INSERT_EXEMPTIONS, values)
            after = retained[-1]

    async def _delete(self, prefix: str, transaction_ids: list[str]) -> None:
        if not transaction_ids:
            return
        # Commit the watermark first, so that no command can see a missing row without the watermark, or with an
        # exemption.
        async with self._database.transaction() as connection:
            await connection.execute(ADVANCE_WATERMARK, {"after": min_id_at(prefix, 0), "upto": max(transaction_ids)})
            await connection.execute(DELETE_EXEMPTIONS, {"transaction_ids": transaction_ids})
        async with self._database.transaction() as connection:
            await connection.execute(
                DELETE_BARRIER_ROWS, {"transaction_ids": transaction_ids, "seconds": self._seconds}
            )
