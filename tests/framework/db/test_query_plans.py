"""Tests that statements that were first planned on empty tables still use indexes when the tables are large."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import asyncpg
import pytest
from sqlalchemy import text

from dockyard import Service
from dockyard.choreography.deferred_events import DELETE_EVENTS
from dockyard.db.batch_sql import text_arrays, text_with_hidden_arrays
from dockyard.db.database import Database
from dockyard.idempotency.postgres_barrier import STORE_RESULTS
from dockyard.jobs.queue import JobKind, JobQueue
from dockyard.jobs.table import Job
from dockyard.messaging.reconciliation import PURGE, SELECT_STREAM_STATES
from dockyard.participant.action_handler import SELECT_STEP_RESULTS
from dockyard.participant.holds import DELETE_HOLDS, LOCK_HOLDS
from dockyard.saga.log.entries import Ended
from dockyard.saga.log.interface import LogAppendRequest, LogRecord, Room, SagaInstance
from dockyard.saga.log.postgres import PostgresSagaLog, insert_sagas
from tests.framework.with_shop.inventory.harness import confirm, deduct, serve_inventory
from tests.framework.with_shop.order.harness import open_orders
from tests.framework.with_shop.payment.api_harness import serve_payment
from tests.framework.with_shop.payment.api_requests import build_command, execute_batch
from tests.framework.with_shop.psp.api_harness import serve_psp
from tests.support import kept_connections
from tests.support.participant_commands import CONFIRM, RESERVE
from tests.support.running_service import run_service
from tests.support.shop_system import migrations_of
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until, work_for

# By default, PostgreSQL may keep a statement's plan from its sixth execution on.
CALLS_BEFORE_GROWTH = 8
MAX_PLAN_AGE_SECONDS = 1.0
ROW_COUNT = 5_000
JOB_COUNT = 50_000
# The kind, the due time and the flag `parked` of jobs that a poll must not read.
JOB_BACKLOGS = {
    "later": "'test:work', now() + interval '1 day', false",
    "due": "'test:work', now(), false",
    "of another kind": "'test:other', now(), false",
    "parked": "'test:work', now(), true",
    "behind their keys": "'test:work', NULL, false",
}
INSERT_IDLE_JOBS = """
    INSERT INTO dockyard.jobs (kind, key, due_at)
    SELECT 'test:work', 'recurring ' || number, now() + interval '1 hour' FROM generate_series(1, $1::int) AS number
"""
COUNT_OTHER_SESSIONS = (
    "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()"
    " AND pid <> pg_backend_pid()"
)
SELECT_COLUMNS = """
    SELECT attname FROM pg_attribute WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped
       AND attidentity = '' AND attgenerated = ''
"""
SELECT_FOREIGN_KEYS = (
    "SELECT conname FROM pg_constraint WHERE conrelid = $1::text::regclass AND contype = 'f'"
)
SELECT_SCANNED_TABLES = """
    SELECT relname FROM pg_stat_user_tables AS tables
     WHERE seq_tup_read + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relid = tables.relid) >= $1
"""
COUNT_CACHED_PLAN_USES = text(
    "SELECT generic_plans FROM pg_prepared_statements WHERE starts_with(statement, 'SELECT count(*)')"
)
INSERT_NEW_EVENT = """
    INSERT INTO dockyard.outbox (stream, event_id, topic, type, source, subject, time, traceparent, data)
    VALUES ('orders', '', '', '', '', '', now(), '', '')
