"""Model of one external action that an outside system decides later, for the model checker. See ADR 11.

The production `StepRecords.state` and `decide` choose each call. The transactions around them are modelled after
`CallRecorder`, and the order of the steps after `ExternalExecutor`. Each transaction and each call is one transition,
so other replicas and the outside system can act between any two, and a replica can crash after any of them.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from typing import NamedTuple

from dockyard import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.external import plan
from dockyard.participant.external.call_table import StepRecords, UnfinishedCall
from dockyard.participant.external.plan import (
    CallKind,
    NoCall,
    RepeatCall,
    StartCall,
    StepState,
    WaitFor,
)
from shop.actions import CHARGE
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    REJECTION,
    SUCCESS,
)

DO, UNDO = Operation.DO, Operation.UNDO


class Outside(StrEnum):
    """The state of the request at the outside system, which recognises a repeated call."""

    UNKNOWN = "unknown"
    PENDING = "pending"
    ABANDONED = "pending for ever"
    SUCCEEDED = "succeeded"
    REJECTED = "rejected"
    COMPENSATED = "compensated"


class Row(StrEnum):
    """The state of one command in the database."""

    NONE = "none"
    WAITING = "waiting"
    STARTED = "started"
    PENDING = "pending"
    SUCCEEDED = "succeeded"
    REJECTED = "rejected"


class Step(StrEnum):
    """A transaction or a call that a replica makes for a command."""

    BEGIN_DO = "begins the action"
    EXECUTE = "calls the action"
    FINISH_DO = "stores the action's answer"
    BEGIN_UNDO = "begins the compensation"
    CANCEL = "calls cancel_pending"
    COMPENSATE = "calls the compensation"
    FINISH_UNDO = "stores the compensation's result"


UNDECIDED = frozenset({Outside.PENDING, Outside.ABANDONED})
FINISHED = frozenset({Row.SUCCEEDED, Row.REJECTED})
UNFINISHED = frozenset({Row.WAITING, Row.STARTED, Row.PENDING})
CALL_STEPS = {DO: (Step.EXECUTE, Step.FINISH_DO), UNDO: (Step.COMPENSATE, Step.FINISH_UNDO)}
# A compensation that waits repeats the action, and then decides again.
WAIT_STEPS = (Step.BEGIN_DO, Step.BEGIN_UNDO)


class Attempt(NamedTuple):
    """The memory of a replica that works on a command.

    Attributes:
        steps: What it has yet to do.
        answer: The outside system's answer that it has not stored yet.
        is_stale: True if a refresh has committed since it began the action.
    """

    steps: tuple[Step, ...]
    answer: Row = Row.NONE
    is_stale: bool = False


class ActionBudget(NamedTuple):
    """The number of messages that may still arrive. Crashes, failed calls and polls are not limited."""

    dos: int = 0
    undos: int = 0
    webhooks: int = 0


class ActionState(NamedTuple):
    """One state of the model. `is_announced` is true if a webhook has arrived after the outside system's decision."""

    budget: ActionBudget
    do: Row = Row.NONE
    undo: Row = Row.NONE
    outside: Outside = Outside.UNKNOWN
    attempts: tuple[Attempt, ...] = ()
    is_poll_due: bool = False
    is_announced: bool = False

    @property
    def is_idle(self) -> bool:
        return not self.attempts and not {self.do, self.undo} & UNFINISHED

    def with_attempt(self, attempt: Attempt) -> ActionState:
        """Add an attempt, unless it has ended. Replicas are interchangeable, so attempts are kept sorted."""
        return (
            self._replace(attempts=tuple(sorted((*self.attempts, attempt))))
            if attempt.steps
            else self
        )


Transitions = Iterator[tuple[str, ActionState]]


