"""The routes that the gateway must tell apart to refuse a flood, which are read from the services' code."""

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib.machinery import PathFinder
from importlib.util import find_spec

from dockyard_cli.local.inspection import InspectionResult, inspect_services
from dockyard_cli.system import System

INSPECTING_MODULE = "dockyard_cli.deployment.inspect_routes"


@dataclass(frozen=True, slots=True)
class GatewayRoute:
    """An entry in the gateway's route table for one service. The first entry that matches a request applies.

    Attributes:
        methods: The HTTP methods. Empty for all methods.
        path_regex: An RE2 expression for the whole path, as the client sends it.
        host_regex: An RE2 expression for the `Host` header. Empty for all hosts.
        sheds_load: False for a route that is listed only so that a later entry does not match its requests.
    """

    methods: tuple[str, ...]
    path_regex: str
    host_regex: str
    sheds_load: bool


RoutesByService = Mapping[str, Sequence[GatewayRoute]]


def find_gateway_routes(system: System) -> RoutesByService:
    """Import each service in a process of its own, and return its entries. A service without code has none.

    Raises:
        SystemFileError: If a service cannot be imported, or the gateway cannot match one of its routes.
    """
    if not any(_may_have_code(system, spec.package) for spec in system.services.values()):
        return {}

    problem = "the gateway's configuration needs the routes of {service}"
    result_type = InspectionResult[list[GatewayRoute]]
    return inspect_services(system, INSPECTING_MODULE, result_type, {}, problem)


def _may_have_code(system: System, package: str) -> bool:
    """Return False if the child cannot find a package, which saves starting it."""
    top_level = package.partition(".")[0]
    return bool(
        PathFinder.find_spec(top_level, system.sources)
        or top_level in sys.modules
        or find_spec(top_level)
    )
