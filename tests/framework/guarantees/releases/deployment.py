"""Two replicas of each service, whose release a test replaces one by one, and a client that keeps buying."""

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import count, cycle
from multiprocessing.process import BaseProcess
from pathlib import Path

import httpx

from dockyard.process.failpoints import FAILPOINT_PATH
from dockyard.service import serve
from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from tests.support.forked_service import context, is_ready
from tests.support.server_processes import NAMESPACE
from tests.support.tokens import ISSUER, PEER_SECRET, bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

PORTS = ("http_port", "admin_http_port", "grpc_port", "internal_grpc_port")
# The debit has committed, and the saga's log does not show it yet.
WORST_MOMENTS = {"sales": "saga.after-call:debit.do", "wallets": "wallets.commit.after"}
REQUEST_INTERVAL_SECONDS = 0.05


def _run(
    release: Path, service: str, arguments: Sequence[str], environ: Mapping[str, str], log: Path
) -> None:
    sys.path.insert(0, str(release))
    sys.modules.pop("contracts", None)
    os.environ.update(environ)
    descriptor = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    os.dup2(descriptor, 1)
    os.dup2(descriptor, 2)
    sys.exit(serve.main(serve.load_definition(service), arguments))


class Replica:
    """One place at which a service runs, with its own ports."""

    def __init__(self, service: str, log: Path) -> None:
        self.service = service
        self.log = log
        self.ports = {name: free_port() for name in PORTS}
        self.url = f"http://{HOST}:{self.ports['http_port']}"
        self.settings: dict[str, object] = dict(self.ports)
        self._process: BaseProcess | None = None

    async def deploy(self, release: Path) -> bool:
        """Migrate the database and start the release. Return False if either refuses."""
        migration = self._spawn(release, "migrate")
        await asyncio.to_thread(migration.join, WAIT_TIMEOUT_SECONDS)
        if migration.exitcode != 0:
            return False
        process = self._process = self._spawn(release)
        await until(lambda: asyncio.to_thread(lambda: not process.is_alive() or is_ready(self.url)))
        return process.is_alive()

    async def crash(self, http: httpx.AsyncClient) -> None:
        """Wait until the load has brought the replica to its worst moment, at which it kills itself."""
        assert self._process is not None
        url, point = (
            f"http://{HOST}:{self.ports['admin_http_port']}{FAILPOINT_PATH}",
            WORST_MOMENTS[self.service],
        )
        with suppress(httpx.TransportError):  # The replica may die before it has responded.
            (
                await http.put(url, params={"names": point}, headers=bearer("olga", "operator"))
            ).raise_for_status()
        await asyncio.to_thread(self._process.join, WAIT_TIMEOUT_SECONDS)
        assert self._process.exitcode == -signal.SIGKILL, f"{self.service} never reached {point}"

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.join(WAIT_TIMEOUT_SECONDS)

    def _spawn(self, release: Path, *arguments: str) -> BaseProcess:
        environ = {
            f"DOCKYARD_{self.service}_{name}".upper(): value
            if isinstance(value, str)
            else json.dumps(value)
            for name, value in self.settings.items()
        }
        process = context.Process(
            target=_run, args=(release, self.service, arguments, environ, self.log), daemon=True
        )
        process.start()
        return process


class Deployment:
    """The replicas of the sales and wallets services.

    Attributes:
        sales: The id of each sale that the client has made, by its price, which is also its idempotency key.
    """

    def __init__(self, directory: Path, database_urls: Mapping[str, str], redis_url: str) -> None:
        self.database_urls = database_urls
        self.replicas = {
            name: [Replica(name, directory / f"{name}-{n}.log") for n in (1, 2)]
            for name in WORST_MOMENTS
        }
        self.http = httpx.AsyncClient(timeout=WAIT_TIMEOUT_SECONDS, trust_env=False)
        self.sales: dict[int, str] = {}
        self._prices = count(1)
        self._front_doors = cycle(self.replicas["sales"])
        for name, peer in (("sales", "wallets"), ("wallets", "sales")):
            addresses = ",".join(
                f"{HOST}:{replica.ports['internal_grpc_port']}" for replica in self.replicas[peer]
            )
            for replica in self.replicas[name]:
                replica.settings |= {
                    "database_url": database_urls[name],
                    "redis_url": redis_url,
                    "redis_namespace": NAMESPACE,
                    "peers": {peer: f"ipv4:{addresses}"},
                    "peer_secrets": {peer: PEER_SECRET},
                    "callers": [peer],
                    "auth_development_key": ISSUER.public_key,
                }

    async def roll_out(self, release: Path, services: Sequence[str]) -> None:
        """Replace each replica in turn, after it has crashed. Both releases serve some sales in between."""
        for replica in (replica for name in services for replica in self.replicas[name]):
            await replica.crash(self.http)
            assert await replica.deploy(release), replica.log.read_text()
            await self.wait_for_sales()

    async def wait_for_sales(self) -> None:
        """Wait until the client has made some more sales."""
        wanted = len(self.sales) + 10

        async def has_sold() -> bool:
            return len(self.sales) >= wanted

        await until(has_sold)

    async def buy(self, cents: int) -> str:
        """Send one sale until a replica accepts it, and return its id. Only an outage may fail an attempt."""
        ids: list[str] = []

        async def is_accepted() -> bool:
            url, headers = f"{next(self._front_doors).url}/sales", {"Idempotency-Key": str(cents)}
            with suppress(httpx.TransportError):
                response = await self.http.post(url, json={"cents": cents}, headers=headers)
                assert response.status_code in {200, 503, 504}, response.text
                ids.extend([response.json()["id"]] if response.is_success else [])
            return bool(ids)

        await until(is_accepted)
        return ids[0]

    async def buy_next(self) -> None:
        """Make a new sale, and repeat it at the other replica, which may run another release."""
        cents = next(self._prices)
        first = await self.buy(cents)
        self.sales[cents] = first
        assert await self.buy(cents) == first
        next(self._front_doors)  # The next sale starts at the other replica.

    @asynccontextmanager
    async def under_load(self) -> AsyncIterator[None]:
        """Keep buying during the block."""
        stop = asyncio.Event()

        async def buy_until_stopped() -> bool:
            await self.buy_next()
            return stop.is_set()

        async with asyncio.TaskGroup() as group:
            group.create_task(
                until(buy_until_stopped, 20 * WAIT_TIMEOUT_SECONDS, REQUEST_INTERVAL_SECONDS)
            )
            yield
            stop.set()
