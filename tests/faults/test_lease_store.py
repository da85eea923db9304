"""The processes of the order service keep their leases in an etcd, whose leader is killed.

DOCKYARD_FAULT_SECONDS says for how long, and so how often, as for the other faults.
"""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from dockyard.audit.run import audit_databases
from dockyard.drill.ground import PARCELS_PER_DAY, STOCK
from dockyard.drill.spread import Spread
from dockyard.load.orders import Draw, Lines
from dockyard.load.seed import seed
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from libs.runtime.clock import SystemClock
from libs.topology import HOST
from tests.conftest import StartPlatform
from tests.etcd import Etcd, find_etcd, running_etcd
from tests.faults.faulty_platform import SECONDS
from tests.waiting import HANGS_SECONDS, until

CLOCK = SystemClock()
# One every three seconds of the fault.
TIMES = max(1, round(SECONDS / 3))
ORDERS_BETWEEN = 20
# By then every lease is over that was not renewed at a new leader.
LEASE_SECONDS = 5.0
CUSTOMERS = 2
RUN = "lease-store"

pytestmark = pytest.mark.skipif(find_etcd() is None, reason="etcd is not installed")


@pytest.fixture
def etcd(server_directory: Path) -> Iterator[Etcd]:
    directory = server_directory / "lease-store"
    directory.mkdir()
    with running_etcd(directory) as etcd:
        yield etcd


@pytest.fixture
def platform(start_platform: StartPlatform, etcd: Etcd) -> Iterator[Platform]:
    leases = {"order": {"DOCKYARD_ORDER_LEASE_STORE_URL": etcd.url}}
    with start_platform(Options(replicas={"order": 2}, environ=leases)) as platform:
        yield platform


async def test_orders_go_on_whoever_leads_the_lease_store(platform: Platform, etcd: Etcd) -> None:
    shops = {name: (one.host, one.http_port) for name, one in platform.addresses.items()}
    await seed(shops, CLOCK, run=RUN, stock=STOCK, parcels_per_day=PARCELS_PER_DAY)
    processes = {name: (HOST, one.http_port) for name, one in platform.replicas("order").items()}
    customers, over = Spread(processes, iter(Draw(1, {}, Lines.ONE, RUN)), CLOCK), asyncio.Event()

    async def some_end() -> None:
        told = customers.told
        wanted = len(told.ended) + ORDERS_BETWEEN

        async def have_ended() -> bool:
            return len(told.ended) >= wanted or bool(told.failed)

        await until(have_ended)

    async with asyncio.TaskGroup() as group:
        group.create_task(customers.load(CUSTOMERS, over))
        try:
            for _ in range(TIMES):
                leader = await asyncio.to_thread(etcd.leader)
                assert leader is not None
                etcd.kill(leader)
                await asyncio.sleep(LEASE_SECONDS)
                await some_end()
                etcd.start(leader)
                await asyncio.to_thread(etcd.wait_ready)
                await some_end()
        finally:
            over.set()
    assert customers.told.failed == []
    report = await audit_databases(platform.database_urls, CLOCK, HANGS_SECONDS, print)
    assert (report.settled, report.violations) == (True, ())
