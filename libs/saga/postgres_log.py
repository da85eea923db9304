"""The saga log as two tables of the coordinating service's own database."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

import msgspec
from sqlalchemy import text

from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.sql import bigints, instants, integers, texts
from libs.saga.entries import AnyEntry
from libs.saga.log import (
    COMPENSATING,
    RESUMED,
    RUNNING,
    Instance,
    LogConflictError,
    LogLine,
    Remembered,
    Tail,
    status_after,
)
from libs.telemetry.logs import get_logger

SAGA_DDL = (
    """
    CREATE TABLE sagas (
        saga_id text COLLATE "C" PRIMARY KEY,
        saga text COLLATE "C" NOT NULL,
        version int NOT NULL,
        status text COLLATE "C" NOT NULL DEFAULT 'running' CHECK (status IN ('running', 'compensating', 'parked', 'ended')),
        input jsonb NOT NULL,
        traceparent text COLLATE "C" NOT NULL,
        started_at timestamptz NOT NULL,
        updated_at timestamptz NOT NULL,
        outcome text COLLATE "C" NOT NULL DEFAULT '',
        parked_reason text COLLATE "C" NOT NULL DEFAULT '',
        owner_token bigint NOT NULL DEFAULT 0
    ) WITH (fillfactor = 70)
    """,
    "CREATE INDEX sagas_unfinished ON sagas (saga_id) WHERE status IN ('running', 'compensating')",
    "CREATE INDEX sagas_parked ON sagas (updated_at) WHERE status = 'parked'",
    """
    CREATE TABLE saga_log (
        saga_id text COLLATE "C" NOT NULL,
        seq int NOT NULL,
        at timestamptz NOT NULL,
        entry jsonb NOT NULL,
        PRIMARY KEY (saga_id, seq)
    )
    """,
)

# New sagas, in the transaction that decided on them; one that exists stays as it is.
START = text(
    """
    INSERT INTO sagas (saga_id, saga, version, input, traceparent, started_at, updated_at, owner_token)
    SELECT saga_id, saga, version, input::jsonb, traceparent, started_at, started_at, owner_token
      FROM unnest(:saga_ids, :sagas, :versions, :inputs, :traceparents, :started_at, :runners)
           AS new (saga_id, saga, version, input, traceparent, started_at, owner_token)
    ON CONFLICT (saga_id) DO NOTHING
    """
).bindparams(
    *texts("saga_ids", "sagas", "inputs", "traceparents"),
    *integers("versions"),
    *instants("started_at"),
    *bigints("runners"),
)

# Lines of many logs; a line that is there already stays as it is, and is missing from the count.
ADD_LINES = text(
    """
    INSERT INTO saga_log (saga_id, seq, at, entry)
    SELECT saga_id, seq, at, entry::jsonb
      FROM unnest(:saga_ids, :seqs, :times, :entries) AS new (saga_id, seq, at, entry)
    ON CONFLICT DO NOTHING
    """
).bindparams(
    *texts("saga_ids", "entries"),
    *integers("seqs"),
    *instants("times"),
)

# The fence: returns the sagas that their writer no longer runs. A concurrent takeover adds a line with the same number
# as the writer's, so only one of the two can commit.
FENCED_OFF = text(
    """
    SELECT saga_id FROM unnest(:saga_ids, :runners) AS ours (saga_id, owner_token) LEFT JOIN sagas USING (saga_id)
     WHERE sagas.owner_token IS DISTINCT FROM ours.owner_token
    """
).bindparams(*texts("saga_ids"), *bigints("runners"))

# The sagas whose status or runner these lines changed. With one that has ended nobody pays any more: its card is
# forgotten.
SET_STATUS = text(
    """
    UPDATE sagas SET status = coalesce(new.status, sagas.status), outcome = new.outcome,
                     parked_reason = new.parked_reason, owner_token = new.owner_token,
                     updated_at = CASE WHEN new.status IS NULL THEN sagas.updated_at ELSE new.at END,
                     input = CASE new.status WHEN 'ended' THEN input - 'card' ELSE input END
      FROM unnest(:saga_ids, :statuses, :outcomes, :reasons, :times, :runners)
           AS new (saga_id, status, outcome, parked_reason, at, owner_token)
     WHERE sagas.saga_id = new.saga_id
    """
).bindparams(*texts("saga_ids", "statuses", "outcomes", "reasons"), *instants("times"), *bigints("runners"))

# Those of these lines in whose place another one stands.
OVERTAKEN = text(
    """
    SELECT DISTINCT saga_id
      FROM unnest(:saga_ids, :seqs, :times, :entries) AS new (saga_id, seq, at, entry)
      JOIN saga_log AS kept USING (saga_id, seq)
     WHERE kept.entry <> new.entry::jsonb OR kept.at <> new.at
    """
).bindparams(*texts("saga_ids", "entries"), *integers("seqs"), *instants("times"))

# Those of these sagas that had begun to go back.
GOING_BACK = text(
    "SELECT DISTINCT saga_id FROM saga_log WHERE saga_id = ANY(:saga_ids) AND entry->>'type' = 'UndoDecided'"
).bindparams(*texts("saga_ids"))

# By the partial index of those that are under way.
UNFINISHED = text(
    """
    SELECT saga_id, owner_token FROM sagas
     WHERE status IN ('running', 'compensating') AND saga_id > :after AND owner_token <> ALL(:others)
     ORDER BY saga_id LIMIT :limit
    """
).bindparams(*bigints("others"))
BY_ID = text(
    """
    SELECT saga_id, saga, version, status, input::text, traceparent, started_at, owner_token FROM sagas
     WHERE saga_id = ANY(:saga_ids) ORDER BY saga_id
    """
).bindparams(*texts("saga_ids"))
LINES = text(
    "SELECT saga_id, seq, at, entry::text FROM saga_log WHERE saga_id = ANY(:saga_ids) ORDER BY saga_id, seq"
).bindparams(*texts("saga_ids"))

_decode_entry = msgspec.json.Decoder(AnyEntry).decode
# What is raised of a saga that this process does not know: a newer one may have written it.
UNREADABLE = (LookupError, msgspec.MsgspecError)

log = get_logger(__name__)


async def start_rows(connection: Connection, instances: Sequence[Instance]) -> None:
    """Records new sagas inside the caller's transaction; run them when it has committed."""
    if instances:
        await connection.execute(
            START,
            {
                "saga_ids": [instance.saga_id for instance in instances],
                "sagas": [instance.saga for instance in instances],
                "versions": [instance.version for instance in instances],
                "inputs": [msgspec.json.encode(instance.input).decode() for instance in instances],
                "traceparents": [instance.traceparent for instance in instances],
                "started_at": [instance.started_at for instance in instances],
                "runners": [instance.runner for instance in instances],
            },
        )