@dataclass
class PendingActionModel:
    """A model of one step at a participant.

    Attributes:
        budget: The commands and webhooks that may arrive, in any order.
        replicas: How many attempts can run at once.
        can_cancel: True if the action declares `cancel_pending`.
        may_never_decide: True if the outside system may leave the action pending until it is cancelled.
        has_operator: True if an operator may resolve a call. Parking needs no transition: it only prevents attempts.
    """

    budget: ActionBudget
    replicas: int = 1
    can_cancel: bool = True
    may_never_decide: bool = False
    has_operator: bool = False

    def initial_state(self) -> ActionState:
        return ActionState(self.budget)

    def successors(self, node: ActionState) -> Transitions:
        budget = node.budget
        if len(node.attempts) < self.replicas:
            if budget.dos:
                yield (
                    "DO arrives",
                    self._start(node._replace(budget=budget._replace(dos=budget.dos - 1)), DO),
                )
            if budget.undos:
                yield (
                    "UNDO arrives",
                    self._start(
                        node._replace(budget=budget._replace(undos=budget.undos - 1)), UNDO
                    ),
                )
            if node.do in UNFINISHED:
                yield "a poll or recovery repeats the action", self._start(node, DO)
            if node.undo in UNFINISHED:
                yield "recovery repeats the compensation", self._start(node, UNDO)
        for index, attempt in enumerate(node.attempts):
            others = node._replace(attempts=node.attempts[:index] + node.attempts[index + 1 :])
            yield "a replica crashes, or its call fails", others
            for after, rest in self._advance(
                others, attempt.steps[0], attempt._replace(steps=attempt.steps[1:])
            ):
                yield f"a replica {attempt.steps[0]}", after.with_attempt(rest)
        yield from self._outside_steps(node)
        if self.has_operator:
            yield from self._operator_steps(node)

    def decide(self, operation: Operation, step: StepState) -> plan.Decision:
        return plan.decide(operation, ExecutionMode.IMMEDIATE, step, can_cancel_in_doubt=False)

    def begin(
        self, node: ActionState, operation: Operation
    ) -> tuple[ActionState, tuple[Step, ...]]:
        """Return the state after `CallRecorder.begin`, and the steps that the command needs next."""
        if getattr(node, operation) in FINISHED:
            return node, ()
        if operation is DO and node.do is Row.NONE and node.undo is not Row.NONE:
            return node._replace(
                do=Row.REJECTED
            ), ()  # The barrier blocks an action after its compensation.
        match self.decide(operation, _to_step_state(node.do, node.undo)), operation:
            case RepeatCall(), _:
                return node, CALL_STEPS[operation]
            case StartCall(CallKind.EXECUTE), Operation.DO:
                return node._replace(do=Row.STARTED), CALL_STEPS[DO]
            case StartCall(CallKind.COMPENSATE), Operation.UNDO:
                assert node.do is Row.SUCCEEDED, "an action without a result is compensated"
                return node._replace(undo=Row.STARTED), CALL_STEPS[UNDO]
            case WaitFor(Operation.DO, cancel_first), Operation.UNDO:
                cancel = (Step.CANCEL,) if cancel_first and self.can_cancel else ()
                return node._replace(undo=Row.WAITING), (*cancel, *WAIT_STEPS)
            case NoCall.NO_EFFECT, Operation.UNDO:
                return node._replace(undo=Row.SUCCEEDED), ()
            case decision, _:
                raise AssertionError(f"{decision} is not possible for {operation} without a hold")

    def finish_action(self, node: ActionState, attempt: Attempt) -> ActionState:
        """Return the state after `CallRecorder.finish` for the action. The first stored result is kept."""
        if node.do in FINISHED:
            return node
        return node._replace(
            do=attempt.answer, is_poll_due=attempt.answer is Row.PENDING and attempt.is_stale
        )

    def _start(self, node: ActionState, operation: Operation) -> ActionState:
        begun, steps = self.begin(node, operation)
        return begun.with_attempt(Attempt(steps))

    def _advance(
        self, node: ActionState, step: Step, rest: Attempt
    ) -> Iterator[tuple[ActionState, Attempt]]:
        """Yield each possible state after one step of an attempt, with what remains of that attempt."""
        match step:
            case Step.BEGIN_DO | Step.BEGIN_UNDO:
                begun, steps = self.begin(node, DO if step is Step.BEGIN_DO else UNDO)
                yield begun, Attempt((*steps, *rest.steps))
            case Step.EXECUTE:
                first_answers = (Outside.PENDING, Outside.SUCCEEDED, Outside.REJECTED)
                for outside in (
                    first_answers if node.outside is Outside.UNKNOWN else (node.outside,)
                ):
                    yield node._replace(outside=outside), rest._replace(answer=_to_answer(outside))
            case Step.FINISH_DO:
                yield self.finish_action(node, rest), Attempt(rest.steps)
            case Step.CANCEL:
                yield node, rest  # The cancellation fails, or comes too late.
                if node.outside in UNDECIDED:
                    yield node._replace(outside=Outside.REJECTED), rest
            case Step.COMPENSATE:
                assert _to_answer(node.outside) is Row.SUCCEEDED, (
                    f"a request that is {node.outside} is compensated"
                )
                yield node._replace(outside=Outside.COMPENSATED), rest
            case Step.FINISH_UNDO:
                yield node._replace(undo=Row.SUCCEEDED), rest

    def _outside_steps(self, node: ActionState) -> Transitions:
        if node.outside is Outside.PENDING:
            for outside in (
                Outside.SUCCEEDED,
                Outside.REJECTED,
                *[Outside.ABANDONED] * self.may_never_decide,
            ):
                yield f"the outside system decides: {outside}", node._replace(outside=outside)
        if node.budget.webhooks and node.do in UNFINISHED and node.outside is not Outside.UNKNOWN:
            refreshed = node._replace(
                budget=node.budget._replace(webhooks=node.budget.webhooks - 1),
                attempts=tuple(
                    sorted(
                        item._replace(is_stale=Step.FINISH_DO in item.steps)
                        for item in node.attempts
                    )
                ),
                is_poll_due=node.do is Row.PENDING,
                is_announced=node.outside not in UNDECIDED,
            )
            yield "a webhook refreshes the action", refreshed

    def _operator_steps(self, node: ActionState) -> Transitions:
        """Yield the resolutions that agree with the outside system's records."""
        if self.is_call_in_flight(node):
            return
        if node.do in UNFINISHED and node.outside not in UNDECIDED:
            yield (
                "an operator resolves the action",
                node._replace(do=_to_answer(node.outside), is_poll_due=False),
            )
        if node.undo is Row.STARTED and node.outside is Outside.COMPENSATED:
            yield "an operator resolves the compensation", node._replace(undo=Row.SUCCEEDED)

    def is_call_in_flight(self, node: ActionState) -> bool:
        """Return whether `open_attempts` is above zero, which refuses a resolution."""
        return any(
            {Step.FINISH_DO, Step.FINISH_UNDO} & {*attempt.steps} for attempt in node.attempts
        )

    def find_violation(self, node: ActionState) -> str:
        if node.undo in FINISHED and (
            node.outside in {*UNDECIDED, Outside.SUCCEEDED} or node.do in UNFINISHED
        ):
            return "an action is pending or in effect after its compensation"
        if node.do in FINISHED and node.do is not _to_answer(node.outside):
            return "the stored result differs from the outside system's"
        if node.outside is Outside.COMPENSATED and node.undo is Row.NONE:
            return "an action was compensated without a command"
        if node.is_announced and node.do is Row.PENDING and not node.is_poll_due:
            return "a webhook was lost"
        return ""

    def outcome(self, node: ActionState) -> str:
        """Return the outside system's state once every command has arrived and has a result."""
        return (
            node.outside.value
            if node.is_idle and not (node.budget.dos or node.budget.undos)
            else ""
        )

    def describe(self, node: ActionState) -> str:
        attempts = [attempt.steps[0].name for attempt in node.attempts]
        return f"action {node.do}; compensation {node.undo}; outside {node.outside}; next steps {attempts}"


def _to_answer(outside: Outside) -> Row:
    """Return the outcome of the action that a state of the outside system stands for."""
    if outside in UNDECIDED:
        return Row.PENDING
    return Row.SUCCEEDED if outside in {Outside.SUCCEEDED, Outside.COMPENSATED} else Row.REJECTED


@cache
def _to_step_state(do: Row, undo: Row) -> StepState:
    """Return the production summary of a step's rows."""
    records, command = (
        StepRecords(),
        ActionCommand(CHARGE, "t1", UNDO, None),
    )  # The summary ignores the command.
    for operation, row, kind in ((DO, do, CallKind.EXECUTE), (UNDO, undo, CallKind.COMPENSATE)):
        if row in FINISHED:
            records.results[operation] = SUCCESS if row is Row.SUCCEEDED else REJECTION
        elif row in UNFINISHED:
            records.results[operation] = None
            started = None if row is Row.WAITING else kind
            records.calls[operation] = UnfinishedCall(
                command, started, is_pending=row is Row.PENDING, is_in_doubt=True
            )
    return records.state
