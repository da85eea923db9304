"""`RunningSystem.advance` moves `tx.now` together with every due time, also across a restart."""

import asyncio
from datetime import timedelta
from pathlib import Path

import pytest

from dockyard.testing.running_system import run_system
from dockyard_cli.system import System
from tests.support.temp_databases import change_schema

SELECT_RUNS = "SELECT name, count(*), min(late), max(late) FROM runs GROUP BY name"


@pytest.mark.parametrize(
    ("days", "months"), [(35, 2), pytest.param(365, 13, marks=pytest.mark.sweep)]
)
def test_timers_schedules_and_sleeps_fire_at_their_times(days: int, months: int) -> None:
    with run_system(System.load(Path(__file__).parent / "calendar" / "dockyard.toml")) as system:
        asyncio.run(
            change_schema(
                system.platform, "billing", "CREATE TABLE runs (name text, late interval)"
            )
        )
        system.advance(timedelta(days=2))
        system.http("billing").post(
            "/subscriptions", json={"due_at": system.now.isoformat()}
        ).raise_for_status()
        system.kill("billing")
        system.advance(timedelta(days=days))
        runs = {row.name: list(row)[1:] for row in system.query("billing", SELECT_RUNS)}
    # The test's own duration, and a change of summer time, can add or remove one day's run.
    assert (runs["timer"][0], runs["sleep"][0], runs["schedule"][0]) == (
        months,
        months,
        pytest.approx(days + 2, abs=1),
    )
    assert all(
        timedelta(seconds=-1) <= least <= most < timedelta(minutes=10)
        for _, least, most in runs.values()
    )
