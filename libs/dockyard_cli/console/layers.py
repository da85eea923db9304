"""The arrangement of a call graph in layers, by the method of Sugiyama, Tagawa and Toda (1981).

It knows only names. `graph.py` turns the result into pixels.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import combinations, pairwise
from statistics import fmean
from typing import NamedTuple

# How often the layers are sorted from left to right and back. More rounds rarely remove a crossing.
SORTING_ROUNDS = 4


class Call(NamedTuple):
    """The calls from one service to another."""

    caller: str
    callee: str


class Passage(NamedTuple):
    """A place in a layer that stays free for a call between two other layers."""

    call: Call
    layer: int


# A service's name, or a passage.
Place = str | Passage


@dataclass(frozen=True, slots=True)
class Arrangement:
    """The layers of services that calls connect.

    Attributes:
        layers: The layers from left to right, each with its places from top to bottom.
        routes: The places that each call visits from left to right, one in each layer.
    """

    layers: Sequence[Sequence[Place]]
    routes: Mapping[Call, Sequence[Place]]

    def neighbours(self, place: Place) -> list[Place]:
        """Return the places in the previous and the next layer that a call connects with `place`."""
        steps = (step for route in self.routes.values() for step in pairwise(route))
        return [right if left == place else left for left, right in steps if place in (left, right)]


# The console draws the same calls every two seconds.
@lru_cache(maxsize=8)
def arrange(names: tuple[str, ...], calls: tuple[Call, ...]) -> Sequence[Arrangement]:
    """Arrange each group of services that calls connect. Services without calls are left out.

    A service is to the left of the services that it calls, unless that call closes a cycle or the other side has fewer
    crossings. Some graphs cannot be drawn without crossings, and the search does not try every arrangement.

    Args:
        names: The services. A cycle begins at the service that comes first.
        calls: The calls between different services.
    """
    callees = {name: [call.callee for call in calls if call.caller == name] for name in names}
    callers = {name: [call.caller for call in calls if call.callee == name] for name in names}
    connected = {name: callees[name] + callers[name] for name in names}

    arrangements = []
    remaining = [name for name in names if connected[name]]
    while remaining:
        members = _walk(remaining[:1], connected)
        group = [name for name in remaining if name in members]
        remaining = [name for name in remaining if name not in members]

        callers_first = _walk(group, callees)[::-1]
        group_calls = [call for call in calls if call.caller in members]
        arrangements.append(_arrange_group(callers_first, group_calls))

    return arrangements


def count_crossings(arrangement: Arrangement) -> int:
    """Count the pairs of calls that change their order between two layers."""
    rows = {place: row for layer in arrangement.layers for row, place in enumerate(layer)}
    steps = [step for route in arrangement.routes.values() for step in pairwise(route)]

    crossings = 0
    for layer in map(set, arrangement.layers):
        lines = sorted((rows[left], rows[right]) for left, right in steps if left in layer)
        crossings += sum(upper > lower for (_, upper), (_, lower) in combinations(lines, 2))
    return crossings


def _walk(starts: Sequence[str], successors: Mapping[str, Sequence[str]]) -> list[str]:
    """Search depth first, and return each name that is reached after its successors."""
    seen: set[str] = set()
    finished: list[str] = []

    def visit(name: str) -> None:
        if name not in seen:
            seen.add(name)
            for successor in successors[name]:
                visit(successor)
            finished.append(name)

    for start in starts:
        visit(start)
    return finished


def _arrange_group(callers_first: Sequence[str], calls: Sequence[Call]) -> Arrangement:
    """Arrange connected services, and move a service to the right of its peers if that removes a crossing.

    For example, two services that both call the same two services must be on opposite sides of them.
    """
    sequence = callers_first
    best = _sort_layers(_fill_layers(sequence, calls))

    for name in callers_first:
        if count_crossings(best) == 0:
            break

        moved = [other for other in sequence if other != name] + [name]
        candidate = _sort_layers(_fill_layers(moved, calls))
        if count_crossings(candidate) < count_crossings(best):
            sequence = moved
            best = candidate

    return best


def _number_layers(sequence: Sequence[str], calls: Sequence[Call]) -> dict[str, int]:
    """Give each service a layer, so that the end of a call that comes first in `sequence` is further left."""
    links = [sorted(call, key=sequence.index) for call in calls]

    numbers: dict[str, int] = {}
    for name in sequence:
        after_peers = [numbers[left] + 1 for left, right in links if right == name]
        numbers[name] = max(after_peers, default=0)

    # Close the gap between a service and its nearest peer on the right.
    for name in reversed(sequence):
        before_peers = [numbers[right] - 1 for left, right in links if left == name]
        numbers[name] = min(before_peers, default=numbers[name])

    return numbers


def _fill_layers(sequence: Sequence[str], calls: Sequence[Call]) -> Arrangement:
    """Put the services and the passages into layers, in the order in which a depth-first search finds them."""
    numbers = _number_layers(sequence, calls)

    routes: dict[Call, Sequence[Place]] = {}
    for call in calls:
        left, right = sorted(call, key=sequence.index)
        passages = [Passage(call, layer) for layer in range(numbers[left] + 1, numbers[right])]
        routes[call] = [left, *passages, right]

    layers: list[list[Place]] = [[] for _ in range(max(numbers.values()) + 1)]
    arrangement = Arrangement(layers, routes)

    pending: list[Place] = [calls[0].caller]
    while pending:
        place = pending.pop()
        layer = layers[place.layer if isinstance(place, Passage) else numbers[place]]
        if place not in layer:
            layer.append(place)
            pending += reversed(arrangement.neighbours(place))

    return arrangement


def _sort_layers(arrangement: Arrangement) -> Arrangement:
    """Sort each layer by the layer beside it, in both directions, and return the result with the fewest crossings."""
    layers = list(arrangement.layers)
    neighbours = {place: arrangement.neighbours(place) for layer in layers for place in layer}
    indexes = range(len(layers))
    rightwards = list(pairwise(indexes))
    leftwards = list(pairwise(reversed(indexes)))

    candidates = [arrangement]
    for sweep in [rightwards, leftwards] * SORTING_ROUNDS:
        for fixed, free in sweep:
            layers[free] = _sort_by_neighbours(layers[free], layers[fixed], neighbours)
        candidates.append(Arrangement(list(layers), arrangement.routes))

    return min(candidates, key=count_crossings)


def _sort_by_neighbours(
    layer: Sequence[Place], fixed: Sequence[Place], neighbours: Mapping[Place, Sequence[Place]]
) -> list[Place]:
    """Sort places by the mean row of their neighbours in `fixed`. A place without any follows the place above it."""
    fixed_rows = {place: row for row, place in enumerate(fixed)}

    means: dict[Place, float] = {}
    mean = 0.0
    for place in layer:
        if rows := [fixed_rows[other] for other in neighbours[place] if other in fixed_rows]:
            mean = fmean(rows)
        means[place] = mean

    return sorted(layer, key=lambda place: means[place])
