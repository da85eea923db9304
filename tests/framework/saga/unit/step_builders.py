"""Builders for the steps of small test sagas. All commands go to one participant, `shop`."""

from dataclasses import dataclass

from dockyard import Action
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.declaration.definition import (
    NOTHING_TO_UNDO,
    TIMEOUT_SECONDS,
    RemoteActivity,
    Step,
    StepKind,
)


@dataclass
class Request:
    """The request type of every action of `shop`."""


def remote(name: str, timeout_seconds: float = TIMEOUT_SECONDS) -> RemoteActivity:
    return RemoteActivity(
        Action("shop", name, request=Request), name, timeout_seconds=timeout_seconds
    )


def step(
    name: str,
    kind: StepKind = StepKind.COMPENSATABLE,
    *,
    attempts: int = 2,
    undo_attempts: int = 2,
    group: str = "",
) -> Step:
    undo = remote(f"undo-{name}") if kind is StepKind.COMPENSATABLE else None
    return Step(
        name,
        remote(name),
        undo,
        kind,
        RetryPolicy(max_attempts=attempts),
        RetryPolicy(max_attempts=undo_attempts),
        group=group,
    )


def without_compensation(name: str, attempts: int = 2) -> Step:
    return Step(name, remote(name), NOTHING_TO_UNDO, retry=RetryPolicy(max_attempts=attempts))


def pivot(name: str, attempts: int = 2) -> Step:
    return step(name, StepKind.PIVOT, attempts=attempts)


def retriable(name: str, attempts: int = 2) -> Step:
    return step(name, StepKind.RETRIABLE, attempts=attempts)
