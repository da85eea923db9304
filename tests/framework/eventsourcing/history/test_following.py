"""Tests that a projection of another service's history applies each message once and in order (G10)."""

import asyncio

import pytest
from sqlalchemy import text

from dockyard import InvalidRequestError, UnavailableError
from dockyard.audit import wait_until_settled
from dockyard.eventsourcing import history_reader, projector
from dockyard.telemetry import metrics, names
from tests.framework.eventsourcing.history.library import (
    Borrowed,
    Lending,
    Library,
    LoanBegan,
    Reminded,
    Returned,
    Statistics,
    describe,
    wait_for_stop,
)
from tests.framework.eventsourcing.rebuilds import rebuild
from tests.support.running_service import rows
from tests.support.waiting import until

TITLES = [f"title {number:02}" for number in range(30)]


async def test_a_new_reader_gets_all_past_messages_and_then_the_live_ones(library: Library) -> None:
    async with library.publishing(lending := Lending()):
        await lending.record("first", Borrowed("Emma"), Reminded(), Returned())

        async with library.reading(statistics := Statistics()) as reader:
            await statistics.catch_up()
            assert await library.list_lines() == ["Emma", "ended"]

            # The last event has no message, and its position is still reached.
            position = await lending.record("second", Borrowed("Ulysses"), Reminded())
            await statistics.catch_up(position)

            assert await library.list_lines() == ["Emma", "ended", "Ulysses"]
            status = await describe(reader)
            assert (status["publisher"], status["position"], status["newest"]) == ("lending", 5, 5)

            with pytest.raises(InvalidRequestError, match="not a valid position"):
                await statistics.catch_up(position + 1)

    began, ended, _ = statistics.events
    assert (began.aggregate_id, began.type, began.json) == (
        "first",
        "LoanBegan",
        '{"title":"Emma"}',
    )
    assert (ended.version, ended.position) == (3, 3)


async def test_replicas_and_a_rebuild_apply_each_message_once_while_events_arrive(
    library: Library, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history_reader, "MAX_BATCH_SIZE", 2)
    first, second = Statistics(), Statistics()

    async with library.publishing(lending := Lending()):
        await lending.lend(*TITLES[:15])
        async with library.reading(first), library.reading(second):
            await first.catch_up()
            assert await library.list_lines() == TITLES[:15]

            await asyncio.gather(lending.lend(*TITLES[15:]), rebuild(second.view))
            await first.catch_up()

    assert await library.list_lines() == TITLES


async def test_a_page_that_another_replica_has_applied_is_discarded(
    library: Library, monkeypatch: pytest.MonkeyPatch
) -> None:
    read = history_reader.HistoryClient.read
    fetched = []

    async def read_together(client, start, limit, *arguments):
        """Hold the first page until both replicas have it. `catch_up` asks with a limit of 0."""
        response = await read(client, start, limit, *arguments)
        if not limit:
            return response

        fetched.append(response)

        async def have_both_fetched() -> bool:
            return len(fetched) >= 2

        await until(have_both_fetched)
        return response

    monkeypatch.setattr(history_reader.HistoryClient, "read", read_together)
    async with library.publishing(lending := Lending()):
        position = await lending.lend("first", "second")
        async with library.reading(first := Statistics()), library.reading(second := Statistics()):
            await first.catch_up(position)
            await second.catch_up(position)

    assert [len(page.entries) for page in fetched[:2]] == [2, 2]
    assert await library.list_lines() == ["first", "second"]


async def test_a_projector_that_is_behind_does_not_pause(
    library: Library, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history_reader, "MAX_BATCH_SIZE", 2)
    monkeypatch.setattr(projector, "POLL_INTERVAL_SECONDS", 3600)

    async with library.publishing(lending := Lending()):
        await lending.lend(*TITLES[:7])
        async with library.reading(Statistics()):
            await library.until_lines(TITLES[:7])


