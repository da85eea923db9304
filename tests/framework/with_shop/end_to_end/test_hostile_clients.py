"""A test of the resident memory of a real service while hostile clients attack its public ports."""

import sys

import pytest

from dockyard_cli.local.options import PlatformOptions
from tests.support.hostile_clients import attack_public_ports, read_memory_mib
from tests.support.platform_client import PlatformClient
from tests.support.platform_factory import PlatformFactory

# Even 192 MiB must be enough. An idle service needs about 100 that the kernel cannot evict.
MAX_GROWTH_MIB = 90


@pytest.mark.sweep
@pytest.mark.skipif(sys.platform != "linux", reason="requires Linux")
def test_hostile_clients_cannot_exhaust_a_services_memory(start_platform: PlatformFactory) -> None:
    with start_platform(PlatformOptions(services=("inventory",)), spawn=True) as platform:
        shop, ports, pid = (
            PlatformClient(platform),
            platform.processes["inventory"],
            platform.pid("inventory"),
        )
        (token,) = shop.user("eve", "staff").values()
        idle_mib = read_memory_mib(pid, "VmRSS")
        for attack in attack_public_ports(ports.http_port, ports.grpc_port, token):
            assert shop.get("inventory", "/v1/products").is_success, attack
            assert read_memory_mib(pid) - idle_mib < MAX_GROWTH_MIB, attack
        shop.close()
