"""Tests of `TCP_DEFER_ACCEPT`, which makes the kernel hold back connections until they send data."""

import socket

import pytest

from dockyard.network.sockets import bind_http, disable_defer_accept
from dockyard_cli.local.ports import free_port
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@pytest.mark.skipif(
    not hasattr(socket, "TCP_DEFER_ACCEPT"), reason="requires Linux: uses TCP_DEFER_ACCEPT"
)
def test_defer_accept_holds_back_idle_connections() -> None:
    listener = bind_http("127.0.0.1", free_port(), reuse_port=False)
    address = listener.getsockname()
    with listener, socket.create_connection(address), socket.create_connection(address) as active:
        active.sendall(b"GET")
        listener.settimeout(WAIT_TIMEOUT_SECONDS)
        accepted, peer_address = listener.accept()
        accepted.close()
        assert peer_address == active.getsockname()
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()


def test_idle_connection_is_accepted_after_disabling_defer_accept() -> None:
    listener = bind_http("127.0.0.1", free_port(), reuse_port=False)
    disable_defer_accept(listener)
    address = listener.getsockname()
    with (
        listener,
        socket.create_connection(address) as idle,
        socket.create_connection(address) as active,
    ):
        active.sendall(b"GET")
        listener.settimeout(WAIT_TIMEOUT_SECONDS)
        # Connections are accepted in order of arrival.
        accepted, peer_address = listener.accept()
        accepted.close()
        assert peer_address == idle.getsockname()