async def add_lines(connection: Connection, tails: Sequence[Tail]) -> None:
    """Add the lines and update each saga's status, inside the caller's transaction.

    Raises:
        LogConflictError: The caller must roll back.
    """
    # Sorted, so that two coordinators that write at the same time cannot deadlock.
    columns = _line_columns(sorted(tails, key=lambda tail: tail.saga_id))
    if await connection.count(ADD_LINES, columns) < len(columns["seqs"]):
        # Rare: a retry after a commit in doubt, or a second coordinator.
        conflicts = (await connection.execute(OVERTAKEN, columns)).column()
        if conflicts:
            raise LogConflictError(conflicts)
    if (held := _held(tails)) and (fenced_off := (await connection.execute(FENCED_OFF, held)).column()):
        raise LogConflictError(fenced_off)
    await _set_status(connection, tails)


def _held(tails: Sequence[Tail]) -> dict[str, list[Any]]:
    """Who must still run each of these sagas; nothing where that does not matter."""
    held = [tail for tail in tails if tail.runner and not tail.takes_over]
    return {"saga_ids": [one.saga_id for one in held], "runners": [one.runner for one in held]} if held else {}


def _line_columns(tails: Sequence[Tail]) -> dict[str, list[Any]]:
    lines = [(tail.saga_id, line) for tail in tails for line in tail.lines]
    return {
        "saga_ids": [saga_id for saga_id, _ in lines],
        "seqs": [line.seq for _, line in lines],
        "times": [line.at for _, line in lines],
        "entries": [msgspec.json.encode(line.entry).decode() for _, line in lines],
    }


