"""A model of one saga with waits, pending actions, conditions and items, for `explore`.

Replicas run the production state machine and `apply_selections` on a compiled plan. The model adds what they share: the
log, the saga's row, the rows of its waits, and a participant. Each transition is one database statement or one call,
so signals, deadlines, aborts, crashes and takeovers occur between any two of them, in every order.

A replica that has lost the saga sends commands until its next write. A condition or an item list has another value each
time it is evaluated, or raises. Notifications of an abort may be lost.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from datetime import UTC, datetime, timedelta
from functools import cache
from typing import Any, NamedTuple

import msgspec

from dockyard.idempotency.barrier import Operation
from dockyard.saga import state_machine
from dockyard.saga.declaration.definition import (
    Condition,
    Decision,
    LocalActivity,
    RemoteActivity,
    SagaPlan,
    Step,
    StepKind,
    WaitActivity,
)
from dockyard.saga.declaration.selection import apply_selections
from dockyard.saga.log.entries import (
    REQUEST_FAILED,
    WAIT_TIMED_OUT,
    AnyLogEntry,
    CancelRequested,
    ConditionDecided,
    DefaultUsed,
    FaultKind,
    ItemsDecided,
    Resumed,
    SelectionEntry,
    Skipped,
    Started,
    StepDone,
    StepFailed,
    StepPending,
    StepRejected,
    Suspended,
    TakenOver,
    UndoDone,
    UndoFailed,
    WokeUp,
)
from dockyard.saga.state_machine import (
    COMPENSATED,
    COMPLETED,
    DoStepInstruction,
    ExecutorInstruction,
    SagaState,
    SelectInstruction,
    UndoStepInstruction,
    WriteLogInstruction,
)
from dockyard.saga.steps.waits import SignalOutcome
from tests.support.fakes.saga_waits import SIGNAL, TIMEOUT, WaitRow

# The model's time is in days since this date.
EPOCH, DAY = datetime(2030, 1, 1, tzinfo=UTC), timedelta(days=1)
PENDING_DAYS = 2
ITEM_LISTS = ((), ("b",), ("a", "b"))
SIGNALS = ("yes", "no")
ABORT = CancelRequested("withdrawn", "withdrawn")
PENDING, APPLIED, CONFIRMED, REJECTED, UNDONE = (
    "pending",
    "applied",
    "confirmed",
    "rejected",
    "undone",
)


class Budget(NamedTuple):
    """The number of times that each event may still occur. A rival takes over from a live replica."""

    signals: int = 0
    aborts: int = 0
    crashes: int = 0
    rivals: int = 0
    lost_responses: int = 0
    spurious_wakes: int = 0
    repairs: int = 0


class Effect(NamedTuple):
    """A participant's record of one action. `deadline` is set while it is pending."""

    status: str = ""
    deadline: float | None = None


class Turn(NamedTuple):
    """The part of the saga's run that one replica executes.

    Attributes:
        progress: The number of its `Progress`, including the entries that are not durable.
        todo: The attempts of the current round that have not been made.
        has_begun: False between loading the saga and becoming its owner.
        has_loaded_abort: The row had an abort when the turn loaded it.
        is_fenced: Another turn has written since this one last read or wrote the log.
        has_unsaved_results: The turn must write before its next round.
    """

    progress: int
    todo: tuple[ExecutorInstruction, ...] = ()
    has_begun: bool = True
    has_loaded_abort: bool = False
    is_fenced: bool = False
    has_unsaved_results: bool = False


class Node(NamedTuple):
    """One state of the model.

    Attributes:
        log: The number of the durable `Progress`.
        records: By idempotency key, the row of a wait or the participant's effect.
        is_waiting: The status in the saga's row is `waiting`.
        wake_at: The column of the saga's row. 0 stands for any time in the past.
        is_wake_sent: The participant has finished a pending action, and its `Wake` call has not arrived.
        winners: The (wait, signal) pairs whose senders were told that they were accepted or kept.
        settled: The steps that were done when the saga was last suspended.
    """

    log: int
    turns: tuple[Turn, ...]
    records: tuple[Any, ...]
    budget: Budget
    now: float = 0
    is_waiting: bool = False
    wake_at: float | None = None
    decision: Decision = Decision.OPEN
    is_wake_sent: bool = False
    winners: frozenset[tuple[str, str]] = frozenset()
    settled: frozenset[str] = frozenset()


