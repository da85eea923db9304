"""A property test: generated ORM handlers give the same results and rows with group commit as one at a time."""

import asyncio
import os
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, cast

from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from sqlalchemy import func, select, text, update
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import RejectedError, Service, Transaction
from tests.support.running_service import describe, run_service, together
from tests.support.temp_databases import DatabaseFactory

RESET = """
    WITH deleted AS (DELETE FROM counters WHERE id > 1)
    INSERT INTO counters VALUES (0, 0), (1, 10) ON CONFLICT (id) DO UPDATE SET n = excluded.n
"""


class Base(DeclarativeBase):
    pass


class Counter(Base):
    __tablename__ = "counters"

    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)
    n: Mapped[int]


@dataclass(frozen=True)
class Program:
    """The operations of one handler, each with the id of a counter."""

    steps: list[tuple[str, int]]


@dataclass(frozen=True)
class Seen:
    values: list[int | None]


async def on_table(tx: Transaction, operation: str, key: int) -> int | None:
    match operation:
        case "raw update":
            await tx.session.execute(
                text("UPDATE counters SET n = n + 100 WHERE id = :id"), {"id": key}
            )
        case "raw delete":
            await tx.connection.execute(text("DELETE FROM counters WHERE id = :id"), {"id": key})
        case "bulk update":
            await tx.session.execute(
                update(Counter).where(Counter.id >= key).values(n=Counter.n + 1000)
            )
        case "upsert":
            upsert = (
                insert(Counter)
                .values(id=key, n=5)
                .on_conflict_do_update(index_elements=["id"], set_={"n": 7})
            )
            return (await tx.session.scalars(upsert.returning(Counter))).one().n
        case "text for objects":
            statement = select(Counter).from_statement(
                text("UPDATE counters SET n = n + 20 RETURNING *")
            )
            return sum(int(row.n) for row in await tx.session.scalars(statement))
        case "query":
            return sum(row.n for row in await tx.session.scalars(select(Counter)))
        case "raw read":
            connection = await tx.session.connection()
            return (await connection.execute(text("SELECT sum(n) FROM counters"))).scalar()
        case "sum":
            return await tx.session.scalar(select(func.sum(Counter.n)))
        case "flush":
            await tx.session.flush()
        case "reject":
            raise RejectedError("rejected")
        case "raise":
            raise ValueError("a bug")
    return None


async def on_row(tx: Transaction, operation: str, key: int) -> int | None:
    if operation == "read from info":
        kept = tx.session.info[key] = tx.session.info.get(key) or await tx.session.get(Counter, key)
        return int(kept.n) if kept else None
    row = await tx.session.get(Counter, key, with_for_update=operation == "lock" or None)
    if row is None:
        if operation == "take":
            raise RejectedError("already taken", code="taken")
        if operation == "add":
            tx.session.add(Counter(id=key, n=1))
        return None
    before = row.n
    match operation:
        case "take" | "delete":
            await tx.session.delete(row)
        case "increment":
            row.n += 1
        case "refresh":
            await tx.session.refresh(row)
        case "reject if odd" if row.n % 2:
            raise RejectedError("odd", code="odd")
    return before


WRITES = ["raw update", "raw delete", "bulk update", "upsert", "text for objects"]
TABLE_OPERATIONS = [*WRITES, "query", "raw read", "sum", "flush", "reject", "raise"]
ROW_OPERATIONS = ["get", "lock", "add", "take", "delete", "increment", "refresh", "reject if odd"]
EXPRESSIONS = {"expression": Counter.n + 1, "subquery": text("(SELECT sum(n) FROM counters)")}
KEYS = st.integers(0, 2)
# Rejections and raw SQL end a group's sharing, so most operations are the others.
STEPS = st.tuples(st.sampled_from(ROW_OPERATIONS * 3 + TABLE_OPERATIONS), KEYS)
LAST_STEPS = st.lists(st.tuples(st.sampled_from(list(EXPRESSIONS)), KEYS), max_size=1)
PROGRAMS = st.builds(
    lambda steps, last: Program(steps + last), st.lists(STEPS, max_size=3), LAST_STEPS
)


