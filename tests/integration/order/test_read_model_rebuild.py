"""Tests that the order read model stays readable during a rebuild, and that the result matches the events."""

import asyncio
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import asyncpg
import pytest

from dockyard.db.connection import Connection
from dockyard.errors import ConflictError
from dockyard.eventsourcing import projection_updater
from dockyard.eventsourcing.rebuild import (
    AFTER_BATCH,
    AFTER_START,
    AFTER_SWAP,
    BEFORE_SWAP,
    ProjectionRebuilder,
    RebuildProgress,
)
from dockyard.eventsourcing.store import RecordedEvent
from dockyard.runtime import failpoints
from dockyard.runtime.clock import SystemClock
from order.adapters import order_projection
from order.read_ports import OrderView, to_order_view
from tests.forked_service import EXIT_TIMEOUT_SECONDS, context
from tests.integration.order.api_harness import open_api
from tests.integration.order.harness import OrderHarness
from tests.waiting import WAIT_TIMEOUT_SECONDS

PAGE_SIZE = 1000
# Small, so that a few orders fill several batches.
BATCH_ROWS = 7


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(projection_updater, "BATCH_SIZE_MAX", BATCH_ROWS)


def make_rebuild(url: str) -> ProjectionRebuilder:
    return ProjectionRebuilder(url, order_projection.PROJECTION_NAME, order_projection.apply_events, SystemClock())


async def run_rebuild(orders: OrderHarness, key: str = "a run") -> RebuildProgress:
    """Run the rebuild of the order read model until it is done, and return the final progress."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            progress = await make_rebuild(orders.url).resume(key)
            if progress.is_done:
                return progress


async def place_orders(orders: OrderHarness, *names: str) -> None:
    """Place one test order per name, confirm every second one and cancel every third one."""
    for number, name in enumerate(names):
        await orders.place(f"ord_{name}")
        if number % 2:
            await orders.confirm(f"ord_{name}")
        if number % 3 == 0:
            await orders.cancel(f"ord_{name}")


async def catch_up(orders: OrderHarness) -> None:
    while await orders.projector.step():
        pass


async def projected_orders(orders: OrderHarness) -> list[OrderView]:
    page, _ = await orders.queries.list_orders("", PAGE_SIZE, "")
    return list(page.orders)


async def replayed_orders(orders: OrderHarness) -> list[OrderView]:
    ids = [
        row[0] for row in await orders.rows('SELECT stream_id FROM event_streams ORDER BY stream_id COLLATE "C" DESC')
    ]
    loaded = await orders.queries.load_many(ids)
    return [to_order_view(order) for order_id in ids if (order := loaded[order_id]) is not None]


async def leftover_schemas(orders: OrderHarness) -> list[str]:
    return [row[0] for row in await orders.rows("SELECT nspname FROM pg_namespace WHERE nspname = 'rebuilding'")]


async def test_rebuild_under_concurrent_writes_matches_the_events(orders: OrderHarness, replica: OrderHarness) -> None:
    """Check that a read model rebuild under concurrent writes matches the events and does not disturb readers.

    During the rebuild, the read position never decreases and no existing order disappears.
    """
    old = {f"ord_a{number:02}" for number in range(30)}
    await place_orders(orders, *(order_id.removeprefix("ord_") for order_id in sorted(old)))
    await catch_up(orders)
    positions: list[int] = []

    async def read() -> None:
        while True:
            page, position = await replica.queries.list_orders("", PAGE_SIZE, "")
            assert old <= {item.order_id for item in page.orders}
            assert (await orders.queries.get("ord_a01"))[0].status == "confirmed"
            positions.append(position)

    async def place_more(number: int) -> None:
        await place_orders(orders, *(f"b{number}{name}" for name in "xyz"))

    async with asyncio.TaskGroup() as group:
        workers = [group.create_task(worker()) for worker in (orders.projector.run, replica.projector.run, read)]
        writers = [group.create_task(place_more(number)) for number in range(30)]
        runs = 0
        while runs < 3 or not all(item.done() for item in writers):
            runs += 1
            await run_rebuild(orders, f"run {runs}")
        ((newest,),) = await orders.rows("SELECT max(sequence) FROM events")
        assert await orders.projector.wait_for(newest, WAIT_TIMEOUT_SECONDS)
        for item in workers:
            item.cancel()
    assert positions == sorted(positions)
    assert await projected_orders(orders) == await replayed_orders(orders)
    assert len(await projected_orders(orders)) == len(old) + 90


@asynccontextmanager
async def long_running_read(orders: OrderHarness) -> AsyncIterator[None]:
    """Simulate a slow reader: hold a transaction open on the order read model's table for the duration of the block."""
    connection = await asyncpg.connect(orders.url)
    await connection.execute("BEGIN; SELECT FROM order_view")
    yield
    await connection.close()


