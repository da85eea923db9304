"""The order view is built anew while it serves: readers notice nothing, and read what the events add up to."""

import asyncio
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import asyncpg
import pytest

from libs.eventsourcing import feeding
from libs.eventsourcing.rebuild import AFTER_SWAP, BEFORE_SWAP, BEGUN, FED, Rebuild, Rebuilt
from libs.eventsourcing.store import Recorded
from libs.kernel.errors import Conflict
from libs.runtime import failpoints
from libs.runtime.clock import SystemClock
from libs.runtime.connection import Connection
from services.order.adapters import view
from services.order.read_model import OrderView, view_of
from tests.forked import DEATH_SECONDS, context
from tests.integration.order.entrances import open_entrances
from tests.integration.order.running_orders import RunningOrders
from tests.waiting import HANGS_SECONDS

EVERYTHING = 1000
# A few orders are many batches.
BATCH_ROWS = 7


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feeding, "BATCH_ROWS_MAX", BATCH_ROWS)


def rebuild_of(url: str) -> Rebuild:
    return Rebuild(url, view.VIEW_NAME, view.apply, SystemClock())


async def rebuilt(orders: RunningOrders, key: str = "a run") -> Rebuilt:
    """The last answer, after as many as it takes."""
    async with asyncio.timeout(HANGS_SECONDS):
        while True:
            found = await rebuild_of(orders.url).go_on(key)
            if found.is_done:
                return found


async def taken(orders: RunningOrders, *names: str) -> None:
    """Orders of which every second one is confirmed, and every third one is not wanted any more."""
    for number, name in enumerate(names):
        await orders.place(f"ord_{name}")
        if number % 2:
            await orders.confirm(f"ord_{name}")
        if number % 3 == 0:
            await orders.cancel(f"ord_{name}")


async def caught_up(orders: RunningOrders) -> None:
    while await orders.projector.step():
        pass


async def shown(orders: RunningOrders) -> list[OrderView]:
    page, _ = await orders.queries.page("", EVERYTHING, "")
    return list(page.orders)


async def folded(orders: RunningOrders) -> list[OrderView]:
    ids = [
        row[0] for row in await orders.rows('SELECT stream_id FROM event_streams ORDER BY stream_id COLLATE "C" DESC')
    ]
    found = await orders.queries.folds(ids)
    return [view_of(order) for order_id in ids if (order := found[order_id]) is not None]


async def leftovers(orders: RunningOrders) -> list[str]:
    return [row[0] for row in await orders.rows("SELECT nspname FROM pg_namespace WHERE nspname = 'rebuilding'")]


async def test_rebuilt_among_orders_and_cancellations_it_shows_what_their_events_add_up_to(
    orders: RunningOrders, replica: RunningOrders
) -> None:
    """Nobody who reads meanwhile is told an older position than before, or misses an order that was there."""
    old = {f"ord_a{number:02}" for number in range(30)}
    await taken(orders, *(order_id.removeprefix("ord_") for order_id in sorted(old)))
    await caught_up(orders)
    positions: list[int] = []

    async def read() -> None:
        while True:
            page, position = await replica.queries.page("", EVERYTHING, "")
            assert old <= {one.order_id for one in page.orders}
            assert (await orders.queries.get("ord_a01"))[0].status == "confirmed"
            positions.append(position)

    async def order_on(number: int) -> None:
        await taken(orders, *(f"b{number}{name}" for name in "xyz"))

    async with asyncio.TaskGroup() as group:
        at_work = [group.create_task(work()) for work in (orders.projector.run, replica.projector.run, read)]
        ordering = [group.create_task(order_on(number)) for number in range(30)]
        runs = 0
        while runs < 3 or not all(one.done() for one in ordering):
            runs += 1
            await rebuilt(orders, f"run {runs}")
        ((newest,),) = await orders.rows("SELECT max(sequence) FROM events")
        assert await orders.projector.wait_for(newest, HANGS_SECONDS)
        for one in at_work:
            one.cancel()
    assert positions == sorted(positions)
    assert await shown(orders) == await folded(orders)
    assert len(await shown(orders)) == len(old) + 90


@asynccontextmanager
async def read_for_long(orders: RunningOrders) -> AsyncIterator[None]:
    """Somebody reads the serving view in one transaction, for as long as the block lasts."""
    connection = await asyncpg.connect(orders.url)
    await connection.execute("BEGIN; SELECT FROM order_view")
    yield
    await connection.close()