class Progress(NamedTuple):
    """The state that a log gives, and the plan with the selections of that log applied."""

    state: SagaState
    plan: SagaPlan


Transitions = Iterator[tuple[str, Node]]


class WaitingSagaModel:
    """The model of one saga. Tests inject a bug by overriding a public method or attribute.

    Args:
        plan: A compiled plan, whose local steps do nothing but decide.
        budget: The events to explore, besides deadlines and the results of actions.
        pending: The declared names of the steps whose participant decides later.
    """

    apply = staticmethod(state_machine.apply)
    next_instructions = staticmethod(state_machine.next_instructions)
    row_type = WaitRow
    is_selection_durable = True

    def __init__(self, plan: SagaPlan, budget: Budget, pending: Collection[str] = ()) -> None:
        self._budget, self._pending = budget, pending
        largest = apply_selections(
            plan, [_selections(step)[-1] for step in plan.steps if step.selector]
        )
        steps = {
            _key(step): step
            for step in reversed(largest.steps)
            if not isinstance(step.do, LocalActivity)
        }
        self._keys, self._steps = list(steps), list(steps.values())
        self._progress = [Progress(SagaState(), plan)]
        self._numbers: dict[bytes, int] = {}
        self._after_entry: dict[tuple[int, bytes], int] = {}
        self._actions = cache(
            lambda number: self.next_instructions(
                self._progress[number].plan, self._progress[number].state
            )
        )
        self._selected_keys = cache(
            lambda number: {
                _key(step) for step in self._progress[number].plan.steps if not step.selector
            }
        )

    def initial_state(self) -> Node:
        records = tuple(
            self.row_type() if isinstance(step.do, WaitActivity) else Effect()
            for step in self._steps
        )
        started = self._append(0, Started())
        return Node(started, (Turn(started),), records, self._budget)

    def successors(self, node: Node) -> Transitions:
        for index in range(len(node.turns)):
            yield from self._turn_steps(node, index)
            yield from self._turn_events(node, index)
        yield from self._recovery(node)
        yield from self._repairs(node)
        yield from self._signals(node)
        yield from self._outside_events(node)

    # The saga's row.

    def wake(self, node: Node) -> Node:
        """Act as the statement `WAKE`."""
        if self._state(node).outcome:
            return node
        return (
            node._replace(is_waiting=False, wake_at=None)
            if node.is_waiting
            else node._replace(wake_at=0)
        )

    def suspend(self, node: Node, until: float) -> Node:
        """Act as `APPEND_RECORDS` does for the entry `Suspended`."""
        return node._replace(
            is_waiting=True, wake_at=until if node.wake_at is None else min(until, node.wake_at)
        )

    def abort(self, node: Node) -> Node:
        """Act as `CoordinatorRuntime.abort` does for an undecided saga."""
        return self.wake(node._replace(decision=Decision.ABORT))

    def may_load(self, node: Node) -> bool:
        """Return whether a replica that loads the saga now starts a turn."""
        return not node.is_waiting

    # Replicas.

    def _turn_steps(self, node: Node, index: int) -> Transitions:
        turn = node.turns[index]
        if not turn.has_begun:
            yield f"turn {index} becomes the owner", self._begin(node, index)
            return
        match turn.todo or self._actions(turn.progress):
            case ():
                yield f"turn {index} stops", _without_turn(node, index)
            case (WriteLogInstruction(entry=entry),):
                yield (
                    f"turn {index} writes {entry.wire_name}",
                    self._write(self._log(node, index, entry), index, entry),
                )
            case (SelectInstruction(step=name),):
                for result in _selections(self._progress[turn.progress].plan.step(name)):
                    logged = self._log(
                        _with_turn(node, index, turn._replace(has_unsaved_results=False)),
                        index,
                        result,
                    )
                    yield (
                        f"turn {index}: {result}",
                        self._write(logged, index) if self.is_selection_durable else logged,
                    )
            case _ if turn.has_unsaved_results and not turn.todo:
                yield f"turn {index} writes its results", self._write(node, index)
            case todo:
                yield from self._round(node, index, todo)

    def _round(self, node: Node, index: int, todo: tuple[Any, ...]) -> Transitions:
        turn = node.turns[index]
        steps = [self._progress[turn.progress].plan.step(action.step) for action in todo]
        counts = Counter(step.declared_name for step in steps)
        assert all(counts[step.declared_name] <= step.max_parallel for step in steps), (
            "too many items at once"
        )
        for position, (action, step) in enumerate(zip(todo, steps, strict=True)):
            is_repeated = isinstance(action, DoStepInstruction) and step.name in node.settled
            assert turn.is_fenced or not is_repeated, (
                f"{step.name} is sent again after a suspension"
            )
            sent = _with_turn(
                node, index, turn._replace(todo=_without(todo, position), has_unsaved_results=True)
            )
            for after, entry in self._attempt(sent, step, action):
                yield f"turn {index}: {entry.wire_name} {step.name}", self._log(after, index, entry)

    def _turn_events(self, node: Node, index: int) -> Transitions:
        turn, budget = node.turns[index], node.budget
        state = self._progress[turn.progress].state
        if budget.crashes:
            yield f"turn {index} crashes", _spend(_without_turn(node, index), "crashes")
        if not turn.has_begun or turn.is_fenced:
            return
        if (budget.crashes or budget.rivals) and turn.progress != node.log:
            yield f"turn {index} flushes", self._write(node, index)
        if node.decision is Decision.ABORT and not (state.cancel or state.undo):
            yield f"turn {index} is notified of the abort", self._log(node, index, ABORT)

    def _recovery(self, node: Node) -> Transitions:
        state = self._state(node)
        if node.is_waiting and _is_due(node):
            yield "a replica finds the saga due", self.wake(node)
        if state.outcome or state.parked or not self.may_load(node):
            return
        turn = Turn(node.log, has_begun=False, has_loaded_abort=node.decision is Decision.ABORT)
        loaded = node._replace(turns=(*node.turns, turn))
        if all(other.is_fenced for other in node.turns):
            yield "a replica loads the saga", loaded
        elif node.budget.rivals:
            yield "a rival loads the saga", _spend(loaded, "rivals")

    def _repairs(self, node: Node) -> Transitions:
        """Yield an operator's actions on a parked saga. Only a selection or an action in effect is skipped."""
        state, plan = self._progress[node.log]
        if not (state.parked and node.budget.repairs):
            return
        applied = {
            key
            for key, record in zip(self._keys, node.records, strict=True)
            if record == Effect(APPLIED)
        }
        steps = [plan.step(name) for name in state_machine.skippable_steps(plan, state)]
        skips = [
            Skipped(step.name, "", "", "")
            for step in steps
            if step.selector or _key(step) in applied
        ]
        entries: list[AnyLogEntry] = [Resumed("", ""), *skips]
        for entry in entries:
            yield (
                f"an operator writes {entry}",
                _spend(node._replace(log=self._append(node.log, entry)), "repairs"),
            )

    def _begin(self, node: Node, index: int) -> Node:
        turn = node.turns[index]
        if turn.is_fenced:
            return _without_turn(node, index)
        state, plan = self._progress[node.log]
        claim = (
            WokeUp("")
            if state.is_waiting
            else TakenOver("", state_machine.steps_in_flight(plan, state))
        )
        node = self._write(
            self._log(_with_turn(node, index, Turn(turn.progress)), index, claim), index
        )
        return self._log(node, index, ABORT) if turn.has_loaded_abort and not state.undo else node

    def _log(self, node: Node, index: int, entry: AnyLogEntry) -> Node:
        turn = node.turns[index]
        return _with_turn(node, index, turn._replace(progress=self._append(turn.progress, entry)))

    def _write(self, node: Node, index: int, entry: AnyLogEntry | None = None) -> Node:
        """Make a turn's entries durable, of which `entry` is the last. If the turn is fenced off, it stops instead."""
        turn = node.turns[index]
        if turn.is_fenced:
            return _without_turn(node, index)
        node = _with_turn(node, index, turn._replace(has_unsaved_results=False))
        turns = tuple(
            other._replace(is_fenced=position != index) for position, other in enumerate(node.turns)
        )
        node = node._replace(log=turn.progress, turns=turns)
        if isinstance(entry, Suspended):
            done = frozenset(name for name, step in self._state(node).steps.items() if step.done)
            node = self.suspend(node._replace(settled=done), (entry.until - EPOCH) / DAY)
        return node if self._actions(turn.progress) else _without_turn(node, index)

    def _append(self, number: int, entry: AnyLogEntry) -> int:
        """Return the number of the progress after one more entry. Each one occurs in many nodes."""
        key = number, msgspec.json.encode(entry)
        if key not in self._after_entry:
            state, plan = self._progress[number]
            state, plan = self.apply(state, entry), apply_selections(plan, [entry])
            steps = [(step.name, step.selector is None) for step in plan.steps]
            identity = msgspec.json.encode((state, steps), order="deterministic")
            if identity not in self._numbers:
                self._numbers[identity] = len(self._progress)
                self._progress.append(Progress(state, plan))
            self._after_entry[key] = self._numbers[identity]
        return self._after_entry[key]

    # Participants.

    def _attempt(self, node: Node, step: Step, action: Any) -> Iterator[tuple[Node, AnyLogEntry]]:
        if isinstance(step.do, LocalActivity):
            is_undo = isinstance(action, UndoStepInstruction)
            yield (node, UndoDone(step.name)) if is_undo else _decide(node, step, step.do)
            return
        assert _key(step) in self._selected_keys(node.log), (
            f"{step.name} is sent, but the log does not select it"
        )
        slot = self._keys.index(_key(step))
        results: list[tuple[Any, AnyLogEntry]]
        failure: AnyLogEntry = StepFailed(step.name, action.attempt, FaultKind.IN_DOUBT, "")
        if isinstance(action, UndoStepInstruction):
            assert not self._has_committed(node), f"{step.name} is compensated after the pivot"
            results, failure = (
                [(Effect(UNDONE), UndoDone(step.name))],
                UndoFailed(step.name, action.attempt, ""),
            )
        elif isinstance(step.do, WaitActivity):
            results = [_attempt_wait(node.records[slot], node.now, step, step.do)]
        else:
            results = [
                (effect, _answer(effect, node.now, step)) for effect in self._do(node, slot, step)
            ]
        for record, entry in results:
            after = _with_record(node, slot, record)
            yield after, entry
            if node.budget.lost_responses:
                yield _spend(after, "lost_responses"), failure

    def _has_committed(self, node: Node) -> bool:
        """Return whether the pivot has taken effect, or still can. A remote pivot follows the decision."""
        pivots = (
            record
            for step, record in zip(self._steps, node.records, strict=True)
            if step.kind is StepKind.PIVOT
        )
        return node.decision is Decision.COMMIT and all(
            record.status != REJECTED for record in pivots
        )

    def _do(self, node: Node, slot: int, step: Step) -> list[Effect]:
        effect = node.records[slot]
        if isinstance(step.do, RemoteActivity) and step.do.operation is Operation.CONFIRM:
            assert effect.status in {APPLIED, CONFIRMED}, f"{step.name} has no hold"
            return [Effect(CONFIRMED)]
        if effect.status:
            return [effect]
        if step.declared_name in self._pending:
            return [Effect(PENDING, node.now + PENDING_DAYS)]
        return [Effect(APPLIED), Effect(REJECTED)]

    # Senders, outside systems and the clock.

    def _signals(self, node: Node) -> Transitions:
        if not node.budget.signals:
            return
        state, plan = self._progress[node.log]
        # The first signal's value does not matter. A later one is a retry or a competitor.
        signals = SIGNALS[:1] if node.budget.signals == self._budget.signals else SIGNALS
        is_open = not (state.undo or state.outcome or node.decision is Decision.ABORT)
        for slot, step in enumerate(self._steps):
            for signal in (
                signals if isinstance(step.do, WaitActivity) and step.do.has_signal else ()
            ):
                is_reachable = is_open and any(other.name == step.name for other in plan.steps)
                row, outcome = node.records[slot].send(node.now, signal, is_reachable=is_reachable)
                after = _record_outcome(
                    _spend(_with_record(node, slot, row), "signals"), (step.name, signal), outcome
                )
                label = f"signal {signal} for {step.name} is {outcome}"
                yield label, self.wake(after) if outcome is SignalOutcome.ACCEPTED else after

    def _outside_events(self, node: Node) -> Transitions:
        if node.budget.aborts and node.decision is Decision.OPEN and not self._state(node).outcome:
            yield "abort", self.abort(_spend(node, "aborts"))
        if node.budget.spurious_wakes:
            yield "a wake-up without news", self.wake(_spend(node, "spurious_wakes"))
        if node.is_wake_sent:
            yield "the participant's wake-up arrives", self.wake(node._replace(is_wake_sent=False))
        for slot, record in enumerate(node.records):
            for status in (
                (APPLIED, REJECTED)
                if isinstance(record, Effect) and record.status == PENDING
                else ()
            ):
                after = _with_record(node, slot, Effect(status))
                yield f"{self._keys[slot]} is {status}", after._replace(is_wake_sent=True)
        # The deadline of a wait that has its signal passes too.
        if deadlines := [
            record.deadline for record in node.records if (record.deadline or 0) > node.now
        ]:
            yield "the next deadline passes", node._replace(now=min(deadlines))

    # Invariants.

    def find_violation(self, node: Node) -> str:
        state = self._state(node)
        if node.is_waiting and not state.is_waiting:
            return "the saga runs while its status is waiting"
        if node.is_waiting and not _is_due(node) and (news := self._find_news(node)):
            return f"lost wake-up: {news}"
        if problem := self._find_wrong_signal(node):
            return problem
        return self._find_wrong_effect(node) if state.outcome else ""

    def _find_news(self, node: Node) -> str:
        """Return what a sleeping saga should have been woken up for."""
        state, plan = self._progress[node.log]
        if node.decision is Decision.ABORT:
            return "an abort"
        for pending in state.pending:
            record = node.records[self._keys.index(_key(plan.step(pending.step)))]
            if isinstance(record, Effect) and record.status != PENDING:
                if not node.is_wake_sent:
                    return f"{pending.step} has finished"
            elif record.deadline <= node.now or (isinstance(record, WaitRow) and record.outcome):
                return f"{pending.step} has a signal or has timed out"
        return ""

    def _find_wrong_signal(self, node: Node) -> str:
        """Check G15: a wait ends with the signal that won, and times out only if no signal won."""
        state, winners = self._state(node), dict(node.winners)
        for step in self._steps:
            if isinstance(step.do, WaitActivity) and step.do.has_signal:
                step_state = state.step_state(step.name)
                expected = winners.get(step.name, step.do.default)
                if (step_state.done or step_state.code == WAIT_TIMED_OUT) and state.results.get(
                    step.name
                ) != expected:
                    return f"the senders were told that {step.name} ends with {expected}, but it does not"
        return ""

    def _find_wrong_effect(self, node: Node) -> str:
        state, plan = self._progress[node.log]
        if state.outcome == COMPLETED and node.decision is not Decision.COMMIT:
            return "an aborted saga has completed"
        activities = [
            step.do
            for step in plan.steps
            if isinstance(step.do, RemoteActivity) and not step.selector
        ]
        expected = {
            activity.key: CONFIRMED if activity.operation is Operation.CONFIRM else APPLIED
            for activity in activities
        }
        active = {
            key: record.status
            for key, record in zip(self._keys, node.records, strict=True)
            if isinstance(record, Effect) and record.status in {PENDING, APPLIED, CONFIRMED}
        }
        if active != ({} if state.outcome == COMPENSATED else expected):
            return f"{state.outcome}, but the effects are {active}"
        return ""

    def outcome(self, node: Node) -> str:
        state = self._state(node)
        if node.turns or not (state.outcome or state.parked):
            return ""
        return "parked" if state.parked else state.undo.code if state.undo else COMPLETED

    def describe(self, node: Node) -> str:
        records = {key: tuple(record) for key, record in zip(self._keys, node.records, strict=True)}
        row = (
            f"waiting {node.is_waiting}, wake_at {node.wake_at}, decision {node.decision or 'open'}"
        )
        return f"day {node.now}; log {self._state(node).phase}; {row}; {records}"

    def _state(self, node: Node) -> SagaState:
        return self._progress[node.log].state


