"""What a state of the model is made of: numbers and tuples, cheap to compare and to keep."""

from collections.abc import Callable
from typing import Any, NamedTuple

# A call that has come to nothing yet; a run that has no calls out.
WAITING = -1
NO_CALLS = -1


class FaultBudget(NamedTuple):
    """How often each may still happen; messages are lost, repeated and delayed without limit."""

    crashes: int = 0
    rivals: int = 0
    cancels: int = 0
    resumes: int = 0


class CoordinatorRun(NamedTuple):
    """One process at one saga: what it knows, and what the calls it began in an earlier state have come to so far.

    `first`: nobody else wrote to the log since.
    """

    state: int
    call_state: int = NO_CALLS
    calls: tuple[int, ...] = ()
    is_last_writer: bool = True


class SagaNode(NamedTuple):
    """One saga: what is durable of its log, and who runs it."""

    log: int
    runs: tuple[CoordinatorRun, ...]


class ModelState(NamedTuple):
    sagas: tuple[SagaNode, ...]
    order: int
    participants: tuple[int, ...]
    sent: int
    budget: FaultBudget


class InternTable:
    """Things by small numbers: a node of numbers is cheap to compare."""

    def __init__(self, key: Callable[[Any], Any] = lambda value: value) -> None:
        self._key = key
        self._numbers: dict[Any, int] = {}
        self.values: list[Any] = []

    def __call__(self, value: Any) -> int:
        number = self._numbers.setdefault(self._key(value), len(self.values))
        if number == len(self.values):
            self.values.append(value)
        return number

    def __getitem__(self, number: int) -> Any:
        return self.values[number]


def replace_run(node: ModelState, saga_index: int, index: int, *run: CoordinatorRun) -> ModelState:
    """The node with this run as it is now, or without it."""
    log, runs = node.sagas[saga_index]
    return replace_saga(node, saga_index, SagaNode(log, (*runs[:index], *run, *runs[index + 1 :])))


def replace_saga(node: ModelState, saga_index: int, saga_node: SagaNode) -> ModelState:
    sagas, order, participants, sent, budget = node
    return ModelState((*sagas[:saga_index], saga_node, *sagas[saga_index + 1 :]), order, participants, sent, budget)
