"""Builders for the steps of small test sagas. All commands go to one participant, `shop`."""

from collections.abc import Mapping
from typing import Any

from dockyard.saga.definition import NOTHING_TO_UNDO, CommandFactory, RetryPolicy, SagaCommand, Step, StepKind


def command(name: str) -> CommandFactory:
    def make(_id: str, body: Any, _: Mapping[str, Any]) -> SagaCommand:
        return SagaCommand("shop", name, "t1", body)

    return make


def step(
    name: str, kind: StepKind = StepKind.COMPENSATABLE, *, attempts: int = 2, undo_attempts: int = 2, group: str = ""
) -> Step:
    undo = command(f"undo-{name}") if kind is StepKind.COMPENSATABLE else None
    return Step(
        name,
        command(name),
        undo,
        kind,
        RetryPolicy(attempts_max=attempts),
        RetryPolicy(attempts_max=undo_attempts),
        group=group,
    )


def without_compensation(name: str, attempts: int = 2) -> Step:
    return Step(name, command(name), NOTHING_TO_UNDO, retry=RetryPolicy(attempts_max=attempts))


def pivot(name: str, attempts: int = 2) -> Step:
    return step(name, StepKind.PIVOT, attempts=attempts)


def retriable(name: str, attempts: int = 2) -> Step:
    return step(name, StepKind.RETRIABLE, attempts=attempts)
