"""Generic model checker that visits every reachable state of a model.

The search is breadth-first, so a reported counterexample is a shortest one.
"""

from array import array
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field
from typing import Protocol

# A model with more states than this is assumed to be unbounded.
MAX_STATES = 2_000_000


class CheckableModel[N: Hashable](Protocol):
    """The interface of a state machine whose reachable states the model checker can explore."""

    def initial_state(self) -> N: ...

    def successors(self, node: N) -> Iterator[tuple[str, N]]:
        """Yield each transition that the model checker can take from a state, as (description, next state).

        An `AssertionError` counts as an invariant violation.
        """
        ...

    def find_violation(self, node: N) -> str:
        """Return a description of the invariant that a model state violates, or an empty string if all hold."""
        ...

    def outcome(self, node: N) -> str:
        """Return the result of a final model state, such as "confirmed", or an empty string if it is not final."""
        ...

    def describe(self, node: N) -> str: ...


class InvariantViolationError(AssertionError):
    """The error that the model checker raises for an invariant violation, with the shortest path that leads to it."""


@dataclass(frozen=True, slots=True)
class ModelCheckResult:
    """The number of states that the model checker visited, and the number of terminal states by outcome."""

    states: int
    ends: Counter[str]


@dataclass
class _StateGraph:
    """The graph of the states that the model checker has explored, with their parents and all transitions."""

    numbers: dict[Hashable, int] = field(default_factory=dict)
    nodes: list[Hashable] = field(default_factory=list)
    parents: array[int] = field(default_factory=lambda: array("l"))
    sources: array[int] = field(default_factory=lambda: array("l"))
    targets: array[int] = field(default_factory=lambda: array("l"))

    def add(self, node: Hashable, source: int) -> int:
        number = self.numbers.setdefault(node, len(self.nodes))
        if number == len(self.nodes):
            assert number < MAX_STATES, (
                f"the model has more than {MAX_STATES} states and may be unbounded"
            )
            self.nodes.append(node)
            self.parents.append(source)
        return number


def explore[N: Hashable](model: CheckableModel[N]) -> ModelCheckResult:
    """Visit every reachable state of a state machine, check its invariants, and return the state and outcome counts.

    Raises:
        InvariantViolationError: If a state violates an invariant, or cannot reach a terminal state.
    """
    graph = _StateGraph()
    graph.add(model.initial_state(), -1)
    ends: Counter[str] = Counter()
    leads_to_end = bytearray()
    index = 0
    while index < len(graph.nodes):
        node: N = graph.nodes[index]  # type: ignore[assignment]  # the graph holds only nodes of type N
        if problem := model.find_violation(node):
            raise InvariantViolationError(_format_counterexample(model, graph, index, problem))
        end = model.outcome(node)
        leads_to_end.append(bool(end))
        if end:
            ends[end] += 1
        try:
            for _, successor in model.successors(node):
                number = graph.add(successor, index)
                if number != index:
                    graph.sources.append(index)
                    graph.targets.append(number)
        except AssertionError as error:
            raise InvariantViolationError(
                _format_counterexample(
                    model, graph, index, f"an assertion failed during a transition: {error}"
                )
            ) from error
        index += 1
    _check_termination(model, graph, leads_to_end)
    return ModelCheckResult(len(graph.nodes), ends)


def _check_termination[N: Hashable](
    model: CheckableModel[N], graph: _StateGraph, leads_to_end: bytearray
) -> None:
    """Raise `InvariantViolationError` if a state that the model checker explored cannot reach any terminal state."""
    changed = True
    while changed:
        changed = False
        for source, target in zip(reversed(graph.sources), reversed(graph.targets), strict=True):
            if leads_to_end[target] and not leads_to_end[source]:
                leads_to_end[source] = changed = True
    stuck = leads_to_end.find(0)
    if stuck >= 0:
        raise InvariantViolationError(
            _format_counterexample(model, graph, stuck, "no terminal state is reachable")
        )


def _format_counterexample[N: Hashable](
    model: CheckableModel[N], graph: _StateGraph, index: int, problem: str
) -> str:
    """Format an invariant violation as text, with the model transitions that lead to it from the initial state."""
    steps: list[str] = []
    while index > 0:
        source = graph.parents[index]
        node: N = graph.nodes[source]  # type: ignore[assignment]  # the graph holds only nodes of type N
        step = next(
            label for label, successor in model.successors(node) if successor == graph.nodes[index]
        )
        steps.append(f"{step}\n      {model.describe(graph.nodes[index])}")  # type: ignore[arg-type]
        index = source
    trace = "\n".join(f"  {number}. {step}" for number, step in enumerate(reversed(steps), 1))
    return f"{problem}, after {len(steps)} steps:\n{trace}"


StateCountReporter = Callable[[str, ModelCheckResult], None]
