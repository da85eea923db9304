"""The drawing of the service graph: a column of boxes for each layer, and an arrow for each call.

Sizes are in pixels. Between two columns, every arrow first bends to the height of its right end, and then runs
straight. The label of its circuit breaker is above the straight part, where no other arrow can pass.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import fmean
from typing import NamedTuple

from dockyard_cli.console.layers import Arrangement, Call, Passage, Place, arrange
from dockyard_cli.console.monitor import ServiceHealth
from dockyard_cli.system import System

# The style sheet gives the boxes, their contents and the gap between two columns the same sizes.
BOX_WIDTH = 176
BOX_TEXT_HEIGHT = 96
BUTTONS_HEIGHT = 28
LINE_HEIGHT = 20
COLUMN_GAP = 152
# A longer name may push the links beside it to a line of their own.
MAX_SHORT_NAME_LENGTH = 9

COLUMN_STEP = BOX_WIDTH + COLUMN_GAP
ROW_GAP = 12
BEND_WIDTH = 52
# The distance between two arrows at a box. It leaves room for a label.
ARROW_SPACING = 30


class Point(NamedTuple):
    """A position, measured from the top left corner of the drawing."""

    x: int
    y: int


class Extent(NamedTuple):
    """The part of a column that a box or a passing arrow occupies."""

    top: int
    height: int

    @property
    def middle(self) -> int:
        return self.top + self.height // 2

    @property
    def bottom(self) -> int:
        return self.top + self.height


@dataclass(frozen=True, slots=True)
class Node:
    """A service's box, and the free space between it and the box above it."""

    service: ServiceHealth
    height: int
    space_above: int

    @property
    def has_long_name(self) -> bool:
        return len(self.service.name) > MAX_SHORT_NAME_LENGTH


@dataclass(frozen=True, slots=True)
class Edge:
    """The calls from one service to another.

    Attributes:
        gaps: Where the arrow enters and leaves each gap between two columns, from left to right.
        points_left: True if the callee is at the left end.
    """

    caller: ServiceHealth
    callee: ServiceHealth
    gaps: Sequence[tuple[Point, Point]]
    points_left: bool

    @property
    def is_open(self) -> bool:
        """True if a replica of the caller has opened its circuit breaker for the callee."""
        return self.callee.name in self.caller.open_breakers

    @property
    def has_breaker(self) -> bool:
        return any(self.callee.name in replica.open_breakers for replica in self.caller.replicas)

    @property
    def is_active(self) -> bool:
        return all(
            service.rates and service.rates.requests for service in (self.caller, self.callee)
        )

    @property
    def path(self) -> str:
        """The SVG path, from left to right."""
        first, _ = self.gaps[0]
        commands = [f"M{first.x} {first.y}"]
        for start, end in self.gaps:
            middle = start.x + BEND_WIDTH // 2
            bend = f"C{middle} {start.y} {middle} {end.y} {start.x + BEND_WIDTH} {end.y}"
            commands += [f"H{start.x}", bend, f"H{end.x}"]
        return "".join(commands)

    @property
    def label(self) -> Point:
        """The right end of the label's baseline."""
        _, end = self.gaps[-1]
        return Point(end.x - 12, end.y - 5)


@dataclass(frozen=True, slots=True)
class Drawing:
    """A group of services that calls connect."""

    width: int
    height: int
    columns: Sequence[Sequence[Node]]
    edges: Sequence[Edge]


@dataclass(frozen=True, slots=True)
class TopicFlow:
    """A topic, and the names of the services that use it."""

    name: str
    publishers: Sequence[str]
    consumers: Sequence[str]


@dataclass(frozen=True, slots=True)
class Graph:
    """The services of a system, with their calls and topics.

    Attributes:
        services: All services, with the callers first.
        unconnected: The services that are in no drawing, because they neither make nor receive calls.
    """

    services: Sequence[ServiceHealth]
    drawings: Sequence[Drawing]
    unconnected: Sequence[ServiceHealth]
    topics: Sequence[TopicFlow]


def lay_out(system: System, services: Mapping[str, ServiceHealth], *, has_buttons: bool) -> Graph:
    """Arrange the running services in layers, and connect those that call each other.

    Args:
        system: Declares the calls.
        services: The running services, by name.
        has_buttons: True if a box has buttons for each replica, which need room.
    """
    names = tuple(name for group in system.callers_first() for name in group if name in services)
    calls = tuple(
        Call(name, peer)
        for name in names
        for peer in system.services[name].callees
        if peer in services and peer != name
    )
    drawings = [_draw(arrangement, services, has_buttons) for arrangement in arrange(names, calls)]

    ordered = [services[name] for name in names]
    connected = {name for call in calls for name in call}
    unconnected = [service for service in ordered if service.name not in connected]
    return Graph(ordered, drawings, unconnected, _list_topics(ordered))


def _list_topics(services: Sequence[ServiceHealth]) -> list[TopicFlow]:
    names = {topic for service in services for topic in (*service.publishes, *service.consumes)}
    return [
        TopicFlow(
            name,
            publishers=[service.name for service in services if name in service.publishes],
            consumers=[service.name for service in services if name in service.consumes],
        )
        for name in sorted(names)
    ]


