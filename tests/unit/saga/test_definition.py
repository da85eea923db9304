"""A saga that could be left half-done, or never end, cannot be defined."""

import math
from dataclasses import replace

import pytest

from libs.saga.definition import ATTEMPTS_MAX, NOTHING_TO_UNDO, InvalidSagaError, RetryPolicy, Saga, Step, StepKind
from tests.unit.saga.step_builders import command, pivot, retriable, step

VALID_STEPS = (step("take"), step("charge"), pivot("confirm"), retriable("tell"))


def test_compensatable_pivot_retriable_order_is_valid() -> None:
    saga = Saga("checkout", VALID_STEPS)
    assert saga.groups() == tuple((item,) for item in VALID_STEPS)
    assert saga.step("charge") is VALID_STEPS[1]


def test_adjacent_steps_with_the_same_group_run_together() -> None:
    both = (step("take", group="reserve"), step("hold", group="reserve"))
    assert Saga("checkout", (*both, pivot("confirm"))).groups()[0] == both


def test_group_may_have_the_same_name_as_a_step() -> None:
    assert len(Saga("checkout", (step("a"), step("b", group="a"))).groups()) == 2


def test_nothing_to_undo_step_has_no_compensation() -> None:
    check = Step("check", command("check"), NOTHING_TO_UNDO)
    assert Saga("checkout", (check,)).step("check").compensation is None


@pytest.mark.parametrize(
    ("steps", "problem"),
    [
        ((), "it has no step"),
        ((step("take"), step("take")), "two steps have one name"),
        ((pivot("confirm"), step("take")), "not in the order compensatable, pivot, retriable"),
        ((retriable("tell"), pivot("confirm")), "not in the order compensatable, pivot, retriable"),
        ((pivot("confirm"), pivot("ship")), "two pivots"),
        ((step("a", group="g"), step("b"), step("c", group="g")), "the steps of a group do not stand together"),
        ((step("a", group="g"), replace(pivot("b"), group="g")), "a group mixes kinds"),
        ((Step("take", command("take")),), "step take is compensatable and has no undo"),
        ((Step("tell", command("tell"), command("untell"), StepKind.RETRIABLE),), "is never undone, yet has an undo"),
        ((replace(step("take"), name=""),), "is empty or holds a colon or dot"),
        ((replace(step("take"), name="a.b"),), "is empty or holds a colon or dot"),
        ((replace(step("take"), retry=RetryPolicy(attempts_max=0)),), "no limit of attempts"),
        ((replace(step("take"), retry=RetryPolicy(attempts_max=ATTEMPTS_MAX + 1)),), "no limit of attempts"),
        ((replace(step("take"), undo_retry=RetryPolicy(attempts_max=0)),), "no limit of attempts"),
        ((replace(step("take"), retry=RetryPolicy(first_delay_seconds=math.inf)),), "a delay without limit"),
        ((replace(step("take"), retry=RetryPolicy(delay_seconds_max=-1)),), "a delay without limit"),
        ((replace(step("take"), timeout_seconds=math.inf),), "has no time limit"),
        ((replace(step("take"), timeout_seconds=0),), "has no time limit"),
        ((replace(step("take"), timeout_seconds=math.nan),), "has no time limit"),
    ],
)
def test_invalid_definition_is_rejected(steps: tuple[Step, ...], problem: str) -> None:
    with pytest.raises(InvalidSagaError, match=problem):
        Saga("checkout", steps)


def test_concurrency_limit_must_be_positive() -> None:
    assert Saga("checkout", VALID_STEPS, concurrency_max=1).concurrency_max == 1
    with pytest.raises(InvalidSagaError, match="none of it may run"):
        Saga("checkout", VALID_STEPS, concurrency_max=0)


def test_all_validation_problems_are_reported_together() -> None:
    with pytest.raises(InvalidSagaError, match="two steps have one name; step take has no time limit"):
        Saga("checkout", (step("take"), replace(step("take"), timeout_seconds=0)))


def test_retry_delay_doubles_up_to_the_maximum() -> None:
    retry = RetryPolicy(attempts_max=9, first_delay_seconds=0.1, delay_seconds_max=1.0)
    assert [retry.delay_seconds(attempt) for attempt in range(1, 8)] == [0, 0.1, 0.2, 0.4, 0.8, 1.0, 1.0]
    assert retry.delay_seconds(1000) == 1.0