def _key(step: Step) -> str:
    return step.do.key if isinstance(step.do, RemoteActivity) else step.name


def _selections(step: Step) -> list[AnyLogEntry]:
    """Return each result of a step's selector. The last one selects the most steps."""
    results: list[SelectionEntry] = [ItemsDecided(step.name, keys) for keys in ITEM_LISTS]
    if isinstance(step.selector, Condition):
        results = [ConditionDecided(step.name, value) for value in (False, True)]
    return [StepRejected(step.name, REQUEST_FAILED, "", is_stored=True), *results]


def _decide(node: Node, step: Step, activity: LocalActivity) -> tuple[Node, AnyLogEntry]:
    if activity.decision is not Decision.COMMIT:
        return node, StepDone(step.name)
    if node.decision is Decision.ABORT:
        return node, StepRejected(step.name, ABORT.code, ABORT.reason, is_stored=True)
    return node._replace(decision=Decision.COMMIT), StepDone(step.name)


def _attempt_wait(
    before: WaitRow, now: float, step: Step, activity: WaitActivity
) -> tuple[WaitRow, AnyLogEntry]:
    assert isinstance(activity.timeout, timedelta)
    row = before.attempt(now, activity.timeout / DAY)
    assert row.deadline is not None and before.deadline in {None, row.deadline}, (
        "the deadline has started again"
    )
    if row.outcome == SIGNAL:
        return row, StepDone(step.name, row.signal)
    if row.outcome != TIMEOUT:
        return row, StepPending(step.name, "", EPOCH + row.deadline * DAY)
    if not activity.has_signal:
        return row, StepDone(step.name)
    if activity.default is not None:
        return row, DefaultUsed(step.name, activity.default)
    return row, StepRejected(step.name, WAIT_TIMED_OUT, "", is_stored=True)


