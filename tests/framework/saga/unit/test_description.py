"""Tests of the description of a saga's steps, and of the differences between two descriptions."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from dockyard import Action, RetryPolicy, Saga, SagaRun, Transaction
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.declaration.description import StepDescription, describe_steps, find_differences
from tests.framework.saga.unit.step_builders import Request


@dataclass
class Trip:
    city: str


ROOM = Action("hotels", "room", request=Trip)
SEAT = Action("flights", "seat", request=Trip)
Declare = Callable[[Saga[Trip]], object]


def request(run: SagaRun[Trip]) -> Trip:
    return run.input


async def close(tx: Transaction, run: SagaRun[Trip]) -> None:
    pass


def sequence(*actions: Action[Trip, None], **last_options: Any) -> Declare:
    def declare(saga: Saga[Trip]) -> None:
        for action in actions:
            saga.step(action, request, **(last_options if action is actions[-1] else {}))

    return declare


def parallel(*actions: Action[Trip, None]) -> Declare:
    def declare(saga: Saga[Trip]) -> None:
        with saga.parallel():
            sequence(*actions)(saga)

    return declare


def describe(*declarations: Declare, as_tcc: bool = False) -> list[StepDescription]:
    saga = Saga("trip", input=Trip)
    for declare in declarations:
        declare(saga)
    return describe_steps(compile_saga(saga.as_tcc() if as_tcc else saga).plan)


@pytest.mark.parametrize(
    ("changed", "difference"),
    [
        ([sequence(ROOM)], "step seat was removed"),
        ([sequence(ROOM, SEAT, name="fly")], "step fly was added"),
        ([sequence(SEAT, ROOM)], "from [start, room, seat, decide] to [start, seat, room, decide]"),
        ([parallel(ROOM, SEAT)], "to [start, room + seat, decide]"),
        ([sequence(ROOM, SEAT, pivot=True)], "step seat changed from compensatable to pivot"),
        ([sequence(ROOM, SEAT, compensate=False)], "the compensation of step seat was removed"),
        (
            [sequence(ROOM, Action("trains", "seat", request=Trip))],
            "to trains.seat (do, immediate)",
        ),
        (
            [sequence(ROOM), lambda saga: saga.local(name="seat", compensate=False)(close)],
            "to a local function",
        ),
        (
            [sequence(ROOM, SEAT), lambda saga: saga.on_failure(close)],
            "the `on_failure` function was added",
        ),
    ],
)
def test_changed_steps_are_named(changed: list[Declare], difference: str) -> None:
    assert difference in "; ".join(
        find_differences(describe(sequence(ROOM, SEAT)), describe(*changed))
    )


def test_renamed_pivot_of_a_tcc_transaction_is_a_difference() -> None:
    async def finish(tx: Transaction, run: SagaRun[Trip]) -> None:
        pass

    old = describe(sequence(ROOM), lambda saga: saga.pivot(close), as_tcc=True)
    new = describe(sequence(ROOM), lambda saga: saga.pivot(finish), as_tcc=True)

    assert find_differences(old, new) == [
        "the idempotency key of step decide-confirm changed from close to finish"
    ]


def test_timeouts_retries_and_the_order_inside_a_parallel_block_are_not_described() -> None:
    tuned = sequence(ROOM, SEAT, timeout_seconds=1, retry=RetryPolicy(max_attempts=2))

    assert describe(tuned) == describe(sequence(ROOM, SEAT))
    assert describe(parallel(ROOM, SEAT)) == describe(parallel(SEAT, ROOM))


def test_description_survives_json() -> None:
    steps = describe(parallel(ROOM, SEAT), as_tcc=True)

    assert json.loads(json.dumps(steps)) == steps
    assert find_differences(json.loads(json.dumps(steps)), steps) == []


def test_conditions_item_lists_and_the_kind_of_a_wait_belong_to_a_version() -> None:
    def declare(*, is_changed: bool) -> list[StepDescription]:
        saga = Saga("loan", input=Request)
        action = Action("bank", "check", request=Request)
        if is_changed:
            saga.for_each(action, lambda run: [], key=str, max_items=1)
            saga.sleep("approval", timedelta(days=1))
        else:
            saga.step(action, lambda run: run.input, when=lambda run: True)
            saga.wait("approval", signal=Request, timeout=timedelta(days=3))
        return describe_steps(compile_saga(saga).plan)

    assert find_differences(declare(is_changed=False), declare(is_changed=True)) == [
        "step check changed from `when` to `for_each`",
        "step approval changed from a wait for a signal to a sleep",
    ]
