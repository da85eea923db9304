"""What somebody outside asks of a running supervisor, service by service; SIGUSR1 tells it to look."""

from dataclasses import dataclass, field

import msgspec

from dockyard.local.home import HomeDirectory
from dockyard.local.state import write_private


@dataclass(frozen=True, slots=True)
class ControlRequest:
    """A service is to be ended and, if `wanted`, started with these further variables.

    Requests for a service are numbered; one is fulfilled when the service's state carries its `serial`. `environ` None
    leaves the variables of the last one; those in `once` reach only the next process. `rolling`: the present process
    goes on until the next one serves.
    """

    serial: int
    wanted: bool
    environ: dict[str, str] | None = None
    once: dict[str, str] = field(default_factory=dict)
    rolling: bool = False


def load(home: HomeDirectory) -> dict[str, ControlRequest]:
    """The latest request of each service."""
    try:
        return msgspec.json.decode(home.requests.read_bytes(), type=dict[str, ControlRequest])
    except FileNotFoundError:
        return {}


def save(home: HomeDirectory, requests: dict[str, ControlRequest]) -> None:
    write_private(home.requests, msgspec.json.encode(requests))


def clear(home: HomeDirectory) -> None:
    """Wishes end with the run they were made in."""
    home.requests.unlink(missing_ok=True)
