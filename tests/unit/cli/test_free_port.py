"""A test of `free_port`, which picks ports for servers that are not listening yet."""

from dockyard_cli.local.ports import free_port


def test_free_port_does_not_repeat_recent_ports() -> None:
    ports = [free_port() for _ in range(200)]
    assert len(set(ports)) == len(ports)
