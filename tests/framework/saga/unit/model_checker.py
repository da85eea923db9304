"""Model checker that explores every execution of a small saga and checks its invariants.

It covers every result of every call, crashes, a competing coordinator, cancel requests, delayed commands, rejections
that were not stored, parked outside calls, and admin actions on a parked saga.

A node of the state graph consists of the durable log, the memory of each running coordinator, and the state of each
participant. Coordinators follow the saga state machine, and participants follow the idempotency barrier's contract. A
coordinator's log entries are durable before its next step, and a crash may lose the results before that. Operators
supply only true evidence.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

import msgspec

from dockyard.saga import state_machine
from dockyard.saga.declaration.definition import NOTHING_TO_UNDO, SagaPlan, Step, StepKind
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    FaultKind,
    ForceClosed,
    Resumed,
    Skipped,
    Started,
    StepDone,
    StepFailed,
    StepRejected,
    TakenOver,
    UndoDone,
    UndoFailed,
)
from dockyard.saga.state_machine import (
    DoStepInstruction,
    ExecutorInstruction,
    SagaPhase,
    SagaState,
    UndoStepInstruction,
    WriteLogInstruction,
)

DONE, REJECTED, SUSPENDED = "done", "rejected", "suspended"
# The code of a rejection that does not come from the barrier, and so says nothing about other attempts.
UNSTORED = "invalid-request"
PARKED = frozenset(
    {SagaPhase.PARKED_RUNNING, SagaPhase.PARKED_COMMITTING, SagaPhase.PARKED_COMPENSATING}
)


class ModelledParticipantState(NamedTuple):
    """The saga model checker's record of whether a service has applied, rejected or compensated one step.

    `row` is the action's result in the barrier, `undone` is true once it is compensated, and `late` is true while a
    delayed copy of the action is still in flight.
    """

    row: str = ""
    undone: bool = False
    late: bool = False

    @property
    def is_applied(self) -> bool:
        return self.row == DONE and not self.undone


ModelledParticipantStates = tuple[ModelledParticipantState, ...]


class ModelledCoordinatorState(NamedTuple):
    """The saga model checker's record of what one coordinator process holds in memory while it runs a saga.

    `is_last_writer` is true if no other coordinator has written to the log since this one last read or wrote it.
    """

    state: int
    todo: tuple[ExecutorInstruction, ...] = ()
    results: tuple[AnyLogEntry, ...] = ()
    is_last_writer: bool = True


class FaultBudget(NamedTuple):
    """A model checker's budget of how often each fault or admin action may still occur in a saga's execution."""

    crashes: int = 0
    rivals: int = 0
    cancels: int = 0
    resumes: int = 0
    skips: int = 0
    forced: int = 0
    outages: int = 0
    unstored_rejections: int = 0
    parked_calls: int = 0


NO_FAULTS = FaultBudget()


class ModelCheckerNode(NamedTuple):
    """One state that the saga model checker visits: the durable log, coordinators, participants and fault budget."""

    log: int
    coordinators: tuple[ModelledCoordinatorState, ...]
    participants: ModelledParticipantStates
    budget: FaultBudget


@dataclass(frozen=True, slots=True)
class StateMachineOverrides:
    """The saga state machine functions that the saga model checker calls, which default to the production ones.

    A test replaces one with a buggy version, to prove that the model checker detects the bug.
    """

    apply: Callable[[SagaState, AnyLogEntry], SagaState] = state_machine.apply
    skippable: Callable[[SagaPlan, SagaState], tuple[str, ...]] = state_machine.skippable_steps
    next_instructions: Callable[[SagaPlan, SagaState], tuple[ExecutorInstruction, ...]] = (
        state_machine.next_instructions
    )
    logs_takeover: bool = True


class InvariantViolationError(AssertionError):
    """The error that the model checker raises when it finds a state that violates a saga invariant."""


@dataclass
class SagaModelChecker:
    """A model checker that searches all reachable states of one saga, depth first.

    `run` raises `InvariantViolationError` at the first violation.

    Attributes:
        fixed_results: The result of each step, by name. If None, both success and rejection are explored.
        faults: If true, calls may also fail or lose their response.
    """

    saga: SagaPlan
    budget: FaultBudget = NO_FAULTS
    fixed_results: Mapping[str, str] | None = None
    faults: bool = True
    rules: StateMachineOverrides = field(default_factory=StateMachineOverrides)
    end_states: set[tuple[str, tuple[bool, ...]]] = field(default_factory=set)
    visited: int = 0

    def __post_init__(self) -> None:
        self._names = [step.name for step in self.saga.steps]
        self._states: list[SagaState] = []
        self._ids: dict[object, int] = {}
        # There are few distinct saga states, and each occurs in thousands of nodes.
        self._apply = lru_cache(maxsize=None)(self._apply_uncached)
        self._next_instructions = lru_cache(maxsize=None)(self._next_instructions_uncached)

    def run(self) -> SagaModelChecker:
        started = self._apply(self._intern(SagaState()), Started())
        root = ModelCheckerNode(
            started,
            (ModelledCoordinatorState(started),),
            (ModelledParticipantState(),) * len(self._names),
            self.budget,
        )
        open_nodes: set[ModelCheckerNode] = set()
        seen = {root}
        stack: list[tuple[ModelCheckerNode, Iterator[ModelCheckerNode]]] = [
            (root, self._successors(root))
        ]
        open_nodes.add(root)
        while stack:
            node, successors = stack[-1]
            successor = next(successors, None)
            if successor is None:
                open_nodes.remove(node)
                stack.pop()
            elif successor in open_nodes:
                raise InvariantViolationError(
                    f"the saga can loop forever: {self._describe(successor)}"
                )
            elif successor not in seen:
                self._check(successor)
                seen.add(successor)
                open_nodes.add(successor)
                stack.append((successor, self._successors(successor)))
        self.visited = len(seen)
        return self

    def _successors(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        progress = [*self._coordinator_steps(node), *self._recovery_steps(node)]
        faults = [*self._crashes(node), *self._cancels(node), *self._late_messages(node)]
        if not progress:
            self._check_end(node)
        yield from progress
        yield from faults

    def _coordinator_steps(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        for index, coordinator in enumerate(node.coordinators):
            todo = coordinator.todo or self._next_instructions(coordinator.state)
            if coordinator.results and not coordinator.todo:
                yield self._record_results(node, index, coordinator)
            elif not todo:
                yield self._remove_coordinator(node, index)
            elif isinstance(todo[0], WriteLogInstruction):
                next_state = self._apply(coordinator.state, todo[0].entry)
                yield self._write_log(node, index, coordinator._replace(state=next_state))
            else:
                for participants, entry in self._attempt_outcomes(node.participants, todo[0]):
                    budget = node.budget
                    if isinstance(entry, StepRejected) and not entry.is_stored:
                        if not budget.unstored_rejections:
                            continue
                        budget = budget._replace(unstored_rejections=budget.unstored_rejections - 1)
                    if isinstance(entry, StepFailed | UndoFailed) and entry.is_parked:
                        if not budget.parked_calls:
                            continue
                        budget = budget._replace(parked_calls=budget.parked_calls - 1)
                    if self._is_outage(coordinator, entry):
                        if not budget.outages:
                            continue
                        budget = budget._replace(outages=budget.outages - 1)
                    updated = coordinator._replace(
                        todo=todo[1:], results=(*coordinator.results, entry)
                    )
                    yield self._replace_coordinator(
                        node._replace(participants=participants, budget=budget), index, updated
                    )

    def _is_outage(self, coordinator: ModelledCoordinatorState, entry: AnyLogEntry) -> bool:
        """Return whether a modelled saga call failed in an outage, and so does not count towards the retry limit.

        Such attempts could repeat forever, so the fault budget bounds them.
        """
        is_fault = (
            isinstance(entry, StepFailed | UndoFailed) and entry.kind is not FaultKind.IN_DOUBT
        )
        return is_fault and self._states[coordinator.state].phase is not SagaPhase.RUNNING

    def _record_results(
        self, node: ModelCheckerNode, index: int, coordinator: ModelledCoordinatorState
    ) -> ModelCheckerNode:
        """Return the model state after a coordinator has logged the results of its calls."""
        state = coordinator.state
        for entry in coordinator.results:
            state = self._apply(state, entry)
        return self._write_log(node, index, coordinator._replace(state=state, results=()))

    def _write_log(
        self, node: ModelCheckerNode, index: int, coordinator: ModelledCoordinatorState
    ) -> ModelCheckerNode:
        """Return the model state after a coordinator saves its saga log, or stops because another has written first."""
        if not coordinator.is_last_writer:
            return self._remove_coordinator(node, index)
        others = tuple(
            coordinator if position == index else other._replace(is_last_writer=False)
            for position, other in enumerate(node.coordinators)
        )
        return node._replace(log=coordinator.state, coordinators=others)

    def _recovery_steps(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        log = self._states[node.log]
        if log.phase in PARKED:
            # A stale coordinator may still be running. Its log writes are fenced off, but it can still send commands.
            fenced = tuple(
                coordinator._replace(is_last_writer=False) for coordinator in node.coordinators
            )
            for entry, budget in self._admin_actions(node, log):
                written = self._apply(node.log, entry)
                yield ModelCheckerNode(written, fenced, node.participants, budget)
        elif not node.coordinators and self._next_instructions(node.log):
            yield self._take_over(node)

    def _admin_actions(
        self, node: ModelCheckerNode, log: SagaState
    ) -> Iterator[tuple[AnyLogEntry, FaultBudget]]:
        """Yield each log entry with which an operator can resume, skip or close a stuck saga, with the budget left."""
        budget = node.budget
        if budget.resumes:
            yield Resumed("ops", "fixed"), budget._replace(resumes=budget.resumes - 1)
        if budget.forced:
            yield ForceClosed("ops", "cannot be fixed"), budget._replace(forced=budget.forced - 1)
        for step in self.rules.skippable(self.saga, log) if budget.skips else ():
            if self._has_evidence(node, step, log.phase):
                yield (
                    Skipped(step, "ops", "done manually", "ticket 7"),
                    budget._replace(skips=budget.skips - 1),
                )

    def _has_evidence(self, node: ModelCheckerNode, step: str, phase: SagaPhase) -> bool:
        """Return whether the modelled state justifies an operator in skipping a step of a stuck (parked) saga.

        To skip an action, it must be in effect. To skip a compensation, the action must not be in effect and must be
        unable to take effect later.
        """
        effect = node.participants[self._names.index(step)]
        if phase is not SagaPhase.PARKED_COMPENSATING:
            return effect.is_applied
        return not effect.is_applied and (
            bool(effect.row) or not (effect.late or node.coordinators)
        )

    def _take_over(self, node: ModelCheckerNode) -> ModelCheckerNode:
        """Return the model state after a new coordinator takes over a saga, which blocks the others' log writes."""
        in_flight = state_machine.steps_in_flight(self.saga, self._states[node.log])
        successor = ModelledCoordinatorState(self._apply(node.log, TakenOver("another", in_flight)))
        joined = node._replace(coordinators=(*node.coordinators, successor))
        return (
            self._write_log(joined, len(node.coordinators), successor)
            if self.rules.logs_takeover
            else joined
        )

    def _crashes(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        budget = node.budget
        for index in range(len(node.coordinators)):
            if budget.crashes:
                yield self._remove_coordinator(node, index)._replace(
                    budget=budget._replace(crashes=budget.crashes - 1)
                )
        if budget.rivals and node.coordinators and self._next_instructions(node.log):
            yield self._take_over(node)._replace(budget=budget._replace(rivals=budget.rivals - 1))

    def _cancels(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        if node.budget.cancels:
            spent = node._replace(budget=node.budget._replace(cancels=node.budget.cancels - 1))
            for index, coordinator in enumerate(node.coordinators):
                state = self._apply(coordinator.state, CancelRequested("changed my mind"))
                yield self._replace_coordinator(spent, index, coordinator._replace(state=state))

    def _late_messages(self, node: ModelCheckerNode) -> Iterator[ModelCheckerNode]:
        for index, effect in enumerate(node.participants):
            if effect.late:
                arrived = _replace_item(node.participants, index, effect._replace(late=False))
                for participants in self._do(arrived, index):
                    yield node._replace(participants=participants)

    def _attempt_outcomes(
        self, participants: ModelledParticipantStates, action: ExecutorInstruction
    ) -> Iterator[tuple[ModelledParticipantStates, AnyLogEntry]]:
        assert isinstance(action, DoStepInstruction | UndoStepInstruction)
        index = self._names.index(action.step)
        if isinstance(action, UndoStepInstruction):
            undone = _replace_item(participants, index, _undo(participants[index]))
            yield undone, UndoDone(action.step)
            if self.faults:
                lost = UndoFailed(action.step, action.attempt, "no response")
                yield undone, lost
                yield participants, lost
                yield undone, msgspec.structs.replace(lost, kind=FaultKind.NO_RESPONSE)
                yield participants, msgspec.structs.replace(lost, kind=FaultKind.UNAVAILABLE)
                if self.budget.parked_calls:
                    parked_undo = msgspec.structs.replace(lost, is_parked=True)
                    yield undone, parked_undo
                    yield participants, parked_undo
            return
        in_doubt = StepFailed(action.step, action.attempt, FaultKind.IN_DOUBT, "no response")
        for done in self._do(participants, index):
            yield done, _result_entry(self.saga.steps[index], done[index])
            if self.faults:
                yield done, in_doubt
                if self.budget.outages:
                    yield done, msgspec.structs.replace(in_doubt, kind=FaultKind.NO_RESPONSE)
        if self.faults:
            yield (
                participants,
                StepFailed(action.step, action.attempt, FaultKind.UNAVAILABLE, "closed"),
            )
            yield participants, StepRejected(action.step, UNSTORED, "no")

            delayed = _replace_item(participants, index, participants[index]._replace(late=True))
            yield delayed, in_doubt
            if self.budget.parked_calls:
                yield delayed, msgspec.structs.replace(in_doubt, is_parked=True)

    def _do(
        self, participants: ModelledParticipantStates, index: int
    ) -> Iterator[ModelledParticipantStates]:
        effect = participants[index]
        if effect.row:
            yield participants
            return
        fixed_result = (self.fixed_results or {}).get(self._names[index])
        step = self.saga.steps[index]
        may_reject = step.kind is not StepKind.RETRIABLE or step.continues_if_rejected
        for row in [fixed_result] if fixed_result else [DONE, *[REJECTED] * may_reject]:
            yield _replace_item(participants, index, effect._replace(row=row))

    def _check(self, node: ModelCheckerNode) -> None:
        """Raise `InvariantViolationError` if a modelled saga compensated a step after its deciding step (pivot)."""
        decided = [
            index
            for index, step in enumerate(self.saga.steps)
            if step.kind is not StepKind.COMPENSATABLE
        ]
        if any(node.participants[index].row == DONE for index in decided) and any(
            effect.undone for effect in node.participants
        ):
            raise InvariantViolationError(
                f"compensated although the pivot is done: {self._describe(node)}"
            )

    def _check_end(self, node: ModelCheckerNode) -> None:
        log = self._states[node.log]
        applied = tuple(effect.is_applied for effect in node.participants)
        match log.phase:
            case SagaPhase.ENDED if log.outcome == state_machine.COMPLETED:
                for step, effect in zip(self.saga.steps, node.participants, strict=True):
                    is_right = (
                        effect.row == REJECTED
                        if log.step_state(step.name).continued
                        else effect.is_applied
                    )
                    self._expect(
                        is_right, "completed, but an effect is missing or not rejected", node
                    )
            case SagaPhase.ENDED if log.outcome == state_machine.FORCED:
                pass  # A forced close guarantees nothing about the effects.
            case SagaPhase.ENDED:
                effects = self._effects_to_reverse(node, log)
                self._expect(
                    not any(effect.is_applied for effect in effects),
                    "compensated, but an effect remains",
                    node,
                )
                waiting = any(effect.late and not effect.row for effect in effects)
                self._expect(
                    not waiting, "compensated, but a delayed action can still take effect", node
                )
            case phase if phase in PARKED:
                self._expect(bool(log.parked), "parked without a reason", node)
            case _:
                raise InvariantViolationError(
                    f"the saga stopped without ending or parking: {self._describe(node)}"
                )
        self.end_states.add((log.outcome or "parked", applied))

    def _effects_to_reverse(
        self, node: ModelCheckerNode, log: SagaState
    ) -> list[ModelledParticipantState]:
        """Return the steps that must have no effect once the saga is compensated.

        A step that is declared without a compensation may keep its effect, unless the saga failed by its rejection.
        """
        assert log.undo is not None
        rejected_step = log.undo.step if log.undo.code in {REJECTED, UNSTORED} else ""
        return [
            effect
            for step, effect in zip(self.saga.steps, node.participants, strict=True)
            if step.undo is not NOTHING_TO_UNDO or step.name == rejected_step
        ]

    def _expect(self, condition: bool, message: str, node: ModelCheckerNode) -> None:
        if not condition:
            raise InvariantViolationError(f"{message}: {self._describe(node)}")

    def _describe(self, node: ModelCheckerNode) -> str:
        participants = ", ".join(
            f"{name} {effect}" for name, effect in zip(self._names, node.participants, strict=True)
        )
        running = [self._states[coordinator.state] for coordinator in node.coordinators]
        return f"log {self._states[node.log]}; running {running}; participants {participants}"

    def _replace_coordinator(
        self, node: ModelCheckerNode, index: int, coordinator: ModelledCoordinatorState
    ) -> ModelCheckerNode:
        return node._replace(coordinators=_replace_item(node.coordinators, index, coordinator))

    def _remove_coordinator(self, node: ModelCheckerNode, index: int) -> ModelCheckerNode:
        return node._replace(
            coordinators=node.coordinators[:index] + node.coordinators[index + 1 :]
        )

    def _apply_uncached(self, state: int, entry: AnyLogEntry) -> int:
        return self._intern(self.rules.apply(self._states[state], entry))

    def _next_instructions_uncached(self, state: int) -> tuple[ExecutorInstruction, ...]:
        return self.rules.next_instructions(self.saga, self._states[state])

    def _intern(self, state: SagaState) -> int:
        key = (
            state.phase,
            tuple(sorted(state.steps.items())),
            state.undo,
            state.cancel,
            state.parked,
            state.outcome,
        )
        if key not in self._ids:
            self._ids[key] = len(self._states)
            self._states.append(state)
        return self._ids[key]


def _undo(effect: ModelledParticipantState) -> ModelledParticipantState:
    if not effect.row:
        return effect._replace(row=SUSPENDED)
    return effect._replace(undone=effect.row == DONE)


def _result_entry(step: Step, effect: ModelledParticipantState) -> AnyLogEntry:
    rejection = StepRejected(
        step.name, effect.row, "no", is_stored=True, continues=step.continues_if_rejected
    )
    return StepDone(step.name) if effect.row == DONE else rejection


def _replace_item(items: tuple, index: int, item: object) -> tuple:  # type: ignore[type-arg]
    return (*items[:index], item, *items[index + 1 :])
