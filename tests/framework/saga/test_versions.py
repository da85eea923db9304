"""Tests of releases that change, add or drop saga versions while sagas are unfinished."""

from collections.abc import Sequence
from typing import Any

import pytest
from prometheus_client import REGISTRY

from dockyard import ExternalCall, Saga, SagaRun, Service, ServiceSettings, UnavailableError
from dockyard.errors import StartupError
from dockyard.participant.termination import CoordinatorOutcome
from dockyard.saga.coordinator.runtime import CoordinatorRuntime
from dockyard.saga.log.interface import Room
from dockyard.telemetry import metrics, names
from tests.framework.saga.trips import BROKEN, TWO_ATTEMPTS, Script, TripRequest, Trips
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

# A saga's name, version and steps. The last step is after the pivot, so its failure parks the saga.
Version = tuple[str, int, Sequence[str]]
V1: Version = ("trip", 1, ["reserve", "pay", "notify"])
V1_RENAMED: Version = ("trip", 1, ["book", "pay", "notify"])
V2: Version = ("trip", 2, ["book", "pay", "notify"])
REFUND: Version = ("refund", 1, ["reserve", "pay", "notify"])


class Release(Trips):
    """One replica that declares the given versions, and starts the last one."""

    def __init__(self, *versions: Version) -> None:
        Script.__init__(self)
        sagas = [self._declare(*version) for version in versions]
        self.booking = sagas[-1]
        self._serve(*sagas)

    def _declare(self, name: str, version: int, steps: Sequence[str]) -> Saga[TripRequest]:
        saga = Saga(name, input=TripRequest, version=version, completion_retry=TWO_ATTEMPTS)
        for step in steps:

            async def reach(
                call: ExternalCall, run: SagaRun[TripRequest], point: str = step
            ) -> None:
                await self.reach(point)

            saga.external(
                name=step,
                pivot=step == "pay",
                compensate=False,
                timeout_seconds=WAIT_TIMEOUT_SECONDS,
            )(reach)
        return saga

    @property
    def runtime(self) -> CoordinatorRuntime:
        return self.sagas._running().runtime


async def leave_saga(settings: ServiceSettings, *versions: Version) -> str:
    """Run a release that stores a saga and stops before its first step."""
    async with Release(*versions).running(settings, background_tasks=False) as release:
        return await release.start()


async def leave_parked_saga(settings: ServiceSettings, *versions: Version) -> str:
    async with Release(*versions).running(settings) as release:
        return await release.park_at(release, "notify")


async def refusal(settings: ServiceSettings, *versions: Version) -> str:
    """Start and stop a release, and return the reason why it refused to start, or an empty string."""
    try:
        async with Release(*versions).running(settings, background_tasks=False):
            return ""
    except StartupError as error:
        return str(error)


async def test_redefined_version_is_refused_until_its_parked_saga_has_ended(
    settings: ServiceSettings,
) -> None:
    trip_id = await leave_parked_saga(settings, V1)

    assert (await refusal(settings, V1_RENAMED)).startswith(
        "Version 1 of saga trip has 1 unfinished saga, but is declared with other steps: step reserve was removed;"
        " step book was added. Declare the saga with `version=2`,"
    )

    async with Release(V1, V2).running(settings) as both:
        assert await both.act("retry", trip_id) == "resumed"
        assert (await both.wait(trip_id)).state == "completed"
        assert both.reached == ["notify"]
    async with Release(V1_RENAMED).running(settings) as renamed:
        assert (await renamed.wait(trip_id)).state == "completed"
        assert not await renamed.abort(trip_id)
        assert (await renamed.get(f"/{trip_id}"))["transaction"]["reason"] == "completed"
        timeline = await renamed.sagas.timeline(trip_id)
        assert "reserve done" in [entry.description for entry in timeline.entries]
        assert (timeline.state, timeline.waits_for, timeline.steps) == ("completed", "", ())


async def test_dropping_an_older_version_is_refused_but_a_rollback_starts(
    settings: ServiceSettings,
) -> None:
    await leave_saga(settings, V1)
    await leave_saga(settings, V1, V2)

    assert (
        "Version 1 of saga trip has 1 unfinished saga, but is no longer declared"
        in await refusal(settings, V2)
    )
    assert await refusal(settings, V1) == ""
    assert await refusal(settings, REFUND, V1) == ""


async def test_dropping_a_saga_is_refused_every_time(settings: ServiceSettings) -> None:
    await leave_saga(settings, V1, REFUND)

    for _ in range(2):
        assert "saga refund has 1 unfinished saga, but is no longer declared" in await refusal(
            settings, V1
        )


async def test_rollback_of_a_release_that_added_a_saga_starts(settings: ServiceSettings) -> None:
    assert await refusal(settings, V1) == ""
    await leave_saga(settings, V1, REFUND)

    assert await refusal(settings, V1) == ""


async def test_dropping_the_coordinator_is_refused(settings: ServiceSettings) -> None:
    await leave_saga(settings, V1)

    with pytest.raises(StartupError, match="trip has 1 unfinished saga, but is no longer declared"):
        async with Service("trips").running(settings):
            pass


