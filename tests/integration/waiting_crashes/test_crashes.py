"""The crash sweep of a saga with items, conditions and a wait, which ends with a signal, a timeout or an abort."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import NamedTuple

import pytest

from dockyard.core.context import commit_failpoints
from dockyard.saga.builder import compile_saga
from dockyard.saga.writer import saga_failpoints
from dockyard.testing import RunningSystem, crash_points
from dockyard.testing.running_system import run_system
from dockyard_cli.system import System
from tests.conftest import KILLED
from tests.integration.waiting_crashes.contracts import EFFECTS_DDL
from tests.integration.waiting_crashes.loans.saga import loan
from tests.temp_databases import change_schema
from tests.waiting import eventually

pytestmark = pytest.mark.xdist_group("waiting-crashes")

OUTCOMES = {"signal": "paid out", "skip": "paid out", "timeout": "wait-timed-out", "abort": "withdrawn"}
SELECT_STATUS = "SELECT status FROM dockyard.sagas WHERE saga_id = :id"
SELECT_EFFECTS = "SELECT effect FROM effects WHERE loan_id = :id"


class Crash(NamedTuple):
    """A crash point, and the event that ends the wait. If `is_armed_late`, it is armed only once the saga waits."""

    event: str
    service: str
    point: str
    is_armed_late: bool = False


def _list_crashes() -> Iterator[Crash]:
    yield from (Crash("signal", *point) for point in crash_points(loan, coordinator="loans"))
    skipping = crash_points(loan, coordinator="loans", skipped=["approval", "file"])
    yield from (Crash("skip", service, point) for service, point in skipping if "-write:" in point)
    for event in ("timeout", "abort"):
        compensating = crash_points(loan, coordinator="loans", compensating=True, skipped=["file"])
        yield from (Crash(event, *point) for point in compensating)
    # `crash_points` has the first time that a run passes a point. These are later ones.
    for when in ("before", "after"):
        yield Crash("signal", "loans", f"saga.after-call:pledge.do,saga.{when}-call:pledge.do")
        yield Crash("abort", "loans", f"saga.after-call:pledge.undo,saga.{when}-call:pledge.undo")
        yield Crash("signal", "loans", f"saga.{when}-write:ConditionDecided", is_armed_late=True)
        yield Crash("timeout", "loans", f"saga.{when}-write:Suspended")
    for event in ("signal", "timeout"):
        yield Crash(event, "loans", "saga.after-write:WokeUp,saga.after-call:approval.do")
    for event in ("signal", "abort"):
        yield from (Crash(event, "loans", point, is_armed_late=True) for point in commit_failpoints("loans"))


CRASHES = list(_list_crashes())
SAMPLE = {
    Crash("signal", "loans", "loans.commit.after", is_armed_late=True),
    Crash("timeout", "loans", "saga.before-write:Suspended"),
    Crash("abort", "loans", "saga.after-write:WokeUp"),
}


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


def _run_loan(system: RunningSystem, crash: Crash) -> str:
    client, crashing = system.http("loans"), system.crash_at(crash.service, crash.point)
    application = {"needs_approval": crash.event != "skip", "timeout": 1 if crash.event == "timeout" else 3600}
    with nullcontext() if crash.is_armed_late else crashing:
        loan_id: str = client.post("/loans", json=application).raise_for_status().json()["loan_id"]
        if crash.event in {"signal", "abort"}:
            _wait_for_status(system, loan_id, "waiting")
        with crashing if crash.is_armed_late else nullcontext():
            if crash.event in {"signal", "abort"}:
                # The client repeats a request whose response is lost in the crash.
                outcome = client.post(f"/loans/{loan_id}/{crash.event}").raise_for_status().json()
                assert outcome in {"accepted", "duplicate", True}
            _wait_for_status(system, loan_id, "ended")
    return loan_id


@pytest.mark.parametrize(
    "crash",
    [pytest.param(crash, marks=() if crash in SAMPLE else pytest.mark.sweep) for crash in CRASHES],
    ids=lambda crash: f"{crash.event}-{crash.point}{'-late' * crash.is_armed_late}",
)
def test_crash_does_not_change_the_outcome(
    lending: RunningSystem, crash: Crash, record_property: Callable[[str, object], None]
) -> None:
    loan_id = _run_loan(lending, crash)

    effects = {
        name: [row.effect for row in lending.query(name, SELECT_EFFECTS, id=loan_id)] for name in ("loans", "bank")
    }
    pid = min(effects["bank"]).partition("-")[2]
    pledges = [f"ada-{pid}", f"bob-{pid}"]
    later = {"signal": ["approved"], "skip": []}.get(crash.event, [f"undo {pledge}" for pledge in pledges])
    assert (effects["loans"], sorted(effects["bank"])) == ([OUTCOMES[crash.event]], sorted(pledges + later))
    late_signal = lending.http("loans").post(f"/loans/{loan_id}/signal").json()
    assert late_signal == ("duplicate" if crash.event == "signal" else "too-late")
    record_property(KILLED, f"{'waiting':14} {crash.event:10} {crash.service:10} {crash.point}")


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


def test_every_failpoint_of_the_saga_is_covered() -> None:
    # The first step does nothing, no step fails after `file`, and the checkout's sweep has the other writes.
    unreached = ("start.do", "file.undo", "entries", "TakenOver", "Parked")
    points = {point for point in saga_failpoints(compile_saga(loan).plan) if not point.endswith(unreached)}

    assert points <= {crash.point for crash in CRASHES}
    assert set(CRASHES) >= SAMPLE