"""
# By table: some of its columns, and their values in the row with a given `number`.
NUMBERED_ROWS = {
    "outbox": (
        "stream, number, event_id, topic, type, source, subject, time, traceparent, data",
        "'orders', -number, '', '', '', '', '', now(), '', ''",
    ),
    "barrier": (
        "transaction_id, step, operation, fingerprint, inserted_by",
        "number, 'step', 'do', '', 'do'",
    ),
    "holds": (
        "transaction_id, step, action, coordinator, mode, fingerprint, result, expires_at",
        "number, 'step', '', '', 'reserve', '', '', now()",
    ),
    "deferred_events": (
        "transaction_id, step, operation, cause, data, traceparent",
        "number, 'step', 'do', '', '', ''",
    ),
}
ONE_STEP = {"transaction_ids": ["1"], "steps": ["step"], "operations": ["do"], "results": [b""]}
ONE_EVENT = {"streams": ["orders"], "lasts": [-1], "afters": [-2], "uptos": [-1]}


@pytest.fixture
def short_lived_plans(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dockyard.db.database.MAX_PLAN_AGE_SECONDS", MAX_PLAN_AGE_SECONDS)


async def test_handlers_have_the_plan_cache_mode_of_the_server(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("plans", seed_sql=("SELECT 1",))
    source = text("SELECT source FROM pg_settings WHERE name = 'plan_cache_mode'")

    service = Service("plans")
    async with run_service(service, url), service.transaction() as tx:
        assert await tx.session.scalar(source) == "default"


@pytest.mark.parametrize("hide_arrays", [False, True])
async def test_only_a_statement_with_hidden_arrays_keeps_its_plan(
    make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch, hide_arrays: bool
) -> None:
    monkeypatch.setattr("dockyard.db.database.MAX_PLAN_AGE_SECONDS", 3600)
    url = await make_database("plans", seed_sql=("SELECT 1",))
    sql = "SELECT count(*) FROM dockyard.barrier WHERE transaction_id = ANY(:ids)"
    statement = text(sql).bindparams(*text_arrays("ids"))
    if hide_arrays:
        statement = text_with_hidden_arrays(sql, *text_arrays("ids"))

    async with connect(url) as direct:
        await insert_numbered_rows(direct, ROW_COUNT)

    database = Database(url, 1, "test")
    async with database.read() as connection:
        for _ in range(CALLS_BEFORE_GROWTH):
            assert await connection.scalar(statement, {"ids": ["1"]}) == 1
        uses = await connection.scalar(COUNT_CACHED_PLAN_USES)
    await database.close()

    assert (uses > 0) == hide_arrays


@pytest.mark.parametrize("deleted_row_count", [0, 20])
async def test_the_functions_of_the_framework_scan_no_table(
    make_database: DatabaseFactory, deleted_row_count: int
) -> None:
    url = await make_database("functions", seed_sql=("SELECT 1",))
    next_batch = "SELECT FROM dockyard.next_outbox_batch(100, '{orders}', $1, $2)"

    async def call_functions(number: int) -> None:
        await connection.execute(INSERT_NEW_EVENT)
        assert len(await connection.fetch(next_batch, [number - 1], [number + 100])) == 1
        assert await connection.fetch(next_batch, [number], [number + 100]) == []
        assert not await connection.fetchval("SELECT dockyard.barrier_has_exemption('new')")

    async with connect(url) as connection:
        await analyse_empty_tables(connection, deleted_row_count)
        for number in range(1, CALLS_BEFORE_GROWTH):
            await call_functions(number)

        await insert_numbered_rows(connection, ROW_COUNT)
        await call_functions(CALLS_BEFORE_GROWTH)

    assert await find_scanned_tables(url) == []


async def test_a_new_plan_scans_no_table_whose_statistics_say_that_it_is_empty(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("plans", seed_sql=("SELECT 1",))
    async with connect(url) as connection:
        await analyse_empty_tables(connection, deleted_row_count=20)
        await insert_numbered_rows(connection, ROW_COUNT)

    database = Database(url, 1, "test")
    async with database.read() as pooled:
        for statement in (STORE_RESULTS, SELECT_STEP_RESULTS, LOCK_HOLDS, DELETE_EVENTS):
            await pooled.execute(statement, ONE_STEP)
        assert await pooled.count(DELETE_HOLDS, ONE_STEP) == 1

        assert len(await pooled.execute(SELECT_STREAM_STATES, ONE_EVENT)) == 1
        assert await pooled.count(PURGE, ONE_EVENT) == 1
    await database.close()

    assert await find_scanned_tables(url) == []


@pytest.mark.usefixtures("short_lived_plans")
async def test_a_charge_scans_no_table(make_database: DatabaseFactory) -> None:
    url = await make_database("payment", migrations_of("payment"))
    async with (
        serve_psp(await make_database("psp", migrations_of("psp"))) as psp,
        serve_payment(url, str(psp.base_url)) as payment,
    ):

        async def charge(order_id: str) -> None:
            assert await execute_batch(payment, build_command(order_id, mode=RESERVE)) == [
                "charged"
            ]
            assert await execute_batch(payment, build_command(order_id, CONFIRM)) == ["captured"]

        await call_while_tables_grow(
            url,
            charge,
            {"dockyard.barrier": "transaction_id", "payments": "payment_id transaction_id"},
        )
    assert await find_scanned_tables(url) == []


@pytest.mark.usefixtures("short_lived_plans")
async def test_a_deduction_scans_no_table(make_database: DatabaseFactory) -> None:
    async with serve_inventory(make_database) as inventory:
        url = inventory.running.url
        await inventory.create_products("k", bolt=100)

        async def hold_and_sell(order_id: str) -> None:
            assert await inventory.execute(deduct(order_id, RESERVE, bolt=1)) == ["ok"]
            assert await inventory.execute(confirm(order_id)) == ["ok"]

        keys = {
            "dockyard.barrier": "transaction_id",
            "deductions": "transaction_id",
            "products": "sku",
        }
        await call_while_tables_grow(url, hold_and_sell, keys)
    assert await find_scanned_tables(url) == []


@pytest.mark.usefixtures("short_lived_plans")
async def test_an_aggregate_scans_no_table(make_database: DatabaseFactory) -> None:
    url = await make_database("order", migrations_of("order"))
    async with open_orders(url) as orders:

        async def place_and_confirm(_: str) -> None:
            assert await orders.confirm(await orders.place()) == "confirmed"

        keys = {
            "dockyard.event_streams": "stream_id",
            "dockyard.events": "stream_id",
            "dockyard.tracked_choreographies": "transaction_id",
            "catalogue": "sku",
        }
        await call_while_tables_grow(url, place_and_confirm, keys)
    assert await find_scanned_tables(url) == []


async def test_the_saga_log_scans_no_table(make_database: DatabaseFactory) -> None:
    url, now = (
        await make_database("saga-log", seed_sql=("SELECT 1",)),
        datetime(2026, 3, 1, tzinfo=UTC),
    )
    database = Database(url, 1, "test", force_index_plans=True)
    log = PostgresSagaLog(database)

    async def start_and_end(saga_id: str) -> None:
        async with database.transaction() as connection:
            await insert_sagas(connection, [SagaInstance(saga_id, "trip", 1, {}, "", now)])
        assert await log.find_runnable({"trip": Room(10, 10)}, [], [])
        for _ in range(2):  # The repetition compares the entries.
            assert await log.write(
                [LogAppendRequest(saga_id, [LogRecord(1, now, Ended("completed"))])]
            ) == ["written"]
        assert saga_id in await log.load([saga_id])

    await call_while_tables_grow(
        url, start_and_end, {"dockyard.sagas": "saga_id", "dockyard.saga_log": "saga_id"}
    )
    await database.close()
    assert await find_scanned_tables(url) == []


@pytest.mark.parametrize("idle_job_count", [0, 1])
@pytest.mark.parametrize("backlog", JOB_BACKLOGS)
async def test_the_poll_of_an_idle_job_queue_scans_no_backlog(
    make_database: DatabaseFactory, backlog: str, idle_job_count: int
) -> None:
    url = await make_database("jobs", seed_sql=("SELECT 1",))
    attempts: list[Job] = []
    async with connect(url) as connection:
        await connection.execute("ALTER TABLE dockyard.jobs SET (autovacuum_enabled = false)")
        await connection.execute(INSERT_IDLE_JOBS, idle_job_count)
        await connection.execute("VACUUM ANALYZE dockyard.jobs")

    async def stop_after_one_attempt(job: Job) -> None:
        attempts.append(job)
        polling.cancel()

    async with run_service(Service("jobs"), url) as running:
        queue = running.context.get(JobQueue)
        queue.declare(JobKind("test:work", stop_after_one_attempt, "jobs"))
        for _ in range(CALLS_BEFORE_GROWTH):
            assert await queue.run_due() == 0

        await running.rows(
            "INSERT INTO dockyard.jobs (kind, due_at, parked, key)"  # noqa: S608
            f" SELECT {JOB_BACKLOGS[backlog]}, number FROM generate_series(1, {JOB_COUNT}) AS number"
        )
        await running.rows("INSERT INTO dockyard.jobs (kind, key) VALUES ('test:work', 'last')")
        async with asyncio.TaskGroup() as tasks:
            polling = tasks.create_task(queue.run_due())

    assert attempts
    assert await find_scanned_tables(url) == []


async def call_while_tables_grow(
    url: str, call: Callable[[str], Awaitable[None]], keys: Mapping[str, str]
) -> None:
    """Make calls on empty tables, add many rows, and make more calls when the first plans have expired.

    Only the application's tables are analysed in between, because the plans of its ORM statements do not expire.

    `keys` has the tables to fill, each with the columns that make a row unique.
    """
    async with connect(url) as connection:
        await connection.execute("VACUUM ANALYZE")
        for table in keys:
            await connection.execute(f"ALTER TABLE {table} SET (autovacuum_enabled = false)")
            # The copies need no parent rows, and checking them would count as reads.
            for (name,) in await connection.fetch(SELECT_FOREIGN_KEYS, table):
                await connection.execute(f"ALTER TABLE {table} DROP CONSTRAINT {name}")
        for number in range(CALLS_BEFORE_GROWTH):
            await call(f"before_{number}")

        # Until the commit, a poll that still has its old plan reads none of the copies.
        async with connection.transaction():
            for table, key_columns in keys.items():
                await copy_row(connection, table, key_columns.split())
            # The driver expires statements with timers of this event loop, which all fire before this one.
            await work_for(MAX_PLAN_AGE_SECONDS)

        for table in keys:
            if not table.startswith("dockyard."):
                await connection.execute(f"ANALYZE {table}")

    await call("alone")
    await asyncio.gather(*(call(f"together_{number}") for number in range(4)))


async def analyse_empty_tables(
    connection: asyncpg.Connection[asyncpg.Record], deleted_row_count: int
) -> None:
    """Analyse the tables of `NUMBERED_ROWS` for the last time.

    If deleted rows have left a page behind, the planner expects no rows however many pages the table later has.
    """
    await connection.execute("INSERT INTO dockyard.outbox_streams (stream) VALUES ('orders')")
    await insert_numbered_rows(connection, deleted_row_count)

    for table in NUMBERED_ROWS:
        await connection.execute(f"ALTER TABLE dockyard.{table} SET (autovacuum_enabled = false)")
        await connection.execute(f"DELETE FROM dockyard.{table}")  # noqa: S608
        await connection.execute(f"ANALYZE dockyard.{table}")


async def insert_numbered_rows(connection: asyncpg.Connection[asyncpg.Record], count: int) -> None:
    for table, (columns, values) in NUMBERED_ROWS.items():
        await connection.execute(
            f"INSERT INTO dockyard.{table} ({columns})"  # noqa: S608
            f" SELECT {values} FROM generate_series(1, {count}) AS number"
        )


async def copy_row(
    connection: asyncpg.Connection[asyncpg.Record], table: str, key_columns: list[str]
) -> None:
    """Insert `ROW_COUNT` copies of one of a table's rows, each with its own key."""
    columns = [name for (name,) in await connection.fetch(SELECT_COLUMNS, table)]
    values = [f"{name} || '_' || copy" if name in key_columns else name for name in columns]
    await connection.execute(
        f"INSERT INTO {table} ({', '.join(columns)}) SELECT {', '.join(values)}"  # noqa: S608
        f" FROM (SELECT * FROM {table} LIMIT 1) AS original, generate_series(1, {ROW_COUNT}) AS copy"
    )


async def find_scanned_tables(url: str) -> list[str]:
    """Return the tables of which as many rows were read as one full scan reads.

    Waits for the other sessions to end first, because they flush their statistics on exit.
    """
    await kept_connections.close(url)
    async with connect(url) as connection:

        async def has_no_other_sessions() -> bool:
            return not await connection.fetchval(COUNT_OTHER_SESSIONS)

        await until(has_no_other_sessions)
        return [name for (name,) in await connection.fetch(SELECT_SCANNED_TABLES, ROW_COUNT)]


@asynccontextmanager
async def connect(url: str) -> AsyncIterator[asyncpg.Connection[asyncpg.Record]]:
    connection = await asyncpg.connect(url)
    try:
        yield connection
    finally:
        await connection.close()
