"""The list of the points at which a crash could leave a saga half done."""

from collections.abc import Iterator
from typing import Any

from dockyard.core.context import commit_failpoints
from dockyard.core.execution_mode import ExecutionMode
from dockyard.execution.barrier import Operation
from dockyard.participant.two_phase import AFTER_COMMIT, AFTER_PREPARE, BEFORE_COMMIT, BEFORE_PREPARE
from dockyard.saga.builder import Saga
from dockyard.saga.compiler import CompiledSaga


def crash_points(saga: Saga[Any], *, coordinator: str, compensating: bool = False) -> list[tuple[str, str]]:
    """List the crash points that one run of a saga passes, as `(service, point)` pairs for `RunningSystem.crash_at`.

    The points lie before and after the commit that starts the saga, each step, each durable write to the saga log, and
    each participant's first commit. `ParticipantContract` covers the participants' later commits.

    Args:
        saga: A saga, or its `as_tcc()` or `as_two_phase()` variant. All its steps must be declared.
        coordinator: The name of the service that runs the saga.
        compensating: List the points of the way back instead: the decision to compensate, each compensation, and the
            end. The test must make the pivot reject, or the last step if there is no pivot, so that all of them run.
    """
    compiled = saga.compile()
    if compensating:
        calls = [f"call:{step.name}.undo" for step in reversed(compiled.plan.steps) if step.compensation]
        return [(coordinator, point) for point in _around("write:UndoDecided", *calls, "write:Ended")]
    # The first step of every plan does nothing.
    calls = [f"call:{step.name}.do" for step in compiled.plan.steps[1:]]
    points = [*commit_failpoints(coordinator), *_around(*calls, "write:PivotDecided", "write:Ended")]
    return [*((coordinator, point) for point in points), *dict.fromkeys(_participant_points(compiled))]


def _around(*events: str) -> list[str]:
    return [f"saga.{when}-{event}" for event in events for when in ("before", "after")]


def _participant_points(saga: CompiledSaga) -> Iterator[tuple[str, str]]:
    for call in saga.remote_calls:
        service = call.action.participant
        if call.mode is not ExecutionMode.PREPARE:
            points = commit_failpoints(service)
        else:
            points = (
                (BEFORE_PREPARE, AFTER_PREPARE) if call.operation is Operation.DO else (BEFORE_COMMIT, AFTER_COMMIT)
            )
        yield from ((service, point) for point in points)
