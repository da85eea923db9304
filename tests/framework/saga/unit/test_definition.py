"""Tests of saga definitions, whose validation rejects a saga that could stay half-finished or never end."""

import math
from dataclasses import replace

import pytest

from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.declaration.definition import (
    MAX_ATTEMPTS,
    InvalidSagaDefinitionError,
    SagaPlan,
    Step,
)
from tests.framework.saga.unit.step_builders import pivot, remote, retriable, step

VALID_STEPS = (step("deduct"), step("charge"), pivot("confirm"), retriable("notify"))


def test_group_may_have_the_same_name_as_a_step() -> None:
    assert len(SagaPlan("checkout", (step("a"), step("b", group="a"))).groups()) == 2


@pytest.mark.parametrize(
    ("steps", "problem"),
    [
        ((step("deduct"), step("deduct")), "step names must be unique"),
        (
            (step("a", group="g"), step("b"), step("c", group="g")),
            "the steps of a group must be adjacent",
        ),
        ((Step("deduct", remote("deduct")),), "cannot compensate deduct"),
        ((replace(step("deduct"), name=""),), "must not be empty or contain a colon or dot"),
        ((replace(step("deduct"), name="a.b"),), "must not be empty or contain a colon or dot"),
        ((replace(step("deduct"), retry=RetryPolicy(max_attempts=0)),), "max_attempts must be"),
        (
            (replace(step("deduct"), retry=RetryPolicy(max_attempts=MAX_ATTEMPTS + 1)),),
            "max_attempts must be",
        ),
        (
            (replace(step("deduct"), undo_retry=RetryPolicy(max_attempts=0)),),
            "max_attempts must be",
        ),
        (
            (replace(step("deduct"), retry=RetryPolicy(first_delay_seconds=math.inf)),),
            "retry delays must be",
        ),
        (
            (replace(step("deduct"), retry=RetryPolicy(max_delay_seconds=-1)),),
            "retry delays must be",
        ),
        ((replace(step("deduct"), do=remote("deduct", math.inf)),), "timeout_seconds must be"),
        ((replace(step("deduct"), undo=remote("restock", 0)),), "timeout_seconds must be"),
        ((replace(step("deduct"), do=remote("deduct", math.nan)),), "timeout_seconds must be"),
    ],
)
def test_invalid_definition_is_rejected(steps: tuple[Step, ...], problem: str) -> None:
    with pytest.raises(InvalidSagaDefinitionError, match=problem):
        SagaPlan("checkout", steps)


def test_concurrency_limit_must_be_positive() -> None:
    assert SagaPlan("checkout", VALID_STEPS, max_concurrency=1).max_concurrency == 1
    with pytest.raises(InvalidSagaDefinitionError, match="max_concurrency must be at least 1"):
        SagaPlan("checkout", VALID_STEPS, max_concurrency=0)


def test_all_validation_problems_are_reported_together() -> None:
    with pytest.raises(
        InvalidSagaDefinitionError,
        match="step names must be unique; step deduct: timeout_seconds must be",
    ):
        SagaPlan("checkout", (step("deduct"), replace(step("deduct"), do=remote("deduct", 0))))


def test_retry_delay_doubles_up_to_the_maximum() -> None:
    retry = RetryPolicy(max_attempts=9, first_delay_seconds=0.1, max_delay_seconds=1.0)
    assert [retry.delay_seconds(attempt) for attempt in range(1, 8)] == [
        0,
        0.1,
        0.2,
        0.4,
        0.8,
        1.0,
        1.0,
    ]
    assert retry.delay_seconds(1000) == 1.0
