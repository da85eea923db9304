"""Stop and restart requests for the local platform's process supervisor, passed through a file.

The sender writes the file and then sends SIGUSR1, which makes the supervisor read it.
"""

from dataclasses import dataclass, field

import msgspec

from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.state import write_private


@dataclass(frozen=True, slots=True)
class StopOrRestartRequest:
    """Request for the local platform's process supervisor to stop or restart one service process.

    Attributes:
        serial: Sequence number per process. The request is complete when the process's state has this number.
        should_run: True to start the process again after stopping it.
        environ: Extra environment variables. None keeps the current ones.
        environ_once: Extra environment variables for the next start only.
        rolling: True to keep the old process running until its replacement is ready.
    """

    serial: int
    should_run: bool
    environ: dict[str, str] | None = None
    environ_once: dict[str, str] = field(default_factory=dict)
    rolling: bool = False


def load(home: PlatformHomeDirectory) -> dict[str, StopOrRestartRequest]:
    """Read the latest stop or restart request for each service process from the supervisor's request file."""
    try:
        return msgspec.json.decode(home.requests.read_bytes(), type=dict[str, StopOrRestartRequest])
    except FileNotFoundError:
        return {}


def save(home: PlatformHomeDirectory, requests: dict[str, StopOrRestartRequest]) -> None:
    write_private(home.requests, msgspec.json.encode(requests))


def clear(home: PlatformHomeDirectory) -> None:
    """Delete all stop and restart requests, so that they do not apply to the supervisor's next run."""
    home.requests.unlink(missing_ok=True)