def _draw(
    arrangement: Arrangement, services: Mapping[str, ServiceHealth], has_buttons: bool
) -> Drawing:
    heights = {
        place: _measure(place, arrangement, services, has_buttons)
        for layer in arrangement.layers
        for place in layer
    }
    extents = _align_layers(arrangement, heights)

    columns = [_list_nodes(layer, extents, services) for layer in arrangement.layers]
    edges = [
        Edge(
            services[call.caller],
            services[call.callee],
            _trace(call, arrangement, extents),
            points_left=route[0] == call.callee,
        )
        for call, route in arrangement.routes.items()
    ]

    width = len(columns) * COLUMN_STEP - COLUMN_GAP
    height = max(extent.bottom for extent in extents.values())
    return Drawing(width, height, columns, edges)


def _measure(
    place: Place, arrangement: Arrangement, services: Mapping[str, ServiceHealth], has_buttons: bool
) -> int:
    """Return the height that a place needs for its contents, and for the labels of the arrows on its left."""
    if isinstance(place, Passage):
        return ARROW_SPACING // 2

    replicas = len(services[place].replicas) if has_buttons else 0
    contents = BOX_TEXT_HEIGHT + replicas * BUTTONS_HEIGHT
    if replicas > 1:
        contents += replicas * LINE_HEIGHT
    if len(place) > MAX_SHORT_NAME_LENGTH:
        contents += LINE_HEIGHT

    arrows = sum(route[-1] == place for route in arrangement.routes.values())
    return max(contents, (arrows + 1) * ARROW_SPACING)


def _align_layers(arrangement: Arrangement, heights: Mapping[Place, int]) -> dict[Place, Extent]:
    """Stack the tallest layer, and then put each further layer beside its neighbours."""
    layers = arrangement.layers
    layer_heights = [sum(heights[place] for place in layer) for layer in layers]
    tallest = layer_heights.index(max(layer_heights))

    extents: dict[Place, Extent] = {}
    for layer in (*layers[tallest:], *reversed(layers[:tallest])):
        wanted_middles = {}
        for place in layer:
            placed = [extents[other] for other in arrangement.neighbours(place) if other in extents]
            if placed:
                wanted_middles[place] = round(fmean(extent.middle for extent in placed))
        extents |= _stack(layer, heights, wanted_middles)

    top = min(extent.top for extent in extents.values())
    return {place: Extent(extent.top - top, extent.height) for place, extent in extents.items()}


def _stack(
    layer: Sequence[Place], heights: Mapping[Place, int], wanted_middles: Mapping[Place, int]
) -> dict[Place, Extent]:
    """Put the places of a layer below each other, near their wanted positions."""
    extents: dict[Place, Extent] = {}
    free_from = 0
    for place in layer:
        top = free_from
        if place in wanted_middles:
            wanted_top = wanted_middles[place] - heights[place] // 2
            top = max(wanted_top, free_from) if extents else wanted_top
        extents[place] = Extent(top, heights[place])
        free_from = extents[place].bottom + ROW_GAP

    # Places that want the same position have pushed each other down. Move the layer back up by their mean error.
    errors = [extents[place].middle - middle for place, middle in wanted_middles.items()]
    shift = round(fmean(errors)) if errors else 0
    return {place: Extent(extent.top - shift, extent.height) for place, extent in extents.items()}


def _list_nodes(
    layer: Sequence[Place], extents: Mapping[Place, Extent], services: Mapping[str, ServiceHealth]
) -> list[Node]:
    nodes = []
    previous_bottom = 0
    for place in layer:
        if isinstance(place, str):
            extent = extents[place]
            nodes.append(Node(services[place], extent.height, extent.top - previous_bottom))
            previous_bottom = extent.bottom
    return nodes


def _trace(
    call: Call, arrangement: Arrangement, extents: Mapping[Place, Extent]
) -> list[tuple[Point, Point]]:
    """Return where a call's arrow enters and leaves each gap between two columns."""
    routes = arrangement.routes
    route = routes[call]

    # At a box, the arrows have the same order as the places that they lead to, so they do not cross.
    at_left_box = [other for other in routes if routes[other][0] == route[0]]
    at_left_box.sort(key=lambda other: extents[routes[other][1]].top)
    at_right_box = [other for other in routes if routes[other][-1] == route[-1]]
    at_right_box.sort(key=lambda other: extents[routes[other][-2]].top)

    levels = [
        _attach(call, at_left_box, extents[route[0]]),
        *(extents[passage].middle for passage in route[1:-1]),
        _attach(call, at_right_box, extents[route[-1]]),
    ]

    first_column = next(
        index for index, layer in enumerate(arrangement.layers) if route[0] in layer
    )
    gaps = []
    for column, (start_y, end_y) in enumerate(pairwise(levels), first_column):
        start_x = column * COLUMN_STEP + BOX_WIDTH
        gaps.append((Point(start_x, start_y), Point(start_x + COLUMN_GAP, end_y)))
    return gaps


def _attach(call: Call, calls: Sequence[Call], box: Extent) -> int:
    """Return the height at which a call touches a box, if `calls` share that side of the box evenly."""
    return box.top + box.height * (calls.index(call) + 1) // (len(calls) + 1)