async def test_an_event_that_commits_late_is_not_skipped(library: Library) -> None:
    async with library.publishing(lending := Lending()) as publisher:
        await lending.lend("first")
        slow_write = """
            WITH stream AS (INSERT INTO dockyard.event_streams (stream_id, stream_type, version)
                            VALUES ('slow', 'Loan', 1))
            INSERT INTO dockyard.events
                   (stream_id, stream_type, version, type, schema_version, data, traceparent, recorded_at)
            VALUES ('slow', 'Loan', 1, 'Borrowed', 1, '{"title": "slow"}', '', now())
        """

        async with library.reading(statistics := Statistics()):
            async with publisher.locking(slow_write):
                position = await lending.lend("quick")
                await library.until_lines(["first"])
                with pytest.raises(UnavailableError, match="has not reached"):
                    await statistics.view.catch_up(position, timeout_seconds=0.2)

            await statistics.catch_up(position)

    assert await library.list_lines() == ["first", "slow", "quick"]


async def test_a_position_that_a_crash_issues_again_is_not_skipped(library: Library) -> None:
    async with library.publishing(lending := Lending()) as publisher:
        await lending.lend("first")
        await publisher.rows("SELECT setval('dockyard.events_sequence_seq', 10)")

        async with library.reading(statistics := Statistics()):
            await statistics.catch_up()
            await publisher.rows("SELECT setval('dockyard.events_sequence_seq', 1)")
            await statistics.catch_up(await lending.lend("second"))

    assert await library.list_lines() == ["first", "second"]


async def test_queries_go_on_and_the_lag_grows_while_the_publisher_is_down(
    library: Library,
) -> None:
    async with library.publishing(lending := Lending()):
        position = await lending.lend("first")
        async with library.reading(statistics := Statistics()):
            await statistics.catch_up()

    async def is_lagging() -> bool:
        labels = {"component": "projection lines"}
        return bool(metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, labels))

    async with library.reading(statistics := Statistics()) as reader:
        await statistics.catch_up(position)
        await until(is_lagging)
        assert (await describe(reader)).get("stopped_at") is None

        with pytest.raises(UnavailableError) as raised:
            await statistics.catch_up()
        assert raised.value.code == "read-model-stale"

        async with library.publishing(lending := Lending()):
            await lending.lend("second")
            await library.until_lines(["first", "second"])


async def test_the_system_is_not_settled_until_a_reader_has_caught_up(library: Library) -> None:
    urls = {"lending": library.lending_url, "statistics": library.statistics_url}
    async with library.publishing(lending := Lending()):
        await lending.lend("first")

    async with library.reading(Statistics()):
        with pytest.raises(TimeoutError, match="lagging projections in statistics"):
            await wait_until_settled(urls, 0)

        async with library.publishing(Lending()):
            await wait_until_settled(urls)
            assert await library.list_lines() == ["first"]


@pytest.mark.parametrize(
    ("old", "stop", "applied"),
    [
        (lambda: Statistics(failing=("odd",)), ("LoanBegan", "a bug"), ["first"]),
        (lambda: Statistics(events=[LoanBegan]), ("LoanEnded", "does not list"), ["first", "odd"]),
    ],
    ids=["a bug", "an unknown type"],
)
async def test_a_message_that_the_reader_cannot_apply_waits_for_its_release(
    library: Library, old, stop: tuple[str, str], applied: list[str]
) -> None:
    async with library.publishing(lending := Lending()):
        await lending.record("first", Borrowed("first"), Reminded())
        await lending.record("odd", Borrowed("odd"), Returned())
        await lending.lend("last")

        async with library.reading(old()) as reader:
            stopped_at = await wait_for_stop(reader)
            assert (stopped_at["type"], stopped_at["aggregate_id"]) == (stop[0], "odd")
            assert stop[1] in stopped_at["error"]
            assert await library.list_lines() == applied

        async with library.reading(statistics := Statistics()) as reader:
            await statistics.catch_up()
            assert (await describe(reader)).get("stopped_at") is None

    assert await library.list_lines() == ["first", "odd", "ended", "last"]


async def test_a_handler_that_writes_another_table_is_stopped(library: Library) -> None:
    class Mailing(Statistics):
        async def lines(self, session, event) -> None:
            await session.execute(text("INSERT INTO mails VALUES ('past customer')"))

    async with library.publishing(lending := Lending()):
        await lending.lend("first")
        async with library.reading(Mailing()) as reader:
            assert "public.mails" in (await wait_for_stop(reader))["error"]

    assert await rows(library.statistics_url, "TABLE mails") == []
