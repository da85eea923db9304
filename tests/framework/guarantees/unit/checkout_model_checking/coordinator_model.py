"""A state model of a saga-based checkout for model checking: coordinators, logs, the order and two participants.

A coordinator runs `dockyard.saga.state_machine` on the production saga definitions, reduced to two participants and few
attempts. As in `dockyard.saga.driver`, its entries are durable before its next step. A slow coordinator may continue
until its next write after another one has taken over.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import product

from dockyard import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.participant.termination import CoordinatorOutcome
from dockyard.saga import state_machine
from dockyard.saga.declaration.definition import Decision, LocalActivity, RemoteActivity, SagaPlan
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    FaultKind,
    PivotDecided,
    Resumed,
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
from tests.framework.guarantees.unit.checkout_model_checking import order_state_transitions
from tests.framework.guarantees.unit.checkout_model_checking.coordinator_model_state import (
    WAITING,
    CoordinatorModelState,
    CoordinatorRunState,
    FaultBudget,
    InternTable,
    ModelledSagaState,
    replace_run,
    replace_saga,
)
from tests.framework.guarantees.unit.checkout_model_checking.invariants import (
    INVARIANTS,
    Invariant,
    find_violation,
)
from tests.framework.guarantees.unit.checkout_model_checking.network_model import (
    ORDER,
    PARTICIPANTS,
    CommandMessage,
    MessageBitRegistry,
)
from tests.framework.guarantees.unit.checkout_model_checking.order_state_transitions import (
    OrderState,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    DONE,
    NO_RESPONSE,
    REJECTED,
    ParticipantBehaviour,
    ParticipantState,
    deliver,
)

CHECKOUT, CANCELLATION = 0, 1
PARKED = frozenset(
    {SagaPhase.PARKED_RUNNING, SagaPhase.PARKED_COMMITTING, SagaPhase.PARKED_COMPENSATING}
)
STOPPED = PARKED | {SagaPhase.ENDED}


@dataclass(frozen=True, slots=True)
class ProtocolOverrides:
    """Replaceable parts of the checkout protocol and its invariants, with which a model checking test injects a bug.

    The defaults match production.
    """

    next_instructions: Callable[[SagaPlan, SagaState], tuple[ExecutorInstruction, ...]] = (
        state_machine.next_instructions
    )
    behaviour: ParticipantBehaviour = field(default_factory=ParticipantBehaviour)
    resolve: Callable[[OrderState], tuple[OrderState, CoordinatorOutcome]] = (
        order_state_transitions.resolve
    )
    logs_before_each_step: bool = True
    queries_coordinator_on_expiry: bool = True
    invariants: Sequence[Invariant] = INVARIANTS


def _state_key(state: SagaState) -> object:
    steps = tuple(sorted(state.steps.items()))
    return state.phase.value, steps, state.undo, state.cancel, state.parked, state.outcome


class CoordinatorModel:
    """A state model of one order's saga-based checkout, and optionally its cancellation, for model checking.

    `behaviours` gives one behaviour per participant. By default, all participants use `rules.behaviour`.
    """

    def __init__(
        self,
        checkout: SagaPlan,
        cancellation: SagaPlan | None,
        budget: FaultBudget,
        rules: ProtocolOverrides,
        behaviours: tuple[ParticipantBehaviour, ...] = (),
    ) -> None:
        self._sagas = (checkout, cancellation)
        self._budget = budget
        self._rules = rules
        self._behaviours = behaviours or (rules.behaviour,) * len(PARTICIPANTS)
        self._network = MessageBitRegistry()
        self.states = InternTable(_state_key)
        self.orders = InternTable()
        self.participants = InternTable()
        self._entries = InternTable()
        self.apply = lru_cache(maxsize=None)(self._apply)
        self.actions = lru_cache(maxsize=None)(self._actions)
        self._bit_of = lru_cache(maxsize=None)(self._bit)
        self._results = lru_cache(maxsize=None)(self._deliver)
        self._order_results = lru_cache(maxsize=None)(self._deliver_to_order)
        self._arrivals = lru_cache(maxsize=None)(self._arrive)
        self._moves = lru_cache(maxsize=None)(self._move)
        self._violations = lru_cache(maxsize=None)(self._check_invariants)
        self._starts = lru_cache(maxsize=None)(self._start_calls)

    # State transitions

    def initial_state(self) -> CoordinatorModelState:
        started = self.states(state_machine.apply(SagaState(), Started()))
        participants = (self.participants(ParticipantState()),) * len(PARTICIPANTS)
        return CoordinatorModelState(
            (ModelledSagaState(started, (CoordinatorRunState(started),)),),
            self.orders(order_state_transitions.PLACED),
            participants,
            0,
            self._budget,
        )

    def successors(
        self, node: CoordinatorModelState
    ) -> Iterator[tuple[str, CoordinatorModelState]]:
        for saga_index, saga_node in enumerate(node.sagas):
            for index in range(len(saga_node.runs)):
                yield from self._run_steps(node, saga_index, index)
            yield from self._takeover_steps(node, saga_index, saga_node)
        yield from self._messages(node)
        yield from self._cancel(node)

    def _run_steps(
        self, node: CoordinatorModelState, saga_index: int, index: int
    ) -> Iterator[tuple[str, CoordinatorModelState]]:
        run = node.sagas[saga_index].runs[index]
        if run.calls:
            for call_index, call in enumerate(run.calls):
                if call == WAITING:
                    yield (
                        "a call times out",
                        self._receive_result(
                            node,
                            saga_index,
                            index,
                            call_index,
                            self._timeout_entry(saga_index, run, call_index),
                        ),
                    )
        else:
            actions = self.actions(saga_index, run.state)
            if isinstance(actions[0], WriteLogInstruction):
                yield self._log_step(node, saga_index, index, actions[0])
            else:
                for bits, calls in self._starts(saga_index, run.state):
                    calling = run._replace(call_state=run.state, calls=calls)
                    yield (
                        "the coordinator sends its commands",
                        self._record_results(
                            node._replace(sent=node.sent | bits), saga_index, index, calling
                        ),
                    )
                    if node.budget.unstored_rejections:
                        yield from self._unstored_rejections(
                            node._replace(sent=node.sent | bits), saga_index, index, calling
                        )
        yield from self._crash_steps(node, saga_index, index)

    def _unstored_rejections(
        self, node: CoordinatorModelState, saga_index: int, index: int, run: CoordinatorRunState
    ) -> Iterator[tuple[str, CoordinatorModelState]]:
        """Yield the states in which a participant rejects an action before its barrier, as for an invalid request.

        The attempt has no effect, so it takes the place of one that was not sent.
        """
        saga, budget = self._sagas[saga_index], node.budget
        assert saga is not None
        spent = node._replace(
            budget=budget._replace(unstored_rejections=budget.unstored_rejections - 1)
        )
        for call_index, action in enumerate(self._attempts(saga_index, run.call_state)):
            is_remote_action = isinstance(action, DoStepInstruction) and isinstance(
                saga.step(action.step).do, RemoteActivity
            )
            if is_remote_action and run.calls[call_index] != WAITING:
                calling = replace_run(spent, saga_index, index, run)
                entry = StepRejected(action.step, "rejected", "no")
                yield (
                    f"{action.step} is rejected, and the rejection is not stored",
                    self._receive_result(calling, saga_index, index, call_index, entry),
                )

    def _log_step(
        self, node: CoordinatorModelState, saga_index: int, index: int, action: WriteLogInstruction
    ) -> tuple[str, CoordinatorModelState]:
        run = node.sagas[saga_index].runs[index]
        updated = run._replace(state=self.apply(run.state, self._entries(action.entry)))
        label = f"the coordinator logs {type(action.entry).__name__}"
        if isinstance(action.entry, PivotDecided) and not self._rules.logs_before_each_step:
            return label, replace_run(node, saga_index, index, updated)
        return label, self._write_log(node, saga_index, index, updated)

    def _crash_steps(
        self, node: CoordinatorModelState, saga_index: int, index: int
    ) -> Iterator[tuple[str, CoordinatorModelState]]:
        saga_node, budget = node.sagas[saga_index], node.budget
        run = saga_node.runs[index]
        if budget.crashes:
            yield (
                "a coordinator crashes",
                replace_run(
                    node._replace(budget=budget._replace(crashes=budget.crashes - 1)),
                    saga_index,
                    index,
                ),
            )
        if run.is_last_writer and run.state != saga_node.log and (budget.crashes or budget.rivals):
            yield "the coordinator flushes its log", self._write_log(node, saga_index, index, run)

    def _takeover_steps(
        self, node: CoordinatorModelState, saga_index: int, saga_node: ModelledSagaState
    ) -> Iterator[tuple[str, CoordinatorModelState]]:
        budget, phase = node.budget, self.states[saga_node.log].phase
        if phase in PARKED and not saga_node.runs and budget.resumes:
            resumed = saga_node._replace(
                log=self.apply(saga_node.log, self._entries(Resumed("ops", "fixed")))
            )
            spent = node._replace(budget=budget._replace(resumes=budget.resumes - 1))
            yield "an operator resumes the saga", replace_saga(spent, saga_index, resumed)
        if phase in STOPPED or len(saga_node.runs) > 1 or (saga_node.runs and not budget.rivals):
            return
        remaining_budget = budget._replace(rivals=budget.rivals - 1) if saga_node.runs else budget
        saga = self._sagas[saga_index]
        assert saga is not None
        takeover = TakenOver(
            "another", state_machine.steps_in_flight(saga, self.states[saga_node.log])
        )
        successor = CoordinatorRunState(self.apply(saga_node.log, self._entries(takeover)))
        joined = replace_saga(
            node, saga_index, saga_node._replace(runs=(*saga_node.runs, successor))
        )._replace(budget=remaining_budget)
        yield (
            "another coordinator takes over",
            self._write_log(joined, saga_index, len(saga_node.runs), successor),
        )

    def _messages(self, node: CoordinatorModelState) -> Iterator[tuple[str, CoordinatorModelState]]:
        """Yield the model states after a command arrives, with its response either lost or received by the coordinator.

        This includes a participant that queries the outcome of its expired hold.
        """
        sagas, order, participants, sent, budget = node
        for label, order_after, participants_after, sent_after in self._moves(
            order, participants, sent
        ):
            yield (
                label,
                CoordinatorModelState(sagas, order_after, participants_after, sent_after, budget),
            )
        for saga_index, index, call_index, bit in self._waiting(sagas):
            for label, order_after, participants_after, result in self._arrivals(
                bit, order, participants
            ):
                if result != NO_RESPONSE:
                    entry = self._result_entry(
                        saga_index, sagas[saga_index].runs[index], call_index, result
                    )
                    arrived = CoordinatorModelState(
                        sagas, order_after, participants_after, sent, budget
                    )
                    yield (
                        f"{label}, and the coordinator receives the response",
                        self._receive_result(arrived, saga_index, index, call_index, entry),
                    )

    def _waiting(self, sagas: tuple[ModelledSagaState, ...]) -> Iterator[tuple[int, int, int, int]]:
        """Yield the saga, coordinator and call index and the message bit of each modelled call in flight."""
        for saga_index, saga_node in enumerate(sagas):
            for index, run in enumerate(saga_node.runs):
                for call_index, call in enumerate(run.calls):
                    if call == WAITING:
                        yield (
                            saga_index,
                            index,
                            call_index,
                            self._bit_of(
                                saga_index, self._attempts(saga_index, run.call_state)[call_index]
                            ),
                        )

    def _cancel(self, node: CoordinatorModelState) -> Iterator[tuple[str, CoordinatorModelState]]:
        if not node.budget.cancels:
            return
        order: OrderState = self.orders[node.order]
        cancelled_order = order_state_transitions.request_cancel(order)
        if cancelled_order == order:
            return
        cancelled_order = order_state_transitions.abort_saga(cancelled_order)
        spent = node._replace(
            order=self.orders(cancelled_order),
            budget=node.budget._replace(cancels=node.budget.cancels - 1),
        )
        if order.is_decided:
            if self._sagas[CANCELLATION] is not None:
                started = self.states(state_machine.apply(SagaState(), Started()))
                yield (
                    "the customer cancels",
                    spent._replace(
                        sagas=(
                            *node.sagas,
                            ModelledSagaState(started, (CoordinatorRunState(started),)),
                        )
                    ),
                )
            return
        yield "the customer cancels, and no coordinator is notified", spent
        for index, run in enumerate(node.sagas[CHECKOUT].runs):
            state: SagaState = self.states[run.state]
            if state.outcome is None:
                notified = run._replace(
                    state=self.apply(run.state, self._entries(CancelRequested("changed my mind")))
                )
                yield "the customer cancels", replace_run(spent, CHECKOUT, index, notified)

    # Calls

    def _start_calls(self, saga_index: int, state: int) -> list[tuple[int, tuple[int, ...]]]:
        """Return every way in which a modelled coordinator's next commands can each be sent or fail as unavailable.

        Each item is the bit set of the sent messages, and the initial state of each call.
        """
        actions = self._attempts(saga_index, state)
        choices = [(WAITING, self._entries(self._unavailable_entry(action))) for action in actions]
        started = []
        for calls in product(*choices):
            bits = 0
            for action, call in zip(actions, calls, strict=True):
                bits |= self._bit_of(saga_index, action) if call == WAITING else 0
            started.append((bits, calls))
        return started

    def _attempts(
        self, saga_index: int, state: int
    ) -> Sequence[DoStepInstruction | UndoStepInstruction]:
        # called only in states without a WriteLogInstruction
        return self.actions(saga_index, state)  # type: ignore[return-value]

    def _receive_result(
        self,
        node: CoordinatorModelState,
        saga_index: int,
        index: int,
        call_index: int,
        entry: AnyLogEntry,
    ) -> CoordinatorModelState:
        run = node.sagas[saga_index].runs[index]
        calls = (*run.calls[:call_index], self._entries(entry), *run.calls[call_index + 1 :])
        return self._record_results(node, saga_index, index, run._replace(calls=calls))

    def _record_results(
        self, node: CoordinatorModelState, saga_index: int, index: int, run: CoordinatorRunState
    ) -> CoordinatorModelState:
        """Return the model state with a coordinator's call results stored, and applied to its saga once all are in."""
        if WAITING not in run.calls:
            state = run.state
            for entry in run.calls:
                state = self.apply(state, entry)
            run = CoordinatorRunState(state, is_last_writer=run.is_last_writer)
            if self._rules.logs_before_each_step:
                return self._write_log(node, saga_index, index, run)
        return replace_run(node, saga_index, index, run)

    def _result_entry(
        self, saga_index: int, run: CoordinatorRunState, call_index: int, result: str
    ) -> AnyLogEntry:
        action = self._attempts(saga_index, run.call_state)[call_index]
        if isinstance(action, UndoStepInstruction):
            return (
                UndoDone(action.step)
                if result == DONE
                else UndoFailed(action.step, action.attempt, "failed")
            )
        return (
            StepDone(action.step)
            if result == DONE
            else StepRejected(action.step, "rejected", "no", is_stored=True)
        )

    def _timeout_entry(
        self, saga_index: int, run: CoordinatorRunState, call_index: int
    ) -> AnyLogEntry:
        action = self._attempts(saga_index, run.call_state)[call_index]
        if isinstance(action, UndoStepInstruction):
            return UndoFailed(action.step, action.attempt, "failed")
        return StepFailed(action.step, action.attempt, FaultKind.IN_DOUBT, "failed")

    def _unavailable_entry(self, action: DoStepInstruction | UndoStepInstruction) -> AnyLogEntry:
        if isinstance(action, UndoStepInstruction):
            return UndoFailed(action.step, action.attempt, "failed")
        return StepFailed(action.step, action.attempt, FaultKind.UNAVAILABLE, "failed")

    def _bit(self, saga_index: int, action: DoStepInstruction | UndoStepInstruction) -> int:
        """Return the bit that stands for a saga step's command in the model checker's bit set of sent messages."""
        saga = self._sagas[saga_index]
        assert saga is not None
        step = saga.step(action.step)
        is_undo = isinstance(action, UndoStepInstruction)
        call = step.compensation if is_undo else step.do
        if isinstance(call, LocalActivity):
            command = _order_command(saga_index, call, is_undo=is_undo)
            return self._network.bit(
                CommandMessage(ORDER, Operation.DO, ExecutionMode.IMMEDIATE, command)
            )
        assert isinstance(call, RemoteActivity)
        participant = PARTICIPANTS.index(call.action.participant)
        return self._network.bit(CommandMessage(participant, call.operation, call.mode, call.key))

    def _write_log(
        self, node: CoordinatorModelState, saga_index: int, index: int, run: CoordinatorRunState
    ) -> CoordinatorModelState:
        """Make a modelled coordinator's log entries durable, or stop it if another coordinator has written since.

        A coordinator that has nothing left to do is removed too.
        """
        if not run.is_last_writer:
            return replace_run(node, saga_index, index)
        runs = node.sagas[saga_index].runs
        if len(runs) > 1:
            runs = tuple(other._replace(is_last_writer=False) for other in runs)
        is_stopped = not run.calls and not self.actions(saga_index, run.state)
        return replace_saga(
            node,
            saga_index,
            ModelledSagaState(
                run.state, (*runs[:index], *(() if is_stopped else (run,)), *runs[index + 1 :])
            ),
        )

    # Memoised transitions on interned values

    def _apply(self, state: int, entry: int) -> int:
        return self.states(state_machine.apply(self.states[state], self._entries[entry]))

    def _actions(self, saga_index: int, state: int) -> tuple[ExecutorInstruction, ...]:
        saga = self._sagas[saga_index]
        assert saga is not None
        return self._rules.next_instructions(saga, self.states[state])

    def _deliver_to_order(self, message: CommandMessage, order: int) -> list[tuple[str, int, str]]:
        changed, accepted = order_state_transitions.run_local_step(self.orders[order], message.name)
        result = DONE if accepted else REJECTED
        return [(f"{message.name} arrives: {result}", self.orders(changed), result)]

    def _deliver(self, message: CommandMessage, participant: int) -> list[tuple[str, int, str]]:
        results = deliver(
            self.participants[participant],
            message.operation,
            message.mode,
            self._behaviours[message.participant],
        )
        return [
            (f"{message.name} arrives: {result}", self.participants(after), result)
            for after, result in results
        ]

    def _arrive(
        self, bit: int, order: int, participants: tuple[int, ...]
    ) -> list[tuple[str, int, tuple[int, ...], str]]:
        """Return every possible result of delivering a modelled command, as (label, order, participants, response)."""
        ((_, message),) = self._network.sent(bit)
        index = message.participant
        if index == ORDER:
            return [
                (label, changed, participants, result)
                for label, changed, result in self._order_results(message, order)
            ]
        return [
            (label, order, (*participants[:index], participant, *participants[index + 1 :]), result)
            for label, participant, result in self._results(message, participants[index])
        ]

    def _move(
        self, order: int, participants: tuple[int, ...], sent: int
    ) -> list[tuple[str, int, tuple[int, ...], int]]:
        """Return the model transitions without a coordinator: a command arrives, or a service asks for the outcome."""
        moves = [
            (label, changed, after, sent)
            for bit, _ in self._network.sent(sent)
            for label, changed, after, _ in self._arrivals(bit, order, participants)
        ]
        for index, participant in enumerate(participants):
            if self.participants[participant].is_pending:
                changed, bit, outcome = self._query_coordinator(order, index)
                label = f"{PARTICIPANTS[index]} queries the outcome: {outcome}"
                moves.append((label, changed, participants, sent | bit))
        return [move for move in moves if move[1:] != (order, participants, sent)]

    def _query_coordinator(self, order: int, index: int) -> tuple[int, int, str]:
        """Model a participant that asks the order service whether to confirm its expired hold or prepared transaction.

        Returns the updated order, the bit of the command that the participant sends to itself, and the outcome.
        """
        outcome = CoordinatorOutcome.CANCEL
        resolved_order = self.orders[order]
        if self._rules.queries_coordinator_on_expiry:
            resolved_order, outcome = self._rules.resolve(resolved_order)
        operation = Operation.CONFIRM if outcome is CoordinatorOutcome.CONFIRM else Operation.UNDO
        message = CommandMessage(
            index,
            operation,
            ExecutionMode.PREPARE,
            f"{PARTICIPANTS[index]}'s own {operation.value}",
        )
        return self.orders(resolved_order), self._network.bit(message), outcome.value

    def _check_invariants(self, order: int, participants: tuple[int, ...]) -> str:
        return find_violation(
            self.orders[order],
            [self.participants[participant] for participant in participants],
            self._rules.invariants,
        )

    # Inspection of a state

    def find_violation(self, node: CoordinatorModelState) -> str:
        return self._violations(node.order, node.participants)

    def outcome(self, node: CoordinatorModelState) -> str:
        if any(saga_node.runs for saga_node in node.sagas):
            return ""
        phases = [self.states[saga_node.log].phase for saga_node in node.sagas]
        if any(phase in PARKED for phase in phases):
            return "" if node.budget.resumes else "parked"
        pending = any(
            self.participants[participant].is_pending for participant in node.participants
        )
        order: OrderState = self.orders[node.order]
        ended = order.is_decided and all(phase is SagaPhase.ENDED for phase in phases)
        return order.status.value if ended and not pending else ""

    def describe(self, node: CoordinatorModelState) -> str:
        order: OrderState = self.orders[node.order]
        logs = [self.states[saga_node.log].phase.value for saga_node in node.sagas]
        running = [
            [self.states[run.state].phase.value for run in saga_node.runs]
            for saga_node in node.sagas
        ]
        requests = f"{order.cancel_requested}{order.abort_code}" or "no cancel or abort"
        participants = "; ".join(
            f"{name} {_describe_participant(self.participants[participant])}"
            for name, participant in zip(PARTICIPANTS, node.participants, strict=True)
        )
        return f"order {order.status} ({requests}), log {logs}, running {running}; {participants}"


def _order_command(saga_index: int, call: LocalActivity, *, is_undo: bool) -> str:
    """Return the name of what a local step of the production sagas does to the order."""
    if call.handler is None:
        return "accept-order"
    if saga_index == CANCELLATION:
        return "reject-cancel" if is_undo else "mark-cancelled"
    assert call.decision is (Decision.ABORT if is_undo else Decision.COMMIT)
    return "reject-order" if is_undo else "confirm-order"


def _describe_participant(participant: ParticipantState) -> str:
    rows = (
        "+".join(
            operation.value for operation in Operation if getattr(participant, operation.value)
        )
        or "no row"
    )
    prepared = ", prepared" if participant.prepared else ""
    provider = f", {participant.provider}" if participant.provider else ""
    return f"{participant.status or 'nothing'} ({rows}{prepared}{provider})"