def _rebuild_until_killed(url: str, failpoint: str) -> None:
    projection_updater.BATCH_SIZE_MAX = BATCH_ROWS
    failpoints.arm(failpoint)

    async def run() -> None:
        while not (await make_rebuild(url).resume("a run")).is_done:
            pass

    asyncio.run(run())


@pytest.mark.parametrize(
    "failpoint", [AFTER_START, AFTER_BATCH, f"{AFTER_BATCH},{AFTER_BATCH}", BEFORE_SWAP, AFTER_SWAP]
)
async def test_killed_rebuild_keeps_the_old_read_model_and_resumes(orders: OrderHarness, failpoint: str) -> None:
    await place_orders(orders, *(f"a{number}" for number in range(10)))
    await catch_up(orders)
    # Mark the old table, to distinguish it from the rebuilt one.
    await orders.rows("UPDATE order_view SET reason = 'old' WHERE order_id = 'ord_a1'")
    process = context.Process(target=_rebuild_until_killed, args=(orders.url, failpoint), daemon=True)
    process.start()
    await asyncio.to_thread(process.join, EXIT_TIMEOUT_SECONDS)
    assert process.exitcode == -signal.SIGKILL
    is_old = failpoint != AFTER_SWAP
    assert (await orders.queries.get("ord_a1"))[0].reason == ("old" if is_old else "")
    assert bool(await leftover_schemas(orders)) is is_old
    if failpoint == f"{AFTER_BATCH},{AFTER_BATCH}":
        assert (await orders.rows("SELECT sequence FROM rebuilding.projections"))[0][0] == 2 * BATCH_ROWS
    assert (await run_rebuild(orders)).is_done
    assert await projected_orders(orders) == await replayed_orders(orders)
    assert await leftover_schemas(orders) == []


async def test_rebuild_repairs_a_corrupt_read_model(orders: OrderHarness) -> None:
    await place_orders(orders, *(f"a{number}" for number in range(9)))
    await catch_up(orders)
    await orders.rows("DELETE FROM order_view WHERE order_id < 'ord_a4'")
    await orders.rows("UPDATE order_view SET status = 'shipped', version = 99, customer_id = 'eve'")
    await orders.rows("INSERT INTO order_view SELECT 'ord_ghost', 'eve', 'pending', '', 'tcc', '[]', 1, 'EUR',"
                      " ship_to, placed_at, updated_at, 1 FROM order_view LIMIT 1")  # fmt: skip
    await orders.rows(
        "INSERT INTO quarantined_streams (projection, stream_id, reason, retry_at)"
        " VALUES ('order_view', 'ord_a5', 'a bug', now())"
    )
    assert await projected_orders(orders) != await replayed_orders(orders)
    await run_rebuild(orders)
    assert await projected_orders(orders) == await replayed_orders(orders)
    assert await orders.rows("SELECT FROM quarantined_streams") == []
    await place_orders(orders, "b")
    await catch_up(orders)
    assert await projected_orders(orders) == await replayed_orders(orders)


async def test_rebuild_works_on_an_empty_event_store(orders: OrderHarness) -> None:
    assert await run_rebuild(orders) == RebuildProgress(is_done=True, position=0, newest=0, quarantined_streams=0)
    await place_orders(orders, "a")
    await catch_up(orders)
    assert await projected_orders(orders) == await replayed_orders(orders)


async def test_pagination_continues_across_a_rebuild(orders: OrderHarness) -> None:
    await place_orders(orders, *(f"a{number}" for number in range(6)))
    await catch_up(orders)
    async with open_api(orders) as api:
        first = (await api.rest.client.get("/v1/orders", params={"page_size": 4})).json()
        await run_rebuild(orders)
        token = {"page_size": 4, "page_token": first["next_page_token"]}
        position = (await api.rest.get("ord_a5")).position
        second = await api.rest.client.get("/v1/orders", params=token, headers={"Dockyard-After": position})
    order_ids = [item["order_id"] for item in (*first["orders"], *second.json()["orders"])]
    assert order_ids == [f"ord_a{number}" for number in reversed(range(6))]


async def test_second_rebuild_conflicts_until_the_first_is_abandoned(orders: OrderHarness) -> None:
    await place_orders(orders, "a", "b", "c")
    async with long_running_read(orders):
        assert not (await make_rebuild(orders.url).resume("first")).is_done
        with pytest.raises(ConflictError) as raised:
            await make_rebuild(orders.url).resume("second")
        assert raised.value.code == "rebuild-running"
        assert not (await make_rebuild(orders.url).resume("first")).is_done
        await orders.rows("UPDATE rebuilding.runs SET last_progress_at = last_progress_at - interval '1 minute'")
        assert not (await make_rebuild(orders.url).resume("second")).is_done
        with pytest.raises(ConflictError):
            await make_rebuild(orders.url).resume("first")
    assert (await run_rebuild(orders, "second")).is_done


