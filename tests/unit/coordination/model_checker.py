"""Visits every state a model can reach, breadth first, so that the first way to a broken promise is a shortest one."""

from array import array
from collections import Counter
from collections.abc import Hashable, Iterator
from dataclasses import dataclass, field
from typing import Protocol, TypeVar

# A model that grows beyond this has lost a bound.
STATES_MAX = 2_000_000

N = TypeVar("N", bound=Hashable)


class Model(Protocol[N]):
    def initial_state(self) -> N: ...

    def successors(self, node: N) -> Iterator[tuple[str, N]]:
        """Everything the world may do next, in words, and what is then. An AssertionError is a broken promise."""
        ...

    def find_violation(self, node: N) -> str:
        """The promise that does not hold here; empty when all do."""
        ...

    def outcome(self, node: N) -> str:
        """How it ended; empty while something is to come."""
        ...

    def describe(self, node: N) -> str: ...


class InvariantViolationError(AssertionError):
    """A promise was broken; the message tells the shortest way there."""


@dataclass(frozen=True, slots=True)
class ExplorationResult:
    """`ends` counts the states in which nothing is left to do, by how it ended."""

    states: int
    ends: Counter[str]


@dataclass
class _StateGraph:
    """The nodes in the order they were found, each with the one it was found from, and all steps between them."""

    numbers: dict[Hashable, int] = field(default_factory=dict)
    nodes: list[Hashable] = field(default_factory=list)
    parents: "array[int]" = field(default_factory=lambda: array("l"))
    sources: "array[int]" = field(default_factory=lambda: array("l"))
    targets: "array[int]" = field(default_factory=lambda: array("l"))

    def add(self, node: Hashable, source: int) -> int:
        number = self.numbers.setdefault(node, len(self.nodes))
        if number == len(self.nodes):
            assert number < STATES_MAX, "the model has no bound"
            self.nodes.append(node)
            self.parents.append(source)
        return number


def explore(model: Model[N]) -> ExplorationResult:
    """Every state, each checked. Raises Violation for the nearest broken promise, or a state that no end follows."""
    graph = _StateGraph()
    graph.add(model.initial_state(), -1)
    ends: Counter[str] = Counter()
    leads_to_end = bytearray()
    index = 0
    while index < len(graph.nodes):
        node: N = graph.nodes[index]  # type: ignore[assignment]  # what came in as N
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
                _format_counterexample(model, graph, index, f"a part refused to go on: {error}")
            ) from error
        index += 1
    _check_termination(model, graph, leads_to_end)
    return ExplorationResult(len(graph.nodes), ends)


def _check_termination(model: Model[N], graph: _StateGraph, leads_to_end: bytearray) -> None:
    """Backwards from the ends; what they do not reach is stuck, or goes round for ever without a way out."""
    changed = True
    while changed:
        changed = False
        for source, target in zip(reversed(graph.sources), reversed(graph.targets), strict=True):
            if leads_to_end[target] and not leads_to_end[source]:
                leads_to_end[source] = changed = True
    stuck = leads_to_end.find(0)
    if stuck >= 0:
        raise InvariantViolationError(_format_counterexample(model, graph, stuck, "from here it can never end"))


def _format_counterexample(model: Model[N], graph: _StateGraph, index: int, problem: str) -> str:
    """The steps from the start, each with what it led to."""
    steps: list[str] = []
    while index > 0:
        source = graph.parents[index]
        node: N = graph.nodes[source]  # type: ignore[assignment]  # what came in as N
        step = next(label for label, successor in model.successors(node) if successor == graph.nodes[index])
        steps.append(f"{step}\n      {model.describe(graph.nodes[index])}")  # type: ignore[arg-type]  # what came in as N
        index = source
    trace = "\n".join(f"  {number}. {step}" for number, step in enumerate(reversed(steps), 1))
    return f"{problem}, after {len(steps)} steps:\n{trace}"
