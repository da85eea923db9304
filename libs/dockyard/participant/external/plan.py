"""The pure state machine that decides which call to an outside system a command needs next.

A step has at most one started call. A command that depends on an unfinished call waits for it, and the runtime repeats
that call to learn its outcome. An action is therefore never compensated while it is in doubt. One that was certainly
never processed is dropped instead.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto

from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import Operation


class CallKind(StrEnum):
    """The functions of an external action, each of which calls the outside system."""

    EXECUTE = "execute"
    COMPENSATE = "compensate"
    TRY = "try"
    CONFIRM = "confirm"
    CANCEL = "cancel"
    CANCEL_IN_DOUBT = "cancel-in-doubt"
    CANCEL_PENDING = "cancel-pending"
    POLL = "poll"


FORWARD_KINDS = frozenset({CallKind.EXECUTE, CallKind.TRY})
# The calls that have an idempotency key of their own. Its lifetime matters only once an attempt is in doubt.
KINDS_WITH_OWN_KEY = FORWARD_KINDS | {CallKind.COMPENSATE, CallKind.CONFIRM, CallKind.CANCEL}


class ActionStatus(Enum):
    """The outcome of a step's action, according to its idempotency record."""

    NOT_STARTED = auto()
    IN_DOUBT = auto()
    REJECTED = auto()
    SUCCEEDED = auto()


@dataclass(frozen=True, slots=True)
class StepState:
    """What the database records about one step of a distributed transaction.

    Attributes:
        action: The outcome of the step's action.
        is_held: True if the action's hold has not been released.
        is_undo_requested: True if a compensation has arrived, even one that is still waiting.
        started: The unfinished call of each operation that has one.
        is_pending: True if the outside system has accepted the action, which is in doubt until that system decides.
        is_unprocessed: True if the action is unfinished, and no attempt is in flight or can have had an effect.
    """

    action: ActionStatus = ActionStatus.NOT_STARTED
    is_held: bool = False
    is_undo_requested: bool = False
    started: Mapping[Operation, CallKind] = field(default_factory=dict)
    is_pending: bool = False
    is_unprocessed: bool = False


@dataclass(frozen=True, slots=True)
class StartCall:
    """The decision to record a new call and then make it."""

    kind: CallKind


@dataclass(frozen=True, slots=True)
class RepeatCall:
    """The decision to make the command's unfinished call again."""


@dataclass(frozen=True, slots=True)
class WaitFor:
    """The decision to finish another operation of the same step first, and then to decide again.

    With `cancel_first`, that operation is a pending action, which the outside system must be asked to cancel.
    """

    operation: Operation
    cancel_first: bool = False


class NoCall(Enum):
    """The decisions that complete a command without calling the outside system."""

    # The action is not in effect, or is being compensated.
    NO_EFFECT = auto()
    # The action is in effect and needs no confirm.
    ALREADY_FINAL = auto()
    HOLD_NOT_FOUND = auto()
    # The action was never processed and is no longer wanted, so it is rejected first.
    DROP_ACTION = auto()


Decision = StartCall | RepeatCall | WaitFor | NoCall


def decide(
    operation: Operation, mode: ExecutionMode, step: StepState, *, can_cancel_in_doubt: bool
) -> Decision:
    """Decide what to do for a command that has no stored result yet."""
    if step.is_unprocessed and (step.is_undo_requested or operation is Operation.UNDO):
        return NoCall.DROP_ACTION
    if operation in step.started:
        return RepeatCall()

    match operation:
        case Operation.DO:
            return StartCall(CallKind.EXECUTE if mode is ExecutionMode.IMMEDIATE else CallKind.TRY)
        case Operation.CONFIRM:
            return _decide_confirm(step)
        case Operation.UNDO:
            return _decide_undo(step, can_cancel_in_doubt=can_cancel_in_doubt)


def _decide_confirm(step: StepState) -> Decision:
    if step.action in {ActionStatus.NOT_STARTED, ActionStatus.REJECTED}:
        return NoCall.HOLD_NOT_FOUND
    if step.is_undo_requested:
        return NoCall.NO_EFFECT
    if step.action is ActionStatus.IN_DOUBT:
        return WaitFor(Operation.DO)

    return StartCall(CallKind.CONFIRM) if step.is_held else NoCall.ALREADY_FINAL


def _decide_undo(step: StepState, *, can_cancel_in_doubt: bool) -> Decision:
    if step.action in {ActionStatus.NOT_STARTED, ActionStatus.REJECTED}:
        return NoCall.NO_EFFECT

    if step.is_pending:
        return WaitFor(Operation.DO, cancel_first=True)
    if step.action is ActionStatus.IN_DOUBT:
        is_try = step.started.get(Operation.DO) is CallKind.TRY
        if is_try and can_cancel_in_doubt:
            return StartCall(CallKind.CANCEL_IN_DOUBT)
        return WaitFor(Operation.DO)

    if Operation.CONFIRM in step.started:
        return WaitFor(Operation.CONFIRM)
    return StartCall(CallKind.CANCEL if step.is_held else CallKind.COMPENSATE)