async def test_concurrent_requests_with_one_key_share_the_rebuild(orders: OrderHarness) -> None:
    await place_orders(orders, *(f"a{number}" for number in range(20)))
    await catch_up(orders)
    for run in range(3):
        await asyncio.gather(*(run_rebuild(orders, f"run {run}") for _ in range(4)))
        assert await projected_orders(orders) == await replayed_orders(orders)
    assert await leftover_schemas(orders) == []


async def test_retry_of_a_finished_rebuild_does_nothing(orders: OrderHarness) -> None:
    await place_orders(orders, "a")
    await run_rebuild(orders)
    (table,) = await orders.rows("SELECT 'order_view'::regclass::oid")
    assert (await make_rebuild(orders.url).resume("a run")).is_done
    assert await orders.rows("SELECT 'order_view'::regclass::oid") == [table]
    await run_rebuild(orders, "another run")
    assert await orders.rows("SELECT 'order_view'::regclass::oid") != [table]


async def test_long_read_delays_the_swap_but_no_other_reader(orders: OrderHarness) -> None:
    await place_orders(orders, "a", "b")
    await catch_up(orders)

    async def attempt_swaps() -> None:
        for _ in range(3):
            assert not (await make_rebuild(orders.url).resume("a run")).is_done

    async with long_running_read(orders), asyncio.TaskGroup() as group:
        attempts = group.create_task(attempt_swaps())
        while not attempts.done():
            assert len(await projected_orders(orders)) == 2
    await run_rebuild(orders)


async def test_rebuild_never_moves_the_position_backwards(orders: OrderHarness) -> None:
    """Check that a rebuilt read model does not replace the old one until it has applied at least as many events.

    A client may already have seen the old one's position.
    """
    await place_orders(orders, "a")
    await orders.rows("INSERT INTO projections VALUES ('order_view', 99)")
    assert not (await make_rebuild(orders.url).resume("a run")).is_done
    assert await orders.rows("SELECT sequence FROM projections") == [(99,)]


async def test_rebuild_backfills_a_new_column(orders: OrderHarness) -> None:
    """Check that an unfinished read model rebuild restarts and fills the new column after a migration adds one."""
    await place_orders(orders, "a", "b", "c")
    await catch_up(orders)
    async with long_running_read(orders):
        await make_rebuild(orders.url).resume("a run")
    await orders.rows("ALTER TABLE order_view ADD COLUMN pieces int NOT NULL DEFAULT 0")

    async def apply(connection: Connection, events: Sequence[RecordedEvent]) -> None:
        await order_projection.apply_events(connection, events)
        await connection.run("UPDATE order_view SET pieces = (lines->0->>'quantity')::int")

    new = ProjectionRebuilder(orders.url, order_projection.PROJECTION_NAME, apply, SystemClock())
    while not (await new.resume("a run")).is_done:
        pass
    assert [row[0] for row in await orders.rows("SELECT pieces FROM order_view")] == [2, 2, 2]
    assert await projected_orders(orders) == await replayed_orders(orders)


async def test_rebuilt_table_keeps_columns_indexes_and_grants(orders: OrderHarness) -> None:
    table_query = """
        SELECT array_agg(indexdef ORDER BY indexname)::text, reloptions::text, pg_class.relacl::text
          FROM pg_class JOIN pg_indexes ON tablename = relname AND schemaname = relnamespace::regnamespace::text
         WHERE pg_class.oid = 'order_view'::regclass GROUP BY pg_class.oid
    """
    columns = """
        SELECT column_name, data_type, collation_name, is_nullable, column_default FROM information_schema.columns
         WHERE table_name = 'order_view' ORDER BY ordinal_position
    """
    await place_orders(orders, "a")
    await orders.rows("GRANT SELECT ON order_view TO PUBLIC")
    before = await orders.rows(table_query), await orders.rows(columns)
    await run_rebuild(orders)
    assert (await orders.rows(table_query), await orders.rows(columns)) == before
    assert "order_view_by_customer" in before[0][0][0]


async def test_rebuild_reports_objects_that_depend_on_the_table(orders: OrderHarness) -> None:
    await place_orders(orders, "a")
    await orders.rows("CREATE VIEW report AS SELECT status, count(*) FROM order_view GROUP BY status")
    with pytest.raises(ConflictError, match=r"report depends on table public\.order_view"):
        await run_rebuild(orders)
