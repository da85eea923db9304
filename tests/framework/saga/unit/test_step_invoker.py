"""Tests of how the errors of a step's own functions are reported, and that the saga log can store every outcome."""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import msgspec
import pytest

from dockyard import InDoubtError, RejectedError, SagaRun, UnavailableError
from dockyard.admin.timeline_entries import saga_events
from dockyard.payloads import contains_nul
from dockyard.saga.declaration.definition import (
    LOCAL,
    Activity,
    LocalActivity,
    SagaPlan,
    Step,
    StepKind,
)
from dockyard.saga.log.entries import StepDone, StepFailed, StepRejected
from dockyard.saga.state_machine import DoStepInstruction, SagaState
from dockyard.saga.steps.invoker import ActivityAttempt, StepInvoker
from tests.framework.guarantees.simulation.fake_participant import (
    DeliverCommandCallback,
    FakeParticipant,
    advance_time,
)
from tests.framework.saga.unit.scheduler_harness import running_scheduler
from tests.framework.saga.unit.step_builders import Request, pivot, remote, retriable, step
from tests.support.waiting import work_for

HUGE = "x" * 5_000_000
RequestFunction = Callable[[SagaRun[Any]], Any]


def with_request(original: Step, build_request: RequestFunction) -> Step:
    return replace(original, do=replace(remote(original.name), build_request=build_request))


def raising(error: BaseException, *, after_calls: int = 0) -> RequestFunction:
    requests = [Request()] * after_calls

    def build_request(run: SagaRun[Any]) -> Request:
        if requests:
            return requests.pop()
        raise error

    return build_request


async def lose_charge_response(
    _: Activity, attempt: ActivityAttempt, deliver: DeliverCommandCallback
) -> Any:
    result = await deliver()
    if (attempt.step, attempt.operation) == ("charge", "do"):
        raise InDoubtError("the response was lost")
    return result


def count_tracebacks(caplog: pytest.LogCaptureFixture) -> int:
    return sum(bool(record.exc_info) for record in caplog.records)


@pytest.mark.parametrize(
    ("build_request", "cause"),
    [
        (raising(KeyError("price")), "KeyError: 'price'"),
        (raising(TimeoutError("too late")), "TimeoutError: too late"),
        (raising(InDoubtError("unsure")), "InDoubtError: unsure"),
        (raising(asyncio.CancelledError("stop")), "CancelledError: stop"),
        (lambda run: "a string", "TypeError: expected Request, got str"),
    ],
)
async def test_failed_request_function_fails_the_saga_without_sending_the_step(
    build_request: RequestFunction, cause: str, caplog: pytest.LogCaptureFixture
) -> None:
    saga = SagaPlan("checkout", (step("deduct"), with_request(step("charge"), build_request)))
    async with running_scheduler(sagas=[saga]) as harness:
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 1)
        events = [
            (event.description, event.detail) for event in saga_events(await harness.load("o1"))
        ]

    message = f"the request function of step charge failed with {cause}"
    assert ("charge rejected: request-failed", message) in events
    assert ("compensation started: request-failed", "") in events
    assert harness.shop.calls == ["o1 deduct.do", "o1 deduct.undo"]
    assert count_tracebacks(caplog) == 1


@pytest.mark.parametrize(
    ("error", "code", "tracebacks"),
    [
        (KeyError("price"), "request-failed", 1),
        (RejectedError("too late", code="expired"), "expired", 0),
    ],
)
async def test_step_is_compensated_if_it_was_sent_before_its_request_function_failed(
    error: Exception, code: str, tracebacks: int, caplog: pytest.LogCaptureFixture
) -> None:
    saga = SagaPlan(
        "checkout", (step("deduct"), with_request(step("charge"), raising(error, after_calls=1)))
    )
    async with running_scheduler(network=lose_charge_response, sagas=[saga]) as harness:
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 1)

    assert [(state.outcome, state.undo and state.undo.code) for _, state in harness.stopped] == [
        ("compensated", code)
    ]
    assert (
        harness.shop.action_counts["o1", "charge"],
        harness.shop.active_effects("o1", "charge"),
    ) == (1, 0)
    assert count_tracebacks(caplog) == tracebacks


@pytest.mark.parametrize(
    ("earlier", "failing", "requests_sent"),
    [(pivot("confirm"), retriable("charge"), 0), (step("deduct"), pivot("charge", attempts=4), 1)],
    ids=["after the pivot", "pivot in doubt"],
)
async def test_failed_request_function_parks_a_saga_that_cannot_compensate(
    earlier: Step, failing: Step, requests_sent: int, caplog: pytest.LogCaptureFixture
) -> None:
    saga = SagaPlan(
        "checkout",
        (earlier, with_request(failing, raising(KeyError("price"), after_calls=requests_sent))),
    )
    async with running_scheduler(network=lose_charge_response, sagas=[saga]) as harness:
        harness.start("o1", saga=saga)
        await advance_time(harness.clock, 2)

    ((_, state),) = harness.stopped
    assert "request-failed: the request function of step charge failed with KeyError" in (
        state.parked or ""
    )
    assert not harness.shop.compensation_counts
    assert count_tracebacks(caplog) == 1


async def attempt(activity: Activity, participant: FakeParticipant) -> object:
    saga = SagaPlan("checkout", (Step("confirm", activity, kind=StepKind.PIVOT),))
    async with running_scheduler() as harness:
        invoker = StepInvoker({LOCAL: participant, "shop": participant}, harness.clock)
        return await invoker.attempt(
            harness.instance("o1"), saga, SagaState(), DoStepInstruction("confirm", 1, 0)
        )


async def test_timeout_of_a_local_step_is_left_to_its_participant() -> None:
    async def respond_late(_: Activity, __: ActivityAttempt, ___: DeliverCommandCallback) -> None:
        await work_for(0.01)

    assert await attempt(
        LocalActivity("confirm", timeout_seconds=0.001), FakeParticipant(respond_late)
    ) == StepDone("confirm")


async def test_timeout_error_of_a_step_is_not_reported_as_a_missing_response() -> None:
    async def time_out(_: Activity, __: ActivityAttempt, ___: DeliverCommandCallback) -> None:
        raise TimeoutError("the disk is slow")

    entry = await attempt(remote("confirm"), FakeParticipant(time_out))

    assert isinstance(entry, StepFailed)
    assert entry.message == "call-failed: TimeoutError"


@pytest.mark.parametrize(
    ("outcome", "entry_type"),
    [
        pytest.param({"text": HUGE}, StepFailed, id="huge result"),
        pytest.param({"text": "\ud800"}, StepFailed, id="surrogate in result"),
        pytest.param({"text": "a\0b"}, StepFailed, id="NUL in result"),
        pytest.param(RejectedError(HUGE), StepRejected, id="huge rejection"),
        pytest.param(RejectedError("\0\ud800", code="a\0b"), StepRejected, id="odd rejection"),
        pytest.param(UnavailableError("\ud800" + HUGE), StepFailed, id="odd fault"),
        pytest.param(ValueError("a\0b"), StepFailed, id="NUL in a bug"),
    ],
)
async def test_log_entry_is_small_and_storable(outcome: object, entry_type: type) -> None:
    async def respond(*_: object) -> object:
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    entry = await attempt(remote("confirm"), FakeParticipant(respond))

    assert type(entry) is entry_type
    assert len(msgspec.json.encode(entry)) < 10_000
    assert not contains_nul(entry)
