"""Tests of reserving ports for the processes of a local platform."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from dockyard_cli.local import ports
from dockyard_cli.local.platform import MIN_PORT_OFFSET
from dockyard_cli.local.ports import PortReservations, free_port, is_free
from dockyard_cli.local.service_config import (
    PORT_SETTINGS,
    assign_replica_ports,
    claim_free_offset,
    list_service_ports,
)
from tests.support.shop_system import SHOP


@contextmanager
def port_reservations() -> Iterator[PortReservations]:
    reservations = PortReservations()
    try:
        yield reservations
    finally:
        reservations.release()


def test_new_replica_gets_no_port_reserved_for_another_process(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Check that a new replica is not assigned a port that is reserved for another process.

    All ports are assigned before any process listens, so only the reservation marks a port as taken.
    """
    taken, before, free = (
        free_port(),
        [free_port() for _ in PORT_SETTINGS],
        [free_port() for _ in PORT_SETTINGS],
    )
    candidates = iter([taken, *before, *free])
    monkeypatch.setattr(ports, "free_port", lambda: next(candidates))
    # This test has claimed the ports of the previous start itself.
    monkeypatch.setattr(ports, "try_claim", lambda _: ExitStack())
    with port_reservations() as ours:
        assert ours.try_reserve(taken)
        assigned = assign_replica_ports(
            ["order", "payment-2", "payment-3"], {"payment-2": before}, ours.reserve_or_pick
        )
    assert assigned == {"payment-2": before, "payment-3": free}


def test_port_reservation_is_exclusive_without_a_listener() -> None:
    port = free_port()
    with port_reservations() as ours, port_reservations() as theirs:
        assert is_free(port) and ours.try_reserve(port)
        assert not is_free(port) and not theirs.try_reserve(port)
        assert theirs.reserve_or_pick(port) != port
    assert is_free(port)


def test_restarting_instance_leaves_its_old_port_to_the_process_that_has_picked_it() -> None:
    picked = free_port()
    with port_reservations() as supervisor:
        assert supervisor.reserve_or_pick(picked) != picked


def test_free_port_does_not_repeat_recent_ports() -> None:
    picked = [free_port() for _ in range(ports.MAX_RECENT_CLAIMS)]
    assert len(set(picked)) == len(picked)


def test_another_process_does_not_pick_a_port_that_has_no_listener_yet() -> None:
    port = free_port()
    script = (
        "from dockyard_cli.local import ports\n"
        f"ports.FIRST_PORT = {port}\n"
        "ports.PORT_COUNT = 1\n"
        "ports.free_port()"
    )

    other = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False
    )

    assert f"no port from {port} to {port} is free" in other.stderr


def test_two_instances_that_have_not_started_get_different_ports() -> None:
    with (
        claim_free_offset(SHOP, MIN_PORT_OFFSET) as first,
        claim_free_offset(SHOP, first) as second,
        port_reservations() as supervisor,
    ):
        assert set(list_service_ports(SHOP, first)).isdisjoint(list_service_ports(SHOP, second))
        assert all(supervisor.try_reserve(port) for port in list_service_ports(SHOP, first))
