"""Model checking tests of sagas with waits, pending actions, conditions and items.

`waiting_model.py` checks these invariants in every order of signal, timeout, abort, crash and takeover:

- G15: one of a signal, the timeout and an abort wins, and the saga uses the signal whose sender was told so.
- No wake-up is lost, and no deadline starts again.
- Steps that were done before a suspension are not sent again.
- Only the steps and items that the durable log selects are sent or compensated, and at most `max_parallel` at once.
- A completed saga has every effect, a compensated saga has none, and every saga can end or be parked.

The same search must also detect each injected bug.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, NamedTuple, Self

import pytest
from msgspec.structs import replace

import order.checkout.coordinator  # noqa: F401  (it adds a hook to CHECKOUT, which must precede compilation)
from dockyard import Action, RetryPolicy, Saga, SagaRun, SignalOutcome, Transaction
from dockyard.saga import state_machine
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.declaration.definition import Decision, SagaPlan
from dockyard.saga.log.entries import AnyLogEntry, StepPending, Suspended, TakenOver, WokeUp
from dockyard.saga.state_machine import (
    DoStepInstruction,
    ExecutorInstruction,
    SagaState,
    WriteLogInstruction,
)
from order.checkout.orchestrated import CHECKOUT
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    InvariantViolationError,
    explore,
)
from tests.framework.saga.unit.step_builders import Request
from tests.framework.saga.unit.waiting_model import DAY, Budget, Node, WaitingSagaModel
from tests.support.fakes.saga_waits import TIMEOUT, WaitRow
from tests.support.summary_sections import EXPLORED


@dataclass
class Review:
    verdict: str = "default"


class Declared:
    """A saga under declaration, with short methods that can be chained."""

    def __init__(self) -> None:
        self.saga = Saga(
            "model", input=Request, retry=RetryPolicy(1), completion_retry=RetryPolicy(2)
        )

    def step(self, name: str, **options: Any) -> Self:
        self.saga.step(
            Action("shop", name, request=Request, resource=name), lambda run: Request(), **options
        )
        return self

    def items(self, name: str, max_parallel: int) -> Self:
        action = Action("shop", name, request=Request, resource=name)
        self.saga.for_each(action, lambda run: [], key=id, max_items=2, max_parallel=max_parallel)
        return self

    def wait(self, name: str, timeout: timedelta = DAY, **options: Any) -> Self:
        self.saga.wait(name, signal=Review, timeout=timeout, **options)
        return self

    def cool_off(self) -> Self:
        self.saga.sleep("cool-off", DAY)
        return self

    def pivot(self) -> Self:
        @self.saga.pivot
        async def decide(tx: Transaction, run: SagaRun[Request]) -> None:
            """Do nothing besides the decision."""

        return self

    def parallel(self, declare: Callable[[Self], object]) -> Self:
        with self.saga.parallel():
            declare(self)
        return self

    def plan(self) -> SagaPlan:
        return compile_saga(self.saga).plan

    def tcc_plan(self) -> SagaPlan:
        return compile_saga(self.saga.as_tcc(hold_timeout=DAY)).plan


def maybe(run: SagaRun[Request]) -> bool:
    raise AssertionError("the model chooses the value")


class Case(NamedTuple):
    """A plan, the ways in which it must be able to end without an abort, and its pending steps."""

    plan: SagaPlan
    ends: str
    pending: tuple[str, ...] = ()


CASES = {
    "approval": Case(
        Declared().step("hold").wait("review").step("pay").plan(),
        "completed rejected wait-timed-out",
    ),
    "default": Case(
        Declared().wait("review", default=Review()).step("pay").plan(), "completed rejected"
    ),
    "parallel waits": Case(
        Declared()
        .parallel(lambda saga: saga.wait("risk").wait("legal", 2 * DAY, default=Review()))
        .plan(),
        "completed wait-timed-out",
    ),
    "sleep": Case(Declared().step("hold").cool_off().plan(), "completed rejected"),
    "waits after the pivot": Case(
        Declared().pivot().wait("feedback", default=Review()).cool_off().plan(), "completed"
    ),
    "pending": Case(
        Declared().step("charge").step("ship").plan(),
        "completed rejected wait-timed-out",
        ("charge",),
    ),
    "pending pivot": Case(
        Declared().step("hold").step("charge", pivot=True).plan(),
        "completed rejected parked",
        ("charge",),
    ),
    "pending beside a wait": Case(
        Declared().parallel(lambda saga: saga.step("charge").wait("review")).plan(),
        "completed rejected wait-timed-out",
        ("charge",),
    ),
    "checkout with 3-D Secure": Case(
        compile_saga(CHECKOUT).plan, "completed rejected wait-timed-out", ("charge",)
    ),
    "conditions": Case(
        Declared()
        .step("hold", when=maybe)
        .wait("review", when=maybe)
        .step("pay", when=maybe)
        .plan(),
        "completed rejected request-failed wait-timed-out",
    ),
    "parallel selectors": Case(
        Declared().parallel(lambda saga: saga.step("hold", when=maybe).items("check", 2)).plan(),
        "completed rejected request-failed",
    ),
    "items": Case(
        Declared().items("check", 1).step("pay").plan(), "completed rejected request-failed"
    ),
    "items after the pivot": Case(Declared().pivot().items("notify", 2).plan(), "completed parked"),
    "pending items": Case(
        Declared().items("check", 1).plan(),
        "completed rejected request-failed wait-timed-out",
        ("check",),
    ),
    "tcc": Case(
        Declared().items("room", 1).wait("review", DAY / 2).step("seat", when=maybe).tcc_plan(),
        "completed rejected request-failed wait-timed-out",
    ),
}

CRASH, RIVAL = Budget(signals=1, aborts=1, crashes=1), Budget(signals=1, aborts=1, rivals=1)
RETRIES = Budget(signals=2, aborts=1, lost_responses=1, spurious_wakes=1)
LARGE = ("pending beside a wait", "pending items")
QUICK = [
    *((name, Budget(signals=1, aborts=1) if name in LARGE else CRASH) for name in CASES),
    *((name, budget) for name in ("approval", "pending", "items") for budget in (RIVAL, RETRIES)),
    *((name, RIVAL._replace(repairs=2)) for name in ("pending pivot", "items after the pivot")),
]
SWEEP = [
    *(
        (name, budget)
        for name in CASES
        for budget in (CRASH, RIVAL, RETRIES)
        if (name, budget) not in QUICK
    ),
    *(
        (name, CRASH._replace(rivals=1))
        for name in ("approval", "pending", "items", "waits after the pivot")
    ),
    ("approval", RETRIES._replace(crashes=2)),
]


def _param_id(value: object) -> str:
    if isinstance(value, Budget):
        return ",".join(f"{name}={count}" for name, count in value._asdict().items() if count)
    return value.__name__ if isinstance(value, type) else str(value)


@pytest.mark.parametrize(
    ("name", "budget"),
    [*QUICK, *(pytest.param(*item, marks=pytest.mark.sweep) for item in SWEEP)],
    ids=_param_id,
)
def test_invariants_hold_in_every_reachable_state(
    name: str, budget: Budget, record_property: Callable[[str, object], None]
) -> None:
    case = CASES[name]

    result = explore(WaitingSagaModel(case.plan, budget, case.pending))

    record_property(EXPLORED, f"model {name} ({_param_id(budget)}): {result.states} states")
    assert set(result.ends) - {"in-doubt"} == {*case.ends.split(), *["withdrawn"] * budget.aborts}


class SuspensionOverwritesWakeUp(WaitingSagaModel):
    def suspend(self, node: Node, until: float) -> Node:
        return super().suspend(node._replace(wake_at=None), until)


class AbortWakesOnlyASuspendedSaga(WaitingSagaModel):
    def abort(self, node: Node) -> Node:
        return super().abort(node) if node.is_waiting else node._replace(decision=Decision.ABORT)


class RowIsOlderThanLog(WaitingSagaModel):
    def may_load(self, node: Node) -> bool:
        return True


class DeadlineRestarts(WaitingSagaModel):
    class Row(WaitRow):
        def attempt(self, now: float, timeout: float) -> Self:
            return (
                super().attempt(now, timeout)
                if self.outcome
                else self._replace(deadline=now + timeout)
            )

    row_type = Row


class TimeoutOverridesSignal(WaitingSagaModel):
    class Row(WaitRow):
        def attempt(self, now: float, timeout: float) -> Self:
            is_late = self.deadline is not None and self.deadline <= now
            return self._replace(outcome=TIMEOUT) if is_late else super().attempt(now, timeout)

    row_type = Row


class SignalOverridesTimeout(WaitingSagaModel):
    class Row(WaitRow):
        def send(
            self, now: float, signal: Any, *, is_reachable: bool
        ) -> tuple[Self, SignalOutcome]:
            return WaitRow.send(self._replace(outcome=""), 0, signal, is_reachable=is_reachable)

    row_type = Row


class SelectionIsLazy(WaitingSagaModel):
    is_selection_durable = False


class TakeoverTrustsTheLog(WaitingSagaModel):
    @staticmethod
    def apply(state: SagaState, entry: AnyLogEntry) -> SagaState:
        return state_machine.apply(state, TakenOver("") if isinstance(entry, TakenOver) else entry)


class WakeUpStartsOver(WaitingSagaModel):
    @staticmethod
    def apply(state: SagaState, entry: AnyLogEntry) -> SagaState:
        return state_machine.apply(
            replace(state, steps={}) if isinstance(entry, WokeUp) else state, entry
        )


class PendingActionHasNoEffect(WaitingSagaModel):
    @staticmethod
    def apply(state: SagaState, entry: AnyLogEntry) -> SagaState:
        after = state_machine.apply(state, entry)
        if not isinstance(entry, StepPending):
            return after
        return replace(
            after,
            steps={**after.steps, entry.step: replace(after.steps[entry.step], in_doubt=False)},
        )


class SuspendsUntilTheLastDeadline(WaitingSagaModel):
    @staticmethod
    def next_instructions(saga: SagaPlan, state: SagaState) -> tuple[ExecutorInstruction, ...]:
        match state_machine.next_instructions(saga, state):
            case (WriteLogInstruction(entry=Suspended()),):
                deadlines = (step.pending.until for step in state.steps.values() if step.pending)
                return (WriteLogInstruction(Suspended(max(deadlines))),)
            case actions:
                return actions


class SendsAllItemsAtOnce(WaitingSagaModel):
    @staticmethod
    def next_instructions(saga: SagaPlan, state: SagaState) -> tuple[ExecutorInstruction, ...]:
        match state_machine.next_instructions(saga, state):
            case (DoStepInstruction(step="check:a") as first,):
                return first, replace(first, step="check:b")
            case actions:
                return actions


@pytest.mark.parametrize(
    ("bug", "name", "budget", "violation"),
    [
        (
            SuspensionOverwritesWakeUp,
            "approval",
            Budget(signals=1),
            "lost wake-up: review has a signal",
        ),
        (SuspensionOverwritesWakeUp, "pending", Budget(), "lost wake-up: charge has finished"),
        (AbortWakesOnlyASuspendedSaga, "sleep", Budget(aborts=1), "lost wake-up: an abort"),
        (RowIsOlderThanLog, "approval", Budget(), "runs while its status is waiting"),
        (
            SuspendsUntilTheLastDeadline,
            "parallel waits",
            Budget(),
            "lost wake-up: risk has .* timed out",
        ),
        (DeadlineRestarts, "approval", Budget(), "the deadline has started again"),
        (
            TimeoutOverridesSignal,
            "approval",
            Budget(signals=1),
            "were told that review ends with yes",
        ),
        (
            SignalOverridesTimeout,
            "default",
            Budget(signals=1),
            "were told that review ends with yes",
        ),
        (WakeUpStartsOver, "approval", Budget(), "is sent again after a suspension"),
        (TakeoverTrustsTheLog, "approval", RIVAL, "compensated, but the effects are .*'applied'"),
        (
            PendingActionHasNoEffect,
            "pending",
            Budget(aborts=1),
            "compensated, but the effects are {'charge'",
        ),
        (SelectionIsLazy, "conditions", Budget(), "the log does not select it"),
        (SendsAllItemsAtOnce, "items", Budget(), "too many items at once"),
    ],
    ids=_param_id,
)
def test_model_detects_injected_bugs(
    bug: type[WaitingSagaModel], name: str, budget: Budget, violation: str
) -> None:
    with pytest.raises(InvariantViolationError, match=violation):
        explore(bug(CASES[name].plan, budget, CASES[name].pending))