async def test_rollback_of_the_release_that_added_the_coordinator_starts_with_an_error(
    settings: ServiceSettings, caplog: pytest.LogCaptureFixture
) -> None:
    async with Service("trips").running(settings):
        await leave_saga(settings, V1)

    async with Service("trips").running(settings):
        assert caplog.text.count("unfinished sagas need a coordinator") == 1


async def test_replica_leaves_alone_a_saga_that_started_with_other_steps(
    settings: ServiceSettings,
) -> None:
    async with (
        Release(V1).running(settings, background_tasks=False) as old,
        Release(V1_RENAMED).running(settings) as new,
    ):
        trip_id = await old.start()

        new.runtime.scheduler.poll_soon()
        await new.run("completed")

        assert new.reached == ["book", "pay", "notify"]
        assert await new.runtime.log.find_runnable({"trip": Room(10, 10)}, [], []) == {}
        assert await new.runtime.count_stranded_sagas() == 1
        assert await new.act("compensate", trip_id) == "history-unreadable"
        with pytest.raises(
            UnavailableError, match="does not declare version 1 of trip with the steps"
        ):
            await new.abort(trip_id)
        assert await new.outcomes.resolve([trip_id]) == [CoordinatorOutcome.UNDECIDED]
        assert (await new.sagas.wait(trip_id, 0)).state == "running"
        assert "with its original steps" in (await new.sagas.timeline(trip_id)).waits_for
        (version,) = (await new.get("/versions"))["versions"]
        assert (version["kind"], version["version"], version["unfinished"], version["parked"]) == (
            "trip",
            1,
            1,
            0,
        )
        assert version["differences"] == ["step reserve was removed", "step book was added"]

        assert await old.abort(trip_id)
        assert await new.abort(trip_id)
        assert await new.outcomes.resolve([trip_id]) == [CoordinatorOutcome.CANCEL]


async def test_both_declarations_of_a_version_can_start_while_both_have_sagas(
    settings: ServiceSettings,
) -> None:
    async with (
        Release(V1).running(settings, background_tasks=False) as old,
        Release(V1_RENAMED).running(settings, background_tasks=False) as new,
    ):
        old_id, _ = await old.start(), await new.start()

    assert await refusal(settings, V1_RENAMED) == ""
    assert "other steps" in await refusal(settings, ("trip", 1, ["pay"]))
    async with Release(V1).running(settings) as restarted:
        assert (await restarted.wait(old_id)).state == "completed"
        assert restarted.reached == ["reserve", "pay", "notify"]


async def test_saga_that_a_live_replica_runs_is_not_stranded(settings: ServiceSettings) -> None:
    async with Release(V1, V2).running(settings) as new, Release(V1).running(settings) as old:
        new.pause("book")
        await new.start()
        await new.until_reached("book")  # Only then is the claim durable.

        assert await old.runtime.count_stranded_sagas() == 0


async def test_stranded_sagas_cause_no_backpressure(settings: ServiceSettings) -> None:
    async with (
        Release(V1, V2).running(settings, background_tasks=False) as new,
        new.service.transaction() as tx,
    ):
        for _ in range(60):
            new.sagas.start(tx, new.booking, tx.new_id("trip"), TripRequest())
    metrics.BACKLOG_ITEMS.labels("stalled sagas trip").set(-1)

    def read_stalled() -> float | None:
        return REGISTRY.get_sample_value(
            names.METRIC_BACKLOG_ITEMS, {"component": "stalled sagas trip"}
        )

    async def is_measured() -> bool:
        return read_stalled() != -1

    async with Release(V1).running(settings):
        await until(is_measured)

    assert read_stalled() == 0


@pytest.mark.sweep
@pytest.mark.real_timeouts
async def test_stranded_sagas_are_reported_until_a_replica_that_declares_them_joins(
    settings: ServiceSettings,
) -> None:
    async with Release(V1, V2).running(settings, background_tasks=False) as stopped:
        # So many that the hash ring assigns some to each replica.
        trip_ids = [await stopped.start() for _ in range(20)]

    async def are_reported() -> bool:
        return REGISTRY.get_sample_value("dockyard_sagas_stranded") == len(trip_ids)

    async with Release(V1).running(settings) as old:
        await until(are_reported)
        async with Release(V1, V2).running(settings):
            assert {(await old.wait(trip_id)).state for trip_id in trip_ids} == {"completed"}
        assert (old.reached, await old.runtime.count_stranded_sagas()) == ([], 0)


async def test_development_setting_closes_only_the_sagas_that_prevent_the_start(
    settings: ServiceSettings,
) -> None:
    async with Release(V1).running(settings) as release:
        release.errors["notify"] = BROKEN
        parked_id = await release.run("parked")
    new_id, newer_id = await leave_saga(settings, V1), await leave_saga(settings, V1, V2)
    update: dict[str, Any] = {"abandon_changed_sagas": True}

    async with Release(V1_RENAMED).running(settings.model_copy(update=update)) as renamed:
        states = [
            (await renamed.sagas.wait(trip_id, 0)).state
            for trip_id in (parked_id, new_id, newer_id)
        ]

        assert (states, renamed.reached) == (["forced", "forced", "running"], [])
        assert await renamed.outcomes.resolve([parked_id, new_id]) == [
            CoordinatorOutcome.CONFIRM,
            CoordinatorOutcome.CANCEL,
        ]
