"""The inspection of one service's routes for `dockyard_cli.deployment.gateway_routes`, in a process of its own."""

import os
import sys
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path

from dockyard_cli.deployment.gateway_routes import GatewayRoute
from dockyard_cli.deployment.route_table import build_route_table
from dockyard_cli.local.inspector import import_or_exit
from dockyard_cli.system import System, SystemFileError


def inspect(system: System, name: str, _: str) -> Sequence[GatewayRoute]:
    """Return a service's entries in the gateway's route table, or exit with the reason."""
    sys.path[:0] = system.sources
    spec = system.services[name]
    if not _has_code(spec.package):
        return []

    # `--check`, and a `dockyard new service` that fails, must leave no file in the project.
    sys.dont_write_bytecode = True
    os.environ.update(spec.environ)
    service = import_or_exit(system, name)

    try:
        return build_route_table(service.app)
    except SystemFileError as error:
        sys.exit(str(error))


def _has_code(package: str) -> bool:
    """Return whether a service's module, or any module in its package, exists. Imports nothing."""
    top_level, *inner = package.split(".")
    spec = find_spec(top_level)
    if spec is None:
        return False
    if spec.submodule_search_locations is None:
        return True

    paths = [Path(location, *inner) for location in spec.submodule_search_locations]
    return any(path.with_suffix(".py").is_file() or any(path.rglob("*.py")) for path in paths)
