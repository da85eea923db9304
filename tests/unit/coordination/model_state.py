"""State types of the coordinator model, built from integers and tuples so that they are cheap to compare."""

from collections.abc import Callable
from typing import Any, NamedTuple

# The state of a call that has no result yet.
WAITING = -1
# The `call_state` of a coordinator that has no calls in flight.
NO_CALLS = -1


class FaultBudget(NamedTuple):
    """The number of times that each fault, cancel request or resume may still occur in the coordinator model.

    Messages are lost, duplicated and delayed without limit.
    """

    crashes: int = 0
    rivals: int = 0
    cancels: int = 0
    resumes: int = 0


class CoordinatorRun(NamedTuple):
    """One coordinator's in-memory state for one saga.

    Attributes:
        state: The interned saga state.
        call_state: The interned saga state in which the current calls were started.
        calls: For each current call, its interned log entry, or `WAITING`.
        is_last_writer: No other coordinator has written to the log since this one did.
    """

    state: int
    call_state: int = NO_CALLS
    calls: tuple[int, ...] = ()
    is_last_writer: bool = True


class SagaNode(NamedTuple):
    """One saga in the model: the state of its durable log, and the coordinators that are running it."""

    log: int
    runs: tuple[CoordinatorRun, ...]


class ModelState(NamedTuple):
    sagas: tuple[SagaNode, ...]
    order: int
    participants: tuple[int, ...]
    sent: int
    budget: FaultBudget


class InternTable:
    """A table that maps values to small integers and back, which makes model states cheap to compare."""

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
    """Return a model state with one coordinator run replaced, or removed if `run` is omitted."""
    log, runs = node.sagas[saga_index]
    return replace_saga(node, saga_index, SagaNode(log, (*runs[:index], *run, *runs[index + 1 :])))


def replace_saga(node: ModelState, saga_index: int, saga_node: SagaNode) -> ModelState:
    sagas, order, participants, sent, budget = node
    return ModelState((*sagas[:saga_index], saga_node, *sagas[saga_index + 1 :]), order, participants, sent, budget)
