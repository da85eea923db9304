"""The port ranges of the test processes."""

from itertools import combinations

from dockyard_cli.local.platform import MIN_PORT_OFFSET, OFFSET_CHOICES
from dockyard_cli.local.service_config import PORT_OFFSET_STEP
from dockyard_cli.system import System
from tests.support.port_ranges import LAST_SLOT, PORT_RANGES
from tests.support.shop_system import ROOT, SHOP


def list_ports(first_offset: int, slots: int) -> set[int]:
    services = [
        *SHOP.services.values(),
        *System.load(ROOT / "examples/travel/dockyard.toml").services.values(),
    ]
    offsets = [first_offset + slot * PORT_OFFSET_STEP for slot in range(slots)]
    return {port + offset for service in services for port in service.ports for offset in offsets}


def test_a_range_shares_no_port_with_another_or_with_a_temporary_platform() -> None:
    temporary = list_ports(MIN_PORT_OFFSET, OFFSET_CHOICES)
    private = [list_ports(offset, LAST_SLOT + 2) for offset in PORT_RANGES]

    for one, other in combinations([temporary, *private], 2):
        assert not one & other
