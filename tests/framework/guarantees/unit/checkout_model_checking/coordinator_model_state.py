"""State types for model checking a coordinated checkout. They use integers and tuples to compare cheaply."""

from collections.abc import Callable
from typing import Any, NamedTuple

# The state of a call that has no result yet.
WAITING = -1
# The `call_state` of a coordinator that has no calls in flight.
NO_CALLS = -1


class FaultBudget(NamedTuple):
    """A model checker's budget of how often each fault, cancel request or operator resume may still occur.

    Messages are lost, duplicated and delayed without limit.
    """

    crashes: int = 0
    rivals: int = 0
    cancels: int = 0
    resumes: int = 0
    unstored_rejections: int = 0


class CoordinatorRunState(NamedTuple):
    """The model checker's record of what one coordinator process holds in memory about one saga.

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


class ModelledSagaState(NamedTuple):
    """The model checker's state of one saga: its durable log, and the coordinators that are running it."""

    log: int
    runs: tuple[CoordinatorRunState, ...]


class CoordinatorModelState(NamedTuple):
    """One state of a model-checked checkout: its sagas, order, participants, sent messages and fault budget."""

    sagas: tuple[ModelledSagaState, ...]
    order: int
    participants: tuple[int, ...]
    sent: int
    budget: FaultBudget


class InternTable:
    """A table that maps values to small integers and back, so that a model checker can compare states cheaply."""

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


def replace_run(
    node: CoordinatorModelState, saga_index: int, index: int, *run: CoordinatorRunState
) -> CoordinatorModelState:
    """Return a model checker state in which one coordinator is replaced, or removed if `run` is omitted."""
    log, runs = node.sagas[saga_index]
    return replace_saga(
        node, saga_index, ModelledSagaState(log, (*runs[:index], *run, *runs[index + 1 :]))
    )


def replace_saga(
    node: CoordinatorModelState, saga_index: int, saga_node: ModelledSagaState
) -> CoordinatorModelState:
    sagas, order, participants, sent, budget = node
    return CoordinatorModelState(
        (*sagas[:saga_index], saga_node, *sagas[saga_index + 1 :]),
        order,
        participants,
        sent,
        budget,
    )