def _rebuild_until_killed(url: str, place: str) -> None:
    feeding.BATCH_ROWS_MAX = BATCH_ROWS
    failpoints.arm(place)

    async def run() -> None:
        while not (await rebuild_of(url).go_on("a run")).is_done:
            pass

    asyncio.run(run())


@pytest.mark.parametrize("place", [BEGUN, FED, f"{FED},{FED}", BEFORE_SWAP, AFTER_SWAP])
async def test_killed_anywhere_the_old_view_serves_and_the_next_run_goes_on(orders: RunningOrders, place: str) -> None:
    await taken(orders, *(f"a{number}" for number in range(10)))
    await caught_up(orders)
    # By this it can be told from the new one.
    await orders.rows("UPDATE order_view SET reason = 'old' WHERE order_id = 'ord_a1'")
    process = context.Process(target=_rebuild_until_killed, args=(orders.url, place), daemon=True)
    process.start()
    await asyncio.to_thread(process.join, DEATH_SECONDS)
    assert process.exitcode == -signal.SIGKILL
    is_old = place != AFTER_SWAP
    assert (await orders.queries.get("ord_a1"))[0].reason == ("old" if is_old else "")
    assert bool(await leftovers(orders)) is is_old
    if place == f"{FED},{FED}":
        assert (await orders.rows("SELECT sequence FROM rebuilding.projections"))[0][0] == 2 * BATCH_ROWS
    assert (await rebuilt(orders)).is_done
    assert await shown(orders) == await folded(orders)
    assert await leftovers(orders) == []


async def test_a_damaged_view_is_healed(orders: RunningOrders) -> None:
    await taken(orders, *(f"a{number}" for number in range(9)))
    await caught_up(orders)
    await orders.rows("DELETE FROM order_view WHERE order_id < 'ord_a4'")
    await orders.rows("UPDATE order_view SET status = 'shipped', version = 99, customer_id = 'eve'")
    await orders.rows("INSERT INTO order_view SELECT 'ord_ghost', 'eve', 'pending', '', 'tcc', '[]', 1, 'EUR',"
                      " ship_to, placed_at, updated_at, 1 FROM order_view LIMIT 1")  # fmt: skip
    await orders.rows(
        "INSERT INTO quarantined_streams (projection, stream_id, reason, retry_at) VALUES ('order_view', 'ord_a5', 'a bug', now())"
    )
    assert await shown(orders) != await folded(orders)
    await rebuilt(orders)
    assert await shown(orders) == await folded(orders)
    assert await orders.rows("SELECT FROM quarantined_streams") == []
    await taken(orders, "b")
    await caught_up(orders)
    assert await shown(orders) == await folded(orders)


async def test_without_any_event_the_new_view_is_empty_and_the_first_order_comes_into_it(orders: RunningOrders) -> None:
    assert await rebuilt(orders) == Rebuilt(is_done=True, position=0, newest=0, quarantined_streams=0)
    await taken(orders, "a")
    await caught_up(orders)
    assert await shown(orders) == await folded(orders)


async def test_a_list_that_is_half_read_goes_on_in_the_new_view(orders: RunningOrders) -> None:
    await taken(orders, *(f"a{number}" for number in range(6)))
    await caught_up(orders)
    async with open_entrances(orders) as entrances:
        first = (await entrances.rest.client.get("/v1/orders", params={"page_size": 4})).json()
        await rebuilt(orders)
        token = {"page_size": 4, "page_token": first["next_page_token"]}
        position = (await entrances.rest.read("ord_a5")).position
        second = await entrances.rest.client.get("/v1/orders", params=token, headers={"Dockyard-After": position})
    seen = [one["order_id"] for one in (*first["orders"], *second.json()["orders"])]
    assert seen == [f"ord_a{number}" for number in reversed(range(6))]


async def test_of_two_at_once_the_second_is_told_until_the_first_is_silent_for_long(orders: RunningOrders) -> None:
    await taken(orders, "a", "b", "c")
    async with read_for_long(orders):
        assert not (await rebuild_of(orders.url).go_on("first")).is_done
        with pytest.raises(Conflict) as refused:
            await rebuild_of(orders.url).go_on("second")
        assert refused.value.code == "rebuild-running"
        assert not (await rebuild_of(orders.url).go_on("first")).is_done
        await orders.rows("UPDATE rebuilding.runs SET last_progress_at = last_progress_at - interval '1 minute'")
        assert not (await rebuild_of(orders.url).go_on("second")).is_done
        with pytest.raises(Conflict):
            await rebuild_of(orders.url).go_on("first")
    assert (await rebuilt(orders, "second")).is_done


