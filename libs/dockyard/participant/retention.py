"""Retention of the idempotency barrier: purging the records of ended distributed transactions.

A distributed transaction's records are purged only after its coordinator reports that it has ended, however old it is.
A watermark records the range of ids that may have been purged. The barrier rejects a late action in that range, such as
one from a coordinator that was down for months or a message restored from a backup.

A transaction that waits for months may send its first command after the watermark has passed its id. Before the
watermark advances, each such transaction therefore gets an exemption: a barrier row with an empty step, which is purged
like the transaction's other rows. See docs/operate/data-retention.md and ADR 6.
"""

from collections.abc import AsyncGenerator, Sequence

from sqlalchemy import text

from dockyard.clock import min_id_at
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.batch_sql import text_arrays
from dockyard.db.purge import MAX_BATCH_SIZE, SECONDS_PER_DAY, PurgeTask
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.idempotency.key_purge import start_purge
from dockyard.participant.termination import CoordinatorDirectory

# Extends the range of ids in which a missing row may have been purged. The watermark never moves back.
ADVANCE_WATERMARK = text(
    """
    INSERT INTO dockyard.barrier_purge_watermark (after, upto) VALUES (:after, :upto)
    ON CONFLICT (after) DO UPDATE SET upto = greatest(barrier_purge_watermark.upto, excluded.upto)
    """
)
SELECT_WATERMARK = text(
    "SELECT coalesce(max(upto), :after) FROM dockyard.barrier_purge_watermark WHERE after = :after"
)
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


def start_transaction_purge(context: FrameworkContext) -> PurgeTask:
    """Add the task that deletes the records of ended distributed transactions. Call it with `context.get`."""
    return start_purge(context, "barrier records", DistributedTransactionPurge(context).steps)


class DistributedTransactionPurge:
    """The purge of the records of distributed transactions that are older than the retention period and have ended.

    It covers the ids from `Transaction.new_id`, with any prefix. Other ids have no creation time for the watermark, and
    a transaction without a coordinator is not known to have ended, so the records of both are retained.
    """

    def __init__(self, context: FrameworkContext) -> None:
        self._database = context.database
        self._clock = context.clock
        self._coordinators = context.get(CoordinatorDirectory)
        self._seconds = context.settings.transaction_history_retention_days * SECONDS_PER_DAY

    async def steps(self) -> AsyncGenerator[int]:
        """Delete the records in batches, and yield the number of transactions in each.

        Raises:
            UnavailableError: If the database is unavailable. If a coordinator is, after the others' records are purged.
        """
        failures: dict[str, UnavailableError | InDoubtError] = {}
        prefix = await self._next_prefix("")
        while prefix is not None:
            after = min_id_at(prefix, 0)
            row_count = MAX_BATCH_SIZE
            while row_count == MAX_BATCH_SIZE:
                old = await self._list_old(prefix, after)
                row_count = len(old)
                after = max(old, default=after)

                ended_ids = await self._list_ended(prefix, old, failures)
                await self._delete(prefix, ended_ids)
                yield len(ended_ids)

            # Every timestamp starts with 0 until the year 2527.
            prefix = await self._next_prefix(f"{prefix}_1")

        if failures:
            raise next(iter(failures.values()))

    async def _next_prefix(self, after: str) -> str | None:
        async with self._database.read() as connection:
            prefix: str | None = await connection.scalar(SELECT_NEXT_PREFIX, {"after": after})
        return prefix

    async def _list_old(self, prefix: str, after: str) -> dict[str, Sequence[str]]:
        kept_since_ms = self._clock.unix_ms() - round(self._seconds * 1000)
        before = min_id_at(prefix, max(0, kept_since_ms))
        values = {
            "after": after,
            "before": before,
            "seconds": self._seconds,
            "limit": MAX_BATCH_SIZE,
        }

        async with self._database.read() as connection:
            return dict(await connection.execute(SELECT_OLD_COORDINATED, values))

    async def _list_ended(
        self,
        prefix: str,
        old: dict[str, Sequence[str]],
        failures: dict[str, UnavailableError | InDoubtError],
    ) -> list[str]:
        """Return the transactions that all of their coordinators report as ended, and exempt the others.

        A coordinator that fails is added to `failures`.
        """
        coordinators = {name for names in old.values() for name in names}

        ended: set[tuple[str, str]] = set()
        for name in sorted(coordinators - failures.keys()):
            asked = [transaction_id for transaction_id, names in old.items() if name in names]
            try:
                ended_ids = await self._coordinators.get(name).list_ended(asked)
                if ended_ids:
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

        while after < upto:
            retained = await self._coordinators.get(coordinator).list_retained(after, upto)
            if not retained:
                return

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
            purged_range = {"after": min_id_at(prefix, 0), "upto": max(transaction_ids)}
            await connection.execute(ADVANCE_WATERMARK, purged_range)
            await connection.execute(DELETE_EXEMPTIONS, {"transaction_ids": transaction_ids})

        async with self._database.transaction() as connection:
            values = {"transaction_ids": transaction_ids, "seconds": self._seconds}
            await connection.execute(DELETE_BARRIER_ROWS, values)
