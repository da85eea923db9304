"""The list of the points at which a crash could leave a saga half done."""

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from dockyard.core.context import commit_failpoints
from dockyard.core.execution_mode import ExecutionMode
from dockyard.execution.barrier import Operation
from dockyard.participant.external.executor import call_failpoints
from dockyard.participant.two_phase import AFTER_COMMIT, AFTER_PREPARE, BEFORE_COMMIT, BEFORE_PREPARE
from dockyard.saga.builder import Saga, compile_saga
from dockyard.saga.compiler import CompiledSaga
from dockyard.saga.definition import RemoteActivity, Step, StepKind, WaitActivity
from dockyard.saga.writer import WAIT_WRITES, selection_writes


def crash_points(
    saga: Saga[Any],
    *,
    coordinator: str,
    compensating: bool = False,
    skipped: Collection[str] = (),
    suspends: bool | None = None,
) -> list[tuple[str, str]]:
    """List the crash points that one run of a saga passes, as `(service, point)` pairs for `RunningSystem.crash_at`.

    The points lie before and after the commit that starts the saga, each step, each durable write to the saga log, and
    each participant's first commit, and the call and both commits of each external step. `ParticipantContract` covers
    the participants' later commits. If a run passes a point twice, as the items of a `for_each` step do, the service is
    killed the first time.

    Args:
        saga: A saga, or its `as_tcc()` or `as_two_phase()` variant. All its steps must be declared.
        coordinator: The name of the service that runs the saga.
        compensating: List the points of the way back instead: the wake-up, the decision to compensate, each
            compensation, and the end. The test must make the saga fail after all steps that are not `skipped`.
        skipped: The names of the steps that the run does not send: their condition is false, they have no items, or the
            saga fails before them.
        suspends: Whether the saga is suspended. Defaults to True if it has a wait or a sleep that is not skipped. Pass
            False if the signal comes early, and True if an action is pending.

    Raises:
        ValueError: If the saga has no step with one of the names in `skipped`.
    """
    compiled = compile_saga(saga, coordinator)
    steps = _without_skipped(compiled, skipped)
    if compensating:
        steps = [step for step in steps if step.kind is StepKind.COMPENSATABLE]
    if suspends is None:
        suspends = any(isinstance(step.do, WaitActivity) for step in steps)
    if compensating:
        activities = [f"call:{step.name}.undo" for step in reversed(steps) if step.compensation]
        events = [*(["write:WokeUp"] if suspends else []), "write:UndoDecided", *activities, "write:Ended"]
        points = [*_around(*events), *_external_points(coordinator, steps, Operation.UNDO)]
        return [(coordinator, point) for point in points]
    # The first step of every plan does nothing.
    activities = [f"call:{step.name}.do" for step in steps[1:]]
    writes = [*selection_writes(compiled.plan), *(WAIT_WRITES if suspends else ()), "PivotDecided", "Ended"]
    points = [*commit_failpoints(coordinator), *_around(*activities, *(f"write:{write}" for write in writes))]
    points += _external_points(coordinator, steps, Operation.DO)
    return list(dict.fromkeys([*((coordinator, point) for point in points), *_participant_points(steps)]))


def _without_skipped(saga: CompiledSaga, skipped: Collection[str]) -> list[Step]:
    declared = saga.declaration.steps
    if unknown := [name for name in skipped if name not in declared]:
        raise ValueError(f"saga {saga.plan.name} has no step {unknown[0]}: choose from {', '.join(declared)}")
    names = {declared[name].name_in(saga.mode) for name in skipped}
    return [step for step in saga.plan.steps if names.isdisjoint({step.name, step.first_phase})]


def _around(*events: str) -> list[str]:
    return [f"saga.{when}-{event}" for event in events for when in ("before", "after")]


def _external_points(coordinator: str, steps: Iterable[Step], operation: Operation) -> Iterator[str]:
    """Yield the points around each external step's call, and around the commits of its intent and its result."""
    commits, calls = commit_failpoints(coordinator), call_failpoints(coordinator)
    for step in steps:
        if step.is_external and (operation is Operation.DO or step.compensation):
            for point in (*commits, *calls, *(f"{calls[1]},{commit}" for commit in commits)):
                yield f"saga.before-call:{step.name}.{operation},{point}"


def _participant_points(steps: Iterable[Step]) -> Iterator[tuple[str, str]]:
    for activity in (step.do for step in steps if isinstance(step.do, RemoteActivity)):
        service = activity.action.participant
        if activity.mode is not ExecutionMode.PREPARE:
            points = commit_failpoints(service)
        else:
            points = (
                (BEFORE_PREPARE, AFTER_PREPARE) if activity.operation is Operation.DO else (BEFORE_COMMIT, AFTER_COMMIT)
            )
        yield from ((service, point) for point in points)
