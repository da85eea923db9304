"""Tests of the rule that turns a tour stop's observations into a verdict."""

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from dockyard_cli.errors import HostEnvironmentError
from lab.commands.tour import _print_ending, tour
from lab.tour.lab import Lab
from lab.tour.registry import SCENARIOS, STOPS
from lab.tour.stop import (
    Observation,
    Outcome,
    Scenario,
    Stop,
    Verdict,
    at_least,
    at_most,
    exactly,
    guarantee,
    visit,
)

FAULT, NO_FAULT = at_least("faults", 1, 1), at_least("faults", 0, 1)
KEPT, LOST = guarantee(exactly("lost", 0, 0)), guarantee(exactly("lost", 3, 0))
FAST = guarantee(at_most("seconds", 2, 2))


def build_stop(demonstration: Sequence[Observation], control: Sequence[Observation] | None) -> Stop:
    async def experiment(lab: Lab) -> Sequence[Observation]:
        observations = control if lab.is_control else demonstration
        assert observations is not None
        return observations

    return replace(
        STOPS["saga"], experiment=experiment, control="" if control is None else "No pattern."
    )


@pytest.mark.parametrize(
    ("demonstration", "control", "reason"),
    [
        ([FAULT, KEPT], [FAULT, LOST], ""),
        ([FAULT, KEPT], None, ""),
        ([], None, "the demonstration observed nothing"),
        ([FAULT, LOST], [FAULT, LOST], "the demonstration missed: lost"),
        ([NO_FAULT, KEPT], [FAULT, LOST], "the demonstration missed: faults"),
        ([FAULT, KEPT], [FAULT, KEPT], "the control did not fail as it should: lost"),
        (
            [FAULT, KEPT, FAST],
            [FAULT, LOST, FAST],
            "the control did not fail as it should: seconds",
        ),
        ([FAULT, KEPT], [NO_FAULT, LOST], "the control did not fail as it should: faults"),
        ([FAULT, KEPT], [FAULT], "the control checked no guarantee"),
    ],
)
def test_a_stop_passes_only_if_its_demonstration_holds_and_its_control_fails(
    demonstration: list[Observation], control: list[Observation] | None, reason: str
) -> None:
    verdict = visit(build_stop(demonstration, control), Lab(print))

    assert (verdict.verdict, verdict.reason) == (
        Outcome.FAILED if reason else Outcome.PASSED,
        reason,
    )
    assert (verdict.demonstration, verdict.control) == (demonstration, control)


def test_a_stop_without_its_engine_is_skipped_with_the_reason() -> None:
    def check_installed() -> None:
        raise HostEnvironmentError("install etcd")

    verdict = visit(replace(build_stop([KEPT], [LOST]), engines=[check_installed]), Lab(print))

    assert (verdict.verdict, verdict.reason, verdict.demonstration) == (
        Outcome.SKIPPED,
        "install etcd",
        (),
    )


@pytest.mark.parametrize("error", [KeyError("lost"), HostEnvironmentError("the port is in use")])
def test_an_error_in_a_control_fails_every_stop_that_shares_it_and_no_other(
    error: Exception,
) -> None:
    runs = []

    async def shared_drill(lab: Lab) -> list[Observation]:
        runs.append(lab.is_control)
        if lab.is_control:
            raise error
        return [KEPT]

    lab, stop = Lab(print), replace(STOPS["saga"], experiment=lambda lab: lab.once(shared_drill))

    verdicts = [visit(item, lab) for item in (stop, stop, build_stop([KEPT], [LOST]))]

    reason = f"{type(error).__name__}: {error}"
    assert [(item.verdict, item.reason) for item in verdicts] == [("failed", reason)] * 2 + [
        ("passed", "")
    ]
    assert runs == [False, True]


def test_the_command_continues_after_a_failed_stop_and_exits_with_1(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    stops = {"first": build_stop([KEPT], [KEPT]), "second": build_stop([KEPT], [LOST])}
    monkeypatch.setattr("lab.commands.tour.STOPS", stops)
    monkeypatch.setattr("signal.signal", lambda *_: None)

    with pytest.raises(SystemExit, match=r"^1$"):
        tour(tmp_path, run_all=True, as_json=True)

    assert [item["verdict"] for item in json.loads(capsys.readouterr().out)["stops"]] == [
        "failed",
        "passed",
    ]


@pytest.mark.parametrize(
    ("observation", "checks", "ending", "has_table"),
    [
        (KEPT, False, "A lesson.", False),
        (KEPT, True, "A lesson.", True),
        (LOST, False, "saga failed: lost", True),
    ],
)
def test_a_scenario_ends_with_its_lesson_and_shows_its_checks_only_on_request_or_failure(
    capsys: pytest.CaptureFixture[str],
    observation: Observation,
    checks: bool,
    ending: str,
    has_table: bool,
) -> None:
    stop = replace(STOPS["saga"], experiment=Scenario(SCENARIOS["saga"].play, "A lesson."))
    outcome = (Outcome.PASSED, "") if observation.met else (Outcome.FAILED, "lost")

    _print_ending(stop, Verdict("saga", *outcome, [observation]), checks=checks)

    output = capsys.readouterr().out
    assert (output.strip().splitlines()[-1], "observed" in output) == (ending, has_table)