async def test_who_asks_again_before_the_answer_helps_with_the_same_work(orders: RunningOrders) -> None:
    await taken(orders, *(f"a{number}" for number in range(20)))
    await caught_up(orders)
    for run in range(3):
        await asyncio.gather(*(rebuilt(orders, f"run {run}") for _ in range(4)))
        assert await shown(orders) == await folded(orders)
    assert await leftovers(orders) == []


async def test_who_did_not_hear_the_last_answer_asks_again_and_nothing_is_done_twice(orders: RunningOrders) -> None:
    await taken(orders, "a")
    await rebuilt(orders)
    (table,) = await orders.rows("SELECT 'order_view'::regclass::oid")
    assert (await rebuild_of(orders.url).go_on("a run")).is_done
    assert await orders.rows("SELECT 'order_view'::regclass::oid") == [table]
    await rebuilt(orders, "another run")
    assert await orders.rows("SELECT 'order_view'::regclass::oid") != [table]


async def test_who_reads_the_old_view_for_long_holds_up_the_new_one_and_no_reader(orders: RunningOrders) -> None:
    await taken(orders, "a", "b")
    await caught_up(orders)

    async def tried() -> None:
        for _ in range(3):
            assert not (await rebuild_of(orders.url).go_on("a run")).is_done

    async with read_for_long(orders), asyncio.TaskGroup() as group:
        trying = group.create_task(tried())
        while not trying.done():
            assert len(await shown(orders)) == 2
    await rebuilt(orders)


async def test_a_rebuilt_view_never_takes_readers_back(orders: RunningOrders) -> None:
    """Somebody was told a position that it has not reached."""
    await taken(orders, "a")
    await orders.rows("INSERT INTO projections VALUES ('order_view', 99)")
    assert not (await rebuild_of(orders.url).go_on("a run")).is_done
    assert await orders.rows("SELECT sequence FROM projections") == [(99,)]


async def test_a_new_version_gives_the_view_a_new_shape_and_old_orders_too(orders: RunningOrders) -> None:
    """Its migration adds a column, and whatever was half built in the old shape begins anew."""
    await taken(orders, "a", "b", "c")
    await caught_up(orders)
    async with read_for_long(orders):
        await rebuild_of(orders.url).go_on("a run")
    await orders.rows("ALTER TABLE order_view ADD COLUMN pieces int NOT NULL DEFAULT 0")

    async def apply(connection: Connection, events: Sequence[Recorded]) -> None:
        await view.apply(connection, events)
        await connection.run("UPDATE order_view SET pieces = (lines->0->>'quantity')::int")

    new = Rebuild(orders.url, view.VIEW_NAME, apply, SystemClock())
    while not (await new.go_on("a run")).is_done:
        pass
    assert [row[0] for row in await orders.rows("SELECT pieces FROM order_view")] == [2, 2, 2]
    assert await shown(orders) == await folded(orders)


async def test_the_new_table_is_made_as_the_old_one_was_and_read_by_the_same(orders: RunningOrders) -> None:
    about = """
        SELECT array_agg(indexdef ORDER BY indexname)::text, reloptions::text, pg_class.relacl::text
          FROM pg_class JOIN pg_indexes ON tablename = relname AND schemaname = relnamespace::regnamespace::text
         WHERE pg_class.oid = 'order_view'::regclass GROUP BY pg_class.oid
    """
    columns = """
        SELECT column_name, data_type, collation_name, is_nullable, column_default FROM information_schema.columns
         WHERE table_name = 'order_view' ORDER BY ordinal_position
    """
    await taken(orders, "a")
    await orders.rows("GRANT SELECT ON order_view TO PUBLIC")
    before = await orders.rows(about), await orders.rows(columns)
    await rebuilt(orders)
    assert (await orders.rows(about), await orders.rows(columns)) == before
    assert "order_view_by_customer" in before[0][0][0]


async def test_what_else_depends_on_the_table_is_named(orders: RunningOrders) -> None:
    await taken(orders, "a")
    await orders.rows("CREATE VIEW report AS SELECT status, count(*) FROM order_view GROUP BY status")
    with pytest.raises(Conflict, match=r"report depends on table public\.order_view"):
        await rebuilt(orders)
