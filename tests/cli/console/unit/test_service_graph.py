"""The layers of the console's service graph. tests/cli/console/graph_checks.py measures the drawing in a browser."""

import pytest

from dockyard_cli.console.graph import lay_out
from dockyard_cli.console.layers import Call, arrange, count_crossings
from dockyard_cli.console.monitor import ServiceHealth
from tests.cli.console.call_graphs import SHAPES
from tests.support.shop_system import SHOP


def test_callers_are_on_the_left_and_only_the_webhook_points_back() -> None:
    services = {name: ServiceHealth(name, []) for name in SHOP.services}

    (drawing,) = lay_out(SHOP, services, has_buttons=True).drawings

    columns = [[node.service.name for node in column] for column in drawing.columns]
    assert columns == [
        ["storefront"],
        ["cart", "reports"],
        ["order"],
        ["inventory", "payment", "shipping"],
        ["psp"],
    ]
    assert [edge.caller.name for edge in drawing.edges if edge.points_left] == ["psp"]


def test_a_service_whose_peers_are_not_running_is_drawn_without_calls() -> None:
    services = {"order": ServiceHealth("order", [])}

    graph = lay_out(SHOP, services, has_buttons=True)

    assert (graph.drawings, graph.unconnected) == ([], [services["order"]])


@pytest.mark.parametrize("shape", SHAPES)
def test_no_two_calls_cross(shape: str) -> None:
    peers = SHAPES[shape]
    calls = tuple(Call(name, peer) for name in peers for peer in peers[name].split())

    arrangements = arrange(tuple(peers), calls)

    assert sum(len(arrangement.routes) for arrangement in arrangements) == len(calls)
    assert sum(map(count_crossings, arrangements)) == 0