async def interpret(tx: Transaction, program: Program) -> Seen:
    values: list[int | None] = []
    for operation, key in program.steps:
        if operation in EXPRESSIONS:
            # SQLAlchemy does not order a subquery among the handler's unflushed changes, and an expression replaces
            # such a change. Whether an earlier `get` has flushed it depends on which objects were still loaded.
            if values:
                await tx.session.flush()
            if row := await tx.session.get(Counter, key):
                row.n = cast(Any, EXPRESSIONS[operation])
        else:
            values.append(
                await (on_table if operation in TABLE_OPERATIONS else on_row)(tx, operation, key)
            )
    return Seen(values)


async def lock_counters(tx: Transaction, programs: Sequence[Program]) -> Sequence[Counter]:
    """Lock the counters that the programs begin with, so that a group has loaded more than one invocation would."""
    keys = [key for program in programs for _, key in program.steps[:1]]
    return (
        await tx.session.scalars(select(Counter).where(Counter.id.in_(keys)).with_for_update())
    ).all()


async def test_group_commit_changes_no_result_and_no_row(make_database: DatabaseFactory) -> None:
    service = Service("counters")
    alone = service.command(name="alone")(interpret)
    grouped = service.command(name="grouped", group_commit=True)(interpret)
    alone.prefetch(lock_counters)
    grouped.prefetch(lock_counters)
    url = await make_database(
        "counters", seed_sql=["CREATE TABLE counters (id int PRIMARY KEY, n int NOT NULL)"]
    )
    loop = asyncio.get_running_loop()

    async def run(programs: list[Program], *, is_grouped: bool) -> tuple[list[Any], list[Any]]:
        async with service.transaction() as tx:
            await tx.session.execute(text(RESET))
        if is_grouped:
            outcomes = await together(*(grouped(program, key=None) for program in programs))
        else:
            outcomes = [(await together(alone(program, key=None)))[0] for program in programs]
        async with service.session() as session:
            final_rows = list(await session.execute(text("SELECT * FROM counters ORDER BY id")))
        return [
            describe(item) if isinstance(item, Exception) else item for item in outcomes
        ], final_rows

    @settings(
        max_examples=int(os.environ.get("DOCKYARD_FUZZ_PROGRAMS", "60")),
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
    @given(st.lists(PROGRAMS, min_size=2, max_size=5))
    @example([Program([("take", 0)])] * 5)
    @example([Program([("expression", 0)])] * 5)
    @example([Program([("increment", 0)]), Program([("refresh", 0)]), Program([("get", 0)])])
    @example([Program([]), Program([("increment", 0), ("refresh", 0)])])
    @example([Program([("increment", 0)]), Program([("raw read", 0)])])
    @example([Program([("raw update", 0)]), Program([("increment", 0)])])
    @example([Program([("increment", 0)]), Program([("increment", 0), ("reject", 0)])])
    @example([Program([("expression", 0)]), Program([("raw update", 0), ("get", 0)])])
    @example([Program([("get", 0)]), Program([("get", 1), ("raw update", 0), ("increment", 0)])])
    @example([Program([("get", 0)]), Program([("get", 1), ("raw delete", 0), ("take", 0)])])
    @example([Program([("get", 0)]), Program([("get", 1), ("raw update", 0), ("query", 0)])])
    @example([Program([("get", 0)]), Program([("get", 1), ("upsert", 0)])])
    @example([Program([("get", 0)]), Program([("text for objects", 1)])])
    @example(
        [
            Program([("read from info", 0)]),
            Program([("get", 1), ("raw update", 0), ("read from info", 0)]),
        ]
    )
    @example([Program([("increment", 0)]), Program([("expression", 0)])])
    @example([Program([("increment", 1)]), Program([("subquery", 0)])])
    @example([Program([("subquery", 1)]), Program([("increment", 0)])])
    @example([Program([("take", 0), ("get", 1), ("get", 0)]), Program([("get", 1)])])
    def check(programs: list[Program]) -> None:
        one_at_a_time, in_a_group = (
            asyncio.run_coroutine_threadsafe(run(programs, is_grouped=is_grouped), loop).result()
            for is_grouped in (False, True)
        )
        assert in_a_group == one_at_a_time

    async with run_service(service, url) as running:
        # The invocations of a failed group may run in any order. The comparison needs their original one.
        executor = running.context.get(grouped._create_executor)
        executor._limits._first_attempts = asyncio.Semaphore(1)
        await asyncio.to_thread(check)
