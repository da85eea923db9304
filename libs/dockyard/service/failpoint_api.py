"""The admin endpoint through which a test arms a failpoint without restarting the process."""

from dockyard.errors import NotFoundError
from dockyard.runtime import failpoints

FAILPOINT_PATH = "/v1/failpoint"


async def put_failpoint(names: str = "") -> None:
    """Arm the comma-separated failpoints, or disarm the process if there are none."""
    declared = failpoints.declared_names()
    if unknown := [name for name in names.split(",") if name and name not in declared]:
        raise NotFoundError(f"there is no failpoint named {unknown[0]}: choose from {', '.join(declared)}")
    failpoints.arm(names)
