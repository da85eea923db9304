"""Tests of a reader whose publisher is restored from a backup, has a bug, or changes its mapping (G10)."""

import pytest

from dockyard import ConflictError, UnavailableError
from dockyard.audit import audit
from dockyard.eventsourcing import history_reader
from dockyard.eventsourcing import rebuild as rebuilds
from dockyard.telemetry import metrics, names
from tests.framework.eventsourcing.history.library import (
    Borrowed,
    Lending,
    Library,
    LoanBegan,
    Statistics,
    describe,
    to_message,
    wait_for_stop,
)
from tests.framework.eventsourcing.rebuilds import SELECT_SCHEMAS, rebuild
from tests.support.running_service import rows
from tests.support.waiting import until


def shout(loan_id: str, event: object) -> object:
    return LoanBegan(event.title.upper()) if isinstance(event, Borrowed) else None


def fail_on_odd(loan_id: str, event: object) -> object:
    if loan_id == "odd":
        raise KeyError("a private value")
    return to_message(loan_id, event)


async def is_outdated() -> bool:
    labels = {"component": "outdated projection lines"}
    return bool(metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, labels))


@pytest.mark.parametrize("later", [[], ["x"], ["x", "y"], ["x", "y", "z"]], ids=len)
async def test_a_restore_stops_the_projection_until_a_rebuild(
    library: Library, later: list[str]
) -> None:
    urls = {"lending": library.lending_url, "statistics": library.statistics_url}
    async with library.publishing(lending := Lending()):
        await lending.lend("kept", "lost", "lost too")
        async with library.reading(statistics := Statistics()):
            await statistics.catch_up()

        await library.restore(1)
        for title in later:
            await lending.lend(title)

        async with library.reading(statistics := Statistics()) as reader:
            assert "rebuild-projection lines" in (await wait_for_stop(reader))["error"]
            assert await library.list_lines() == ["kept", "lost", "lost too"]

            report = await audit(urls, settle_seconds=0)
            assert [warning.kind for warning in report.warnings] == ["stopped-projection"]
            for position in (None, 1):
                with pytest.raises(UnavailableError) as raised:
                    await statistics.view.catch_up(position, timeout_seconds=0.1)
                assert raised.value.code == "read-model-stale"

            await rebuild(statistics.view)
            await statistics.catch_up(await lending.lend("new"))
            assert (await describe(reader)).get("stopped_at") is None

    assert await library.list_lines() == ["kept", *later, "new"]


async def test_a_running_replica_drops_its_position_after_a_restore(library: Library) -> None:
    async with library.publishing(lending := Lending()):
        await lending.lend("kept", "lost", "lost too")
        async with library.reading(statistics := Statistics()):
            await statistics.catch_up()
            await library.restore(1)
            position = await lending.lend("new")

            async def is_refused() -> bool:
                try:
                    await statistics.view.catch_up(position, timeout_seconds=0)
                except UnavailableError:
                    return True
                return False

            await until(is_refused)


async def test_a_restore_discards_a_running_rebuild(
    library: Library, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stay_behind(*_: object) -> bool:
        return False

    async with library.publishing(lending := Lending()):
        await lending.lend("kept", "lost")
        async with library.reading(statistics := Statistics()):
            await statistics.catch_up()
            with monkeypatch.context() as patch:
                patch.setattr(rebuilds.ProjectionRebuilder, "_swap_tables", stay_behind)
                while (await statistics.view.rebuild("a key")).position < 2:
                    pass

            await library.restore(1)
            await lending.lend("new")
            with pytest.raises(ConflictError, match="no longer has the event"):
                await rebuild(statistics.view)
            assert await rows(library.statistics_url, SELECT_SCHEMAS) == []

            await rebuild(statistics.view)

    assert await library.list_lines() == ["kept", "new"]


async def test_a_stop_ends_if_a_restore_removes_its_event(library: Library) -> None:
    async with library.publishing(lending := Lending()):
        await lending.lend("kept", "odd")
        async with library.reading(Statistics(failing=("odd",))) as reader:
            await wait_for_stop(reader)
            await library.restore(1)

            async def is_running() -> bool:
                return (await describe(reader)).get("stopped_at") is None

            await until(is_running)


async def test_an_event_that_no_replica_can_map_stops_the_projection_until_one_can(
    library: Library,
) -> None:
    async with library.publishing(lending := Lending()):
        await lending.lend("first", "odd", "last")

    async with (
        library.publishing(Lending(fail_on_odd)),
        library.reading(statistics := Statistics()) as reader,
    ):
        stop = await wait_for_stop(reader)
        assert (stop["aggregate_id"], stop["position"]) == ("odd", 2)
        assert "KeyError" in stop["error"] and "private" not in stop["error"]
        assert await library.list_lines() == ["first"]

        with pytest.raises(ConflictError, match="cannot map the event of odd"):
            await rebuild(statistics.view)

        # The old replica is still running, and gets every other call.
        async with library.publishing(Lending(), replica=1):
            await statistics.catch_up()
            assert (await describe(reader)).get("stopped_at") is None
            await rebuild(statistics.view)

    assert await library.list_lines() == ["first", "odd", "last"]


async def test_a_rollout_and_a_rollback_of_the_mapping_each_rebuild_the_read_model(
    library: Library, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history_reader, "STEADY_SECONDS", 3600)
    select_request = "SELECT rebuild_for FROM dockyard.projections"

    async with library.reading(statistics := Statistics()):
        async with library.publishing(old := Lending()):
            await old.lend("first")
            await library.until_lines(["first"])

        async with library.publishing(new := Lending(shout, version=2), replica=1):
            await new.lend("second")
            await library.until_lines(["first", "SECOND"])
            await until(is_outdated)

            await statistics.catch_up(await new.lend("third"))
            assert await rows(library.statistics_url, select_request) == [(None,)]

            monkeypatch.setattr(history_reader, "STEADY_SECONDS", 0)
            await library.until_lines(["FIRST", "SECOND", "THIRD"])

        async with library.publishing(Lending()):
            await library.until_lines(["first", "second", "third"])
