"""Switches for the safeguards that are not yet fields of `Safeguards`. Only `dockyard.control_group` sets them."""

LEFT_OUT: frozenset[str] = frozenset()


def without(part: str) -> bool:
    """Return whether this process runs without the safeguard."""
    return part in LEFT_OUT
