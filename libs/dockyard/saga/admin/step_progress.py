"""The progress of each step of a saga, derived from its plan and its log."""

from dockyard.saga.admin.rules import SagaTarget
from dockyard.saga.admin.types import StepProgress, StepStatus
from dockyard.saga.definition import RemoteCall, Step, StepKind
from dockyard.saga.state_machine import (
    RunStepInstruction,
    UndoStepInstruction,
    next_actions,
    steps_to_compensate,
)


def describe_steps(coordinator: str, target: SagaTarget) -> tuple[StepProgress, ...]:
    """Return the progress of all steps of a saga, in order. `coordinator` is the service that runs its local steps."""
    groups = enumerate(target.saga.plan.groups())
    return tuple(_describe_step(coordinator, target, stage, step) for stage, group in groups for step in group)


def _describe_step(coordinator: str, target: SagaTarget, stage: int, step: Step) -> StepProgress:
    return StepProgress(
        name=step.name,
        service=step.do.action.participant if isinstance(step.do, RemoteCall) else coordinator,
        stage=stage,
        is_pivot=step.kind is StepKind.PIVOT,
        status=_action_status(target, step),
        compensation=_compensation_status(target, step),
        detail=_last_error(target, step),
    )


def _last_error(target: SagaTarget, step: Step) -> str:
    progress, undo = target.state.step_state(step.name), target.state.undo
    if progress.undone:
        # The step's own message may be that of a compensation attempt, which no longer matters.
        return undo.message if undo and (undo.step, undo.code) == (step.name, progress.code) else ""
    return progress.message if not progress.done or progress.undo_failures or progress.unreachable else ""


def _action_status(target: SagaTarget, step: Step) -> StepStatus:
    state, progress = target.state, target.state.step_state(step.name)
    if progress.done or progress.rejected:
        return "done" if progress.done else "rejected"
    if _is_next(target, step, RunStepInstruction):
        return "running"
    if progress.code:
        return "failed"
    if state.undo is None and state.outcome is None:
        return "waiting"
    return "unknown" if state.log_may_lag and step.kind is StepKind.COMPENSATABLE else "not-run"


def _compensation_status(target: SagaTarget, step: Step) -> StepStatus | None:
    state, progress = target.state, target.state.step_state(step.name)
    if progress.undone:
        return "done"
    if step not in steps_to_compensate(target.saga.plan, state):
        return None
    if _is_next(target, step, UndoStepInstruction):
        return "running"
    if progress.undo_failures:
        return "failed"
    return "waiting" if state.outcome is None else "not-run"


def _is_next(target: SagaTarget, step: Step, kind: type[RunStepInstruction] | type[UndoStepInstruction]) -> bool:
    actions = next_actions(target.saga.plan, target.state)
    return any(isinstance(action, kind) and action.step == step.name for action in actions)
