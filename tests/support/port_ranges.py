"""The port ranges that keep the platforms of parallel test processes apart."""

import socket
from functools import cache

from dockyard_cli.local.service_config import PORT_OFFSET_STEP, claim_free_offset
from dockyard_cli.system import HOST, System
from tests.support.shop_system import SHOP

# Each test process has its own range of port offsets, above those from which `temporary_platform` picks. Otherwise
# another process could take a port between its selection and its use. The gaps hold the gRPC ports.
PORT_RANGES = (11_500, 12_000, 13_500, 14_000, 15_500, 16_000, 17_500, 18_000, 19_500, 20_000)
# A range has a slot for each platform. A test that starts its own platform uses `LAST_SLOT`. The slot after that one
# also belongs to the range, so that such a test can start a second platform.
FIXTURE_SLOTS = range(7)
RESTART_SLOT = 7
LAST_SLOT = 8


@cache
def _reserve_port_range() -> int:
    """Reserve a port range for this test process, and return its first port offset.

    A socket bound to a port that no platform uses marks the range as taken until the process exits.
    """
    for offset in PORT_RANGES:
        guard_socket = socket.socket()
        try:
            guard_socket.bind((HOST, 8_099 + offset))
        except OSError:
            guard_socket.close()
        else:
            guard_socket.detach()
            return offset
    raise RuntimeError("all port ranges are taken by other test processes; wait for one to finish")


def private_port_offset(slot: int = LAST_SLOT, system: System = SHOP) -> int:
    """Return a free port offset in the range of this test process.

    A fixture whose platform is stopped while other tests run passes `RESTART_SLOT`.
    """
    start = _reserve_port_range() + slot * PORT_OFFSET_STEP
    with claim_free_offset(system, start) as offset:
        return offset
