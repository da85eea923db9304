"""Loading of the invariants that `dockyard.toml` names for the audit."""

from collections.abc import Sequence

from dockyard.audit import Invariant
from dockyard_cli.system import System, SystemFileError


def load_invariants(system: System) -> Sequence[Invariant]:
    """Import a system's invariants, not including the built-in ones.

    Raises:
        SystemFileError: If the module is missing or declares no invariant.
    """
    if not system.invariants:
        return []
    found = [value for value in vars(system.import_module(system.invariants)).values() if isinstance(value, Invariant)]
    if not found:
        raise SystemFileError(f"the module {system.invariants} has no function with the decorator `@invariant`")
    return found
