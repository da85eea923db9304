"""A model of an external step that is called directly, and handed over to the table of calls. See ADR 12.

The production state machine and `decide` choose each move. The rest is modelled after `ExternalStepRunner`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import pytest

from dockyard import ExecutionMode, ExternalCall, RetryPolicy, Saga, SagaRun
from dockyard.idempotency.barrier import Operation
from dockyard.participant.external.plan import ActionStatus, StartCall, StepState, WaitFor, decide
from dockyard.saga import state_machine as machine
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.log import entries as log
from tests.framework.guarantees.once_only.contracts import Work
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    InvariantViolationError,
    explore,
)

SAGA = Saga("bill", input=Work, retry=RetryPolicy(max_attempts=2))


@SAGA.external()
async def charge(call: ExternalCall, run: SagaRun[Work]) -> None: ...


@charge.compensate
async def refund(call: ExternalCall, run: SagaRun[Work], result: None) -> None: ...


PLAN, MAX_TAKEOVERS = compile_saga(SAGA).plan, 2
UNSENT, LOST = (
    log.StepFailed("charge", 1, kind, "")
    for kind in (log.FaultKind.UNAVAILABLE, log.FaultKind.IN_DOUBT)
)


class Node(NamedTuple):
    """One state. An owner `is_calling` from its lease check until its request, and then has an `unlogged` entry."""

    entries: tuple[log.AnyLogEntry, ...] = ()
    record: ActionStatus = ActionStatus.NOT_STARTED
    card: str = ""
    is_calling: bool = False
    is_former_owner_calling: bool = False
    unlogged: log.AnyLogEntry | None = None

    def with_entry(self, entry: log.AnyLogEntry) -> Node:
        return self._replace(entries=(*self.entries, entry), unlogged=None, is_calling=False)

    def charged(self) -> Node:
        return self._replace(card=self.card or "charged")  # The bank recognises the key.


@dataclass
class HandOverModel:
    bug: str = ""

    def initial_state(self) -> Node:
        return Node()

    def successors(self, node: Node) -> Iterator[tuple[str, Node]]:
        state = machine.fold(node.entries)
        if node.is_former_owner_calling:
            yield "the former attempt expires", node._replace(is_former_owner_calling=False)
            yield (
                "the former attempt charges",
                node.charged()._replace(is_former_owner_calling=False),
            )
        if node.record is ActionStatus.IN_DOUBT and (
            not node.is_former_owner_calling or self.bug == "no wait"
        ):
            assert not (node.is_calling or node.is_former_owner_calling), "two attempts overlap"
            yield (
                "the recorded call is repeated",
                node.charged()._replace(record=ActionStatus.SUCCEEDED),
            )
        if state.outcome:
            return
        if sum(isinstance(entry, log.TakenOver) for entry in node.entries) < MAX_TAKEOVERS:
            trusts_log = self.bug == "trusts not sent" and node.entries[-1:] == (UNSENT,)
            after = node.with_entry(
                log.TakenOver("", () if trusts_log else machine.steps_in_flight(PLAN, state))
            )
            yield (
                "a takeover",
                after._replace(
                    is_former_owner_calling=node.is_former_owner_calling or node.is_calling
                ),
            )
        yield from self._owner_moves(node, state)

    def _owner_moves(self, node: Node, state: machine.SagaState) -> Iterator[tuple[str, Node]]:
        if node.unlogged:
            yield "the owner logs", node.with_entry(node.unlogged)
            if node.unlogged is LOST:  # The move above stands for a hand-over that fails.
                yield "the owner hands over", self._hand_over(node, state)
        elif node.is_calling:
            ended = node._replace(is_calling=False)
            yield "the request is not sent", ended._replace(unlogged=UNSENT)
            yield "the request is lost", ended._replace(unlogged=LOST)
            yield "the response is lost", ended.charged()._replace(unlogged=LOST)
            yield "the card is charged", ended.charged()._replace(unlogged=log.StepDone("charge"))
        else:
            if state.cancel is None:
                yield "an abort", node.with_entry(log.CancelRequested(""))
            (instruction,) = machine.next_instructions(PLAN, state)
            yield str(instruction), self._perform(node, state, instruction)

    def _perform(
        self, node: Node, state: machine.SagaState, instruction: machine.ExecutorInstruction
    ) -> Node:
        if isinstance(instruction, machine.WriteLogInstruction):
            return node.with_entry(instruction.entry)
        if instruction.step != "charge":
            return node.with_entry(log.StepDone(instruction.step))
        recorded = self._hand_over(node, state)
        if isinstance(instruction, machine.UndoStepInstruction):
            step = StepState(recorded.record)
            decision = decide(
                Operation.UNDO, ExecutionMode.IMMEDIATE, step, can_cancel_in_doubt=False
            )
            card = "refunded" if isinstance(decision, StartCall) else node.card
            return recorded._replace(
                card=card,
                unlogged=None if isinstance(decision, WaitFor) else log.UndoDone("charge"),
            )
        if not state.step_state("charge").in_doubt:
            return node._replace(is_calling=True)
        return recorded._replace(
            unlogged=log.StepDone("charge") if recorded.record is ActionStatus.SUCCEEDED else LOST
        )

    def _hand_over(self, node: Node, state: machine.SagaState) -> Node:
        is_logged = "charge" in state.results
        if node.record is not ActionStatus.NOT_STARTED or (is_logged and self.bug == "no result"):
            return node
        return node._replace(record=ActionStatus.SUCCEEDED if is_logged else ActionStatus.IN_DOUBT)

    def find_violation(self, node: Node) -> str:
        if self.outcome(node) in {"compensated charged", "completed refunded", "completed"}:
            return "the card does not match the outcome"
        return "two attempts overlap" if node.is_calling and node.is_former_owner_calling else ""

    def outcome(self, node: Node) -> str:
        outcome = machine.fold(node.entries).outcome
        return f"{outcome} {node.card}".strip() if outcome else ""

    def describe(self, node: Node) -> str:
        return str(node)


def test_the_card_matches_the_outcome_after_any_failures_and_takeovers() -> None:
    assert set(explore(HandOverModel()).ends) == {
        "completed charged",
        "compensated refunded",
        "compensated",
    }


@pytest.mark.parametrize("bug", ["no wait", "trusts not sent", "no result"])
def test_the_model_finds_an_injected_bug(bug: str) -> None:
    with pytest.raises(InvariantViolationError):
        explore(HandOverModel(bug))
