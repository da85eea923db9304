"""The crash sweep of a saga with items, conditions and a wait, which ends with a signal, a timeout or an abort."""

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from dockyard.testing import RunningSystem
from dockyard.testing.running_system import run_system
from dockyard_cli.system import System
from tests.conftest import KILLED
from tests.integration.waiting_crashes.contracts import EFFECTS_DDL
from tests.temp_databases import change_schema
from tests.waiting import eventually

pytestmark = pytest.mark.xdist_group("waiting-crashes")

OUTCOMES = {"signal": "paid out", "skip": "paid out", "timeout": "wait-timed-out", "abort": "withdrawn"}
SELECT_STATUS = "SELECT status FROM dockyard.sagas WHERE saga_id = :id"
SELECT_EFFECTS = "SELECT effect FROM effects WHERE loan_id = :id"


@pytest.fixture(scope="module")
def lending() -> Iterator[RunningSystem]:
    with run_system(System.load(Path(__file__).parent / "dockyard.toml")) as system:
        for service in system.platform.database_urls:
            asyncio.run(change_schema(system.platform, service, EFFECTS_DDL))
        yield system


def _wait_for_status(system: RunningSystem, loan_id: str, status: str) -> None:
    def has_status() -> None:
        assert system.query("loans", SELECT_STATUS, id=loan_id)[0].status == status

    eventually(has_status)


@pytest.mark.parametrize(
    ("event", "sample"),
    [("abort", 3), *(pytest.param(event, None, marks=pytest.mark.sweep) for event in OUTCOMES)],
)
def test_crash_does_not_change_the_outcome(
    lending: RunningSystem, event: str, sample: int | None, record_property: Callable[[str, object], None]
) -> None:
    client = lending.http("loans")

    def run_loan() -> None:
        application = {"needs_approval": event != "skip", "timeout": 1 if event == "timeout" else 3600}
        loan_id: str = client.post("/loans", json=application).raise_for_status().json()["loan_id"]
        if event in {"signal", "abort"}:
            _wait_for_status(lending, loan_id, "waiting")
            # The client repeats a request whose response is lost in the crash.
            assert client.post(f"/loans/{loan_id}/{event}").raise_for_status().json() in {"accepted", "duplicate", True}
        _wait_for_status(lending, loan_id, "ended")

        loans, bank = (
            [row.effect for row in lending.query(name, SELECT_EFFECTS, id=loan_id)] for name in ("loans", "bank")
        )
        pledges = [f"{name}-{min(bank).partition('-')[2]}" for name in ("ada", "bob")]
        later = {"signal": ["approved"], "skip": []}.get(event, [f"undo {pledge}" for pledge in pledges])
        assert (loans, sorted(bank)) == ([OUTCOMES[event]], sorted(pledges + later))
        assert client.post(f"/loans/{loan_id}/signal").json() == ("duplicate" if event == "signal" else "too-late")

    for point in lending.crash_everywhere(run_loan, sample=sample):
        record_property(KILLED, f"{'waiting':14} {event:10} {point}")


@pytest.mark.parametrize(
    ("point", "repeated"),
    [
        ("saga.before-call:third.do", []),
        ("saga.after-call:second.do", ["second"]),
        pytest.param("loans.commit.after", [], marks=pytest.mark.sweep),
        pytest.param("saga.before-write:Ended", ["third"], marks=pytest.mark.sweep),
    ],
)
def test_crash_repeats_only_the_step_in_flight(lending: RunningSystem, point: str, repeated: list[str]) -> None:
    with lending.crash_at("loans", point):
        survey_id = lending.http("loans").post("/surveys").raise_for_status().json()
        _wait_for_status(lending, survey_id, "ended")

    calls = [row.effect for row in lending.query("loans", SELECT_EFFECTS, id=survey_id)]
    assert sorted(calls) == sorted(["first", "second", "third", *repeated])
