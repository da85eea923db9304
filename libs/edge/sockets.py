"""The ports that a process listens on: taken when it starts, left to the next process before it stops."""

import ctypes
import os
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import grpc

from libs.edge.certificates import CertificateStore
from libs.kernel.errors import StartupError

# Callers that are not accepted yet; Linux has no more for each port unless it is told to (net.core.somaxconn).
HTTP_BACKLOG = 4096
# Linux keeps a connection that sends nothing in the kernel for about this long (TCP_DEFER_ACCEPT).
DEFER_ACCEPT_SECONDS = 10
# What this process has open, on Linux and on macOS.
FD_DIRECTORY = Path("/dev/fd")
# From socket(7); Python's socket module has no name for it.
SO_ATTACH_REUSEPORT_CBPF = 51
# A classic BPF program of one instruction, `ret #1`: choose the socket that began to listen second.
CHOOSE_SECOND_LISTENER = struct.pack("HBBI", 0x06, 0, 0, 1)


def bind_http(host: str, port: int, *, reuse_port: bool) -> socket.socket:
    """A socket for a server over HTTP; callers that come before it serves wait in its queue. Raises CannotStart.

    On a shared port they are another process's until then, so it does not listen yet.
    """
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if reuse_port:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    if hasattr(socket, "TCP_DEFER_ACCEPT"):
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, DEFER_ACCEPT_SECONDS)
    try:
        listener.bind((host, port))
        if not reuse_port:
            listener.listen(HTTP_BACKLOG)
    except OSError as error:
        listener.close()
        raise StartupError(
            f"port {port} on {host} is not free ({error.strerror}); stop who uses it or choose another"
        ) from error
    listener.setblocking(False)
    return listener


def disable_defer_accept(listener: socket.socket) -> None:
    """From now on whoever connects reaches the process at once. When it stops listening, others are cut off."""
    if hasattr(socket, "TCP_DEFER_ACCEPT"):
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 0)


def hand_over_port(port: int) -> None:
    """Send new connections on a shared port to the process that began to listen after this one.

    Closing a listener resets the connections in its accept queue, so the queue must stop filling first. If no other
    process listens, connections keep coming here. Only Linux supports this; elsewhere it does nothing.
    """
    if sys.platform != "linux":
        return
    program = ctypes.create_string_buffer(CHOOSE_SECOND_LISTENER)
    sock_fprog = struct.pack("HP", 1, ctypes.addressof(program))
    with suppress(OSError):
        for listener in _find_listeners(port):
            listener.setsockopt(socket.SOL_SOCKET, SO_ATTACH_REUSEPORT_CBPF, sock_fprog)


def bind_grpc(server: grpc.aio.Server, host: str, port: int, certificates: CertificateStore | None) -> None:
    """Raises CannotStart."""
    address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    try:
        if certificates is None:
            bound = server.add_insecure_port(address)
        else:
            bound = server.add_secure_port(address, certificates.for_grpc_server())
    except RuntimeError:
        bound = 0
    if bound == 0:
        raise StartupError(f"port {port} on {host} is not free; stop who uses it or choose another")


def stop_listening(port: int) -> None:
    """Accepts nobody new on a port of ours, and leaves those alone who are connected.

    A server over gRPC has no word for this: it can only end its connections as well. So its socket is asked, which
    Linux allows (elsewhere it goes on); the server notes that in the log.
    """
    for listener in _find_listeners(port):
        with suppress(OSError):
            listener.shutdown(socket.SHUT_RDWR)


def _find_listeners(port: int) -> Iterator[socket.socket]:
    for path in [*FD_DIRECTORY.iterdir()]:
        # Connections of gRPC's threads end while we look.
        with suppress(OSError), socket.socket(fileno=os.dup(int(path.name))) as sock:
            if sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) and sock.getsockname()[1] == port:
                yield sock
