"""Ports on this machine."""

import errno
import secrets
import socket
from collections import deque

from dockyard.local.errors import HostEnvironmentError
from libs.topology import HOST

# Above those of most instances' services, below those that Linux gives to outgoing connections.
FIRST_PORT = 30_000
PORT_COUNT = 2_700
# A free port is taken by somebody else between two looks now and then, not again and again.
ATTEMPTS_MAX = 100

# Given away by this process.
_recent_ports: deque[int] = deque(maxlen=PORT_COUNT // 10)


class PortReservations:
    """Ports of this process, or of those that it starts, from before they listen until it ends.

    The processes of a service share a port while one follows the other, and the kernel lets all of one user do so: two
    instances that took the same free ports at the same moment would serve each other's callers. So who claims a port
    has it in UDP as well, where nobody shares it and we say nothing.
    """

    def __init__(self) -> None:
        self._sockets: dict[int, socket.socket] = {}

    def try_reserve(self, port: int) -> bool:
        """Whether it is ours from now on; each is given once."""
        if not _is_unused(port):
            return False
        udp_socket = socket.socket(type=socket.SOCK_DGRAM)
        if not _try_bind(udp_socket, port):
            udp_socket.close()
            return False
        self._sockets[port] = udp_socket
        return True

    def reserve_or_pick(self, port: int) -> int:
        """This port, or another one if somebody has it. Raises EnvironmentProblem when there is none."""
        for _ in range(ATTEMPTS_MAX):
            if port and self.try_reserve(port):
                return port
            port = free_port()
        raise HostEnvironmentError(f"others take every free port of {HOST} before us: stop who starts so many servers")

    def release(self) -> None:
        for udp_socket in self._sockets.values():
            udp_socket.close()
        self._sockets.clear()


def is_free(port: int) -> bool:
    """Whether a server could listen on the port now, and nobody has claimed it."""
    with socket.socket(type=socket.SOCK_DGRAM) as udp_socket:
        return _is_unused(port) and _try_bind(udp_socket, port)


def _is_unused(port: int) -> bool:
    with socket.socket() as probe:
        # As our servers do: a connection that lingers after its server ended does not count.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return _try_bind(probe, port)


def _try_bind(probe: socket.socket, port: int) -> bool:
    try:
        probe.bind((HOST, port))
    except OSError as error:
        if error.errno in (errno.EADDRINUSE, errno.EACCES):
            return False
        raise
    return True


def free_port() -> int:
    """A port that nobody listens on, from where the kernel takes none for connections: nobody gets there before us.

    Whoever asks again gets another one, though nobody may listen on the first yet, or may just have stopped.
    """
    port = next(port for port in iter(_random_port, None) if port not in _recent_ports and is_free(port))
    _recent_ports.append(port)
    return port


def _random_port() -> int:
    return FIRST_PORT + secrets.randbelow(PORT_COUNT)
