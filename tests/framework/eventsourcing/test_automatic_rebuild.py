"""Tests that a projection gets all events of an aggregate that a release adds to it, without an operator (G10)."""

import asyncio

import pytest
import pytest_asyncio
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import UnavailableError
from dockyard.erasure import eraser
from dockyard.eventsourcing import automatic_rebuild, projector
from dockyard.telemetry import metrics, names
from tests.framework.eventsourcing.faulty_projection import SCHEMA, Fault, Order, Shop
from tests.framework.eventsourcing.rebuilds import SELECT_SCHEMAS, rebuild
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

SELECT_ORDERS = "SELECT id, payments FROM order_rows ORDER BY id"
SELECT_CHECKPOINT = (
    "SELECT aggregates, rebuild_for FROM dockyard.projections WHERE name = 'order_list'"
)
SELECT_REQUEST_TIME = "SELECT rebuild_at FROM dockyard.projections WHERE rebuild_at IS NOT NULL"
BOTH = ["Order", "Payment"]


@pytest_asyncio.fixture
async def url(make_database: DatabaseFactory, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setattr(eraser, "RECENT_SECONDS", 0)
    monkeypatch.setattr(projector, "IDLE_POLL_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(automatic_rebuild, "REVIEW_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(automatic_rebuild, "REQUEST_DELAY_SECONDS", 0)
    return await make_database("joined", seed_sql=SCHEMA.split(";"))


async def sell_with_old_release(url: str, order_id: str, **options: bool) -> None:
    async with (old := Shop({}, of=Order, **options)).run(url):
        await old.sell(order_id)
        await old.catch_up()


async def until_rows(url: str, query: str, expected: list[object]) -> None:
    async def has_rows() -> bool:
        return await rows(url, query) == expected

    await until(has_rows)


async def until_alert(expected: bool) -> None:
    async def is_reached() -> bool:
        labels = {"component": "outdated projection order_list"}
        return metrics.REGISTRY.get_sample_value(names.METRIC_PARKED_ITEMS, labels) == expected

    await until(is_reached)


def get_outdated_seconds() -> float | None:
    labels = {"component": "outdated projection order_list"}
    return metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, labels)


async def fail(_: AsyncSession) -> None:
    raise ValueError("a bug")


async def wait_for_dependency(_: AsyncSession) -> None:
    raise UnavailableError("a dependency is down")


async def test_the_rebuild_waits_until_the_old_replica_has_gone(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(automatic_rebuild, "REQUEST_DELAY_SECONDS", 3600)
    await sell_with_old_release(url, "first")
    request_times = set()

    async def is_withdrawn_repeatedly() -> bool:
        request_times.update(await rows(url, SELECT_REQUEST_TIME))
        return len(request_times) >= 3

    async with (new := Shop({})).run(url):
        async with Shop({}, of=Order).run(url):
            await new.sell("second")
            await until(is_withdrawn_repeatedly)
            assert ("first", 0) in await rows(url, SELECT_ORDERS)

        async def let_time_pass() -> bool:
            await rows(
                url,
                "UPDATE dockyard.projections SET rebuild_at = '2000-01-01' WHERE rebuild_at > now()",
            )
            return await rows(url, SELECT_CHECKPOINT) == [(BOTH, None)]

        await until(let_time_pass)
        assert await rows(url, SELECT_ORDERS) == [("first", 1), ("second", 1)]


@pytest.mark.parametrize("quarantine", [False, True])
async def test_a_second_rollout_repairs_what_a_rollback_has_skipped(
    url: str, quarantine: bool
) -> None:
    paid: list[object] = []
    for order_id in ("first", "second"):
        await sell_with_old_release(url, order_id, quarantine=quarantine)
        assert await rows(url, SELECT_ORDERS) == [*paid, (order_id, 0)]

        paid.append((order_id, 1))
        async with (
            Shop({}, quarantine=quarantine).run(url),
            Shop({}, quarantine=quarantine).run(url),
        ):
            await until_rows(url, SELECT_ORDERS, paid)
            await until_rows(url, SELECT_SCHEMAS, [])


async def test_an_old_replica_that_releases_a_quarantined_stream_counts_as_a_writer(
    url: str,
) -> None:
    async with (new := Shop({"pay-odd": fail}, quarantine=True)).run(url):
        await new.sell("odd")
        await new.catch_up()

    async with Shop({}, of=Order, quarantine=True).run(url):
        await until_rows(url, "TABLE dockyard.quarantined_streams", [])

    async with Shop({}, quarantine=True).run(url):
        await until_rows(url, SELECT_ORDERS, [("odd", 1)])


async def test_a_checkpoint_of_0_1_0_adopts_the_declared_aggregates(url: str) -> None:
    await sell_with_old_release(url, "first")
    await rows(url, "UPDATE dockyard.projections SET aggregates = NULL")

    async with Shop({}).run(url):
        await until_rows(url, SELECT_CHECKPOINT, [(BOTH, None)])

    assert await rows(url, SELECT_ORDERS) == [("first", 0)]


async def test_an_old_replica_that_passes_no_event_causes_no_rebuild(url: str) -> None:
    async with (new := Shop({})).run(url):
        await new.sell("first")
        await new.catch_up()

    async with (old := Shop({}, of=Order)).run(url):
        await old.catch_up()

    assert await rows(url, SELECT_CHECKPOINT) == [(BOTH, None)]


@pytest.mark.parametrize("fault", [fail, wait_for_dependency])
async def test_a_failed_rebuild_alerts_blocks_no_erasure_and_is_repeated_by_a_release(
    url: str, monkeypatch: pytest.MonkeyPatch, fault: Fault
) -> None:
    await sell_with_old_release(url, "odd")

    with monkeypatch.context() as patch:
        patch.setattr(automatic_rebuild, "MAX_STALL_SECONDS", 0)
        async with (broken := Shop({"pay-odd": fault})).run(url):
            await until_alert(True)
            await until(lambda: broken.try_erase("odd"))
            assert await rows(url, SELECT_ORDERS) == [("odd", 0)]

    async with Shop({}).run(url):
        await until_rows(url, "SELECT email, payments FROM order_rows", [(None, 1)])
        await until_alert(False)


async def test_an_operator_can_finish_a_rebuild_that_the_database_has_refused(url: str) -> None:
    await sell_with_old_release(url, "first")
    await rows(url, "CREATE VIEW report AS TABLE order_rows")

    async with (new := Shop({})).run(url):
        await until_alert(True)
        await until_rows(url, SELECT_SCHEMAS, [])

        await rows(url, "DROP VIEW report")
        await rebuild(new.view)
        await until_alert(False)

    assert await rows(url, SELECT_ORDERS) == [("first", 1)]


async def test_a_rollback_discards_the_copies_of_an_unfinished_rebuild(url: str) -> None:
    await sell_with_old_release(url, "odd")
    async with Shop({"pay-odd": wait_for_dependency}).run(url):
        await until_rows(url, SELECT_SCHEMAS, [()])

    async with Shop({}, of=Order).run(url):
        await until_rows(url, SELECT_SCHEMAS, [])
        await until_rows(url, SELECT_CHECKPOINT, [(["Order"], None)])


async def test_a_wait_for_a_skipped_write_ends_only_with_the_rebuild(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(automatic_rebuild, "REQUEST_DELAY_SECONDS", 3600)
    await sell_with_old_release(url, "first")
    placed_at, paid_at = 1, 2

    async with (new := Shop({})).run(url):
        await new.view.catch_up(placed_at, timeout_seconds=WAIT_TIMEOUT_SECONDS)
        with pytest.raises(UnavailableError, match=r"Payment.*rebuilt") as raised:
            await new.view.catch_up(paid_at, timeout_seconds=0.2)
        assert raised.value.code == "read-model-stale"

        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(rebuild(new.view))
            await new.view.catch_up(paid_at, timeout_seconds=WAIT_TIMEOUT_SECONDS)
            assert await rows(url, SELECT_ORDERS) == [("first", 1)]


async def test_an_outdated_read_model_serves_other_waits_and_reports_its_lag(
    url: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(automatic_rebuild, "REQUEST_DELAY_SECONDS", 3600)
    await sell_with_old_release(url, "first")

    async def is_lagging(expected: bool) -> bool:
        return bool(get_outdated_seconds()) == expected

    async with (new := Shop({})).run(url):
        await new.sell("second")
        await new.catch_up()
        assert await rows(url, SELECT_ORDERS) == [("first", 0), ("second", 1)]
        assert caplog.text.count("read model is incomplete") == 1
        await until(lambda: is_lagging(True))

        await rebuild(new.view)
        await until(lambda: is_lagging(False))


async def test_the_next_release_finishes_a_rebuild_that_a_rollback_to_0_1_0_has_left(
    url: str,
) -> None:
    await sell_with_old_release(url, "odd")
    async with Shop({"pay-odd": wait_for_dependency}).run(url):
        await until_rows(url, SELECT_SCHEMAS, [()])

    # Like 0.1.0, a replica without background tasks leaves the request and the copies alone.
    async with run_service((old := Shop({}, of=Order)).service, url, background_tasks=False):
        await old.sell("second")
        assert not await old.try_erase("odd")

    async with (new := Shop({})).run(url):
        await until(lambda: new.try_erase("odd"))
        assert await rows(url, SELECT_ORDERS) == [("odd", 1), ("second", 1)]
        assert await rows(url, "SELECT email FROM order_rows WHERE id = 'odd'") == [(None,)]