async def _set_status(connection: Connection, tails: Sequence[Tail]) -> None:
    changed = [
        (tail.saga_id, *(status or (None, "", "")), tail.lines[-1].at, tail.runner)
        for tail in tails
        if (status := status_after(tail.lines)) is not None or tail.takes_over
    ]
    if changed:
        saga_ids, statuses, outcomes, reasons, times, runners = map(list, zip(*changed, strict=True))
        if RESUMED in statuses:
            statuses = await _resolved(connection, saga_ids, statuses)
        await connection.execute(
            SET_STATUS,
            {
                "saga_ids": saga_ids,
                "statuses": statuses,
                "outcomes": outcomes,
                "reasons": reasons,
                "times": times,
                "runners": runners,
            },
        )


async def _resolved(connection: Connection, saga_ids: list[str], statuses: list[str | None]) -> list[str | None]:
    """What was resumed is where it had been before it was parked."""
    resumed = [saga_id for saga_id, status in zip(saga_ids, statuses, strict=True) if status == RESUMED]
    back = set((await connection.execute(GOING_BACK, {"saga_ids": resumed})).column())
    return [
        status if status != RESUMED else COMPENSATING if saga_id in back else RUNNING
        for saga_id, status in zip(saga_ids, statuses, strict=True)
    ]


class PostgresSagaLog:
    """`inputs` says which type each saga's input is read back as."""

    def __init__(self, database: Database, inputs: Mapping[str, type]) -> None:
        self._database = database
        self._inputs = inputs
        self._unreadable: set[tuple[str, int]] = set()

    async def write(self, tails: Sequence[Tail]) -> Collection[str]:
        rejected: set[str] = set()
        while left := [tail for tail in tails if tail.saga_id not in rejected]:
            try:
                async with self._database.transaction() as connection:
                    await add_lines(connection, left)
                break
            except LogConflictError as conflict:
                rejected.update(conflict.saga_ids)
        return rejected

    async def unfinished(self, after: str, limit: int, others: Collection[int] = ()) -> Mapping[str, int]:
        async with self._database.read() as connection:
            wanted = {"after": after, "limit": limit, "others": list(others)}
            return dict(map(tuple, await connection.execute(UNFINISHED, wanted)))

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, Remembered]:
        async with self._database.read() as connection:
            rows = await connection.execute(BY_ID, {"saga_ids": list(saga_ids)})
            return {one.instance.saga_id: one for one in await self._remembered(connection, rows)}

    async def _remembered(self, connection: Connection, rows: Sequence[Any]) -> list[Remembered]:
        lines: dict[str, list[Any]] = {row[0]: [] for row in rows}
        for saga_id, *line in await connection.execute(LINES, {"saga_ids": list(lines)}):
            lines[saga_id].append(line)
        return [one for row in rows if (one := self._read(row, lines[row.saga_id])) is not None]

    def _read(self, row: Any, lines: Sequence[Any]) -> Remembered | None:
        """None for what this process cannot read, which it says once of each definition."""
        try:
            read = [LogLine(seq, at, _decode_entry(entry)) for seq, at, entry in lines]
            return Remembered(self._instance(*row), row.status, read)
        except UNREADABLE:
            if (row.saga, row.version) not in self._unreadable:
                self._unreadable.add((row.saga, row.version))
                log.exception("a saga cannot be read here", extra={"saga_id": row.saga_id, "saga": row.saga})
            return None

    def _instance(
        self, saga_id: str, saga: str, version: int, _: str, body: str, traceparent: str, at: Any, runner: int
    ) -> Instance:
        given: Any = msgspec.json.decode(body, type=self._inputs[saga])
        return Instance(saga_id, saga, version, given, traceparent, at, runner=runner)