def _answer(effect: Effect, now: float, step: Step) -> AnyLogEntry:
    if effect.deadline is not None:
        return StepPending(
            step.name, "", EPOCH + effect.deadline * DAY if effect.deadline > now else None
        )
    if effect.status in {APPLIED, CONFIRMED}:
        return StepDone(step.name)
    return StepRejected(step.name, REJECTED, "", is_stored=True)


def _record_outcome(node: Node, sent: tuple[str, str], outcome: SignalOutcome) -> Node:
    """Remember a winning signal, and check that the sender is told the truth about earlier ones."""
    assert (outcome is SignalOutcome.DUPLICATE) == (sent in node.winners), (
        f"{sent} is wrongly {outcome}"
    )
    if outcome not in {SignalOutcome.ACCEPTED, SignalOutcome.KEPT}:
        return node
    assert sent[0] not in dict(node.winners) and node.decision is not Decision.ABORT, (
        "a second event has won"
    )
    return node._replace(winners=node.winners | {sent})


def _is_due(node: Node) -> bool:
    return node.wake_at is not None and node.wake_at <= node.now


def _spend(node: Node, event: str) -> Node:
    return node._replace(budget=node.budget._replace(**{event: getattr(node.budget, event) - 1}))


def _with_turn(node: Node, index: int, turn: Turn) -> Node:
    return node._replace(turns=(*node.turns[:index], turn, *node.turns[index + 1 :]))


def _without_turn(node: Node, index: int) -> Node:
    return node._replace(turns=_without(node.turns, index))


def _with_record(node: Node, slot: int, record: Effect | WaitRow) -> Node:
    return node._replace(records=(*node.records[:slot], record, *node.records[slot + 1 :]))


def _without[T](items: tuple[T, ...], index: int) -> tuple[T, ...]:
    return items[:index] + items[index + 1 :]
