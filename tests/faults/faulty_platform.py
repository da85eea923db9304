"""A whole platform on a network that fails on demand, with customers of every style who keep ordering meanwhile."""

import os
import threading
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from typing import Any
from urllib.parse import urlsplit

from dockyard.drill.fault_proxy import HOST, FaultProxyNetwork
from dockyard.local.platform import LocalPlatform
from libs.topology import SERVICES
from tests.e2e.shop import PRODUCTS, ShopClient
from tests.integration.coordination.harness import (
    OUTCOME_TIMEOUT_SECONDS,
    SAFE_COORDINATIONS,
    ContractHarness,
    OrderRequest,
)

# One for each style, and each of them thinks for a moment: the machine is there for the faults, not for the orders.
CUSTOMERS = len(SAFE_COORDINATIONS)
THINK_TIME_SECONDS = 0.4
FAULT_SECONDS = float(os.environ.get("DOCKYARD_FAULT_SECONDS", "3"))
# What a dead process left behind is looked for more often than in production; nothing that is promised depends on it.
FAST_RECOVERY_SETTINGS: Mapping[str, Mapping[str, str]] = {
    "payment": {"recovery_min_age_seconds": "1", "recovery_interval_seconds": "0.5"}
}


@dataclass(slots=True)
class OrderTraffic:
    """The orders that were placed while something was wrong, and how they ended."""

    requested: list[OrderRequest] = field(default_factory=list)
    finished: list[dict[str, Any]] = field(default_factory=list)

    @property
    def order_ids(self) -> list[str]:
        return [order["order_id"] for order in self.finished]

    def count_rejections(self, except_mode: str = "") -> Counter[str]:
        """Every order was good: whoever was refused is counted here, by style and reason; none `but` of one style."""
        return Counter(
            f"{order['coordination']}: {order['status']} {order['reason']}"
            for order in self.finished
            if order["status"] != "confirmed" and order["coordination"] != except_mode
        )


class FaultyPlatform:
    """The services behind the network; `trading` keeps customers ordering for as long as its block lasts.

    An order may take as long as the fault that it meets, which may come twice, and then what it always may.
    """

    def __init__(self, platform: LocalPlatform, fault_seconds: float) -> None:
        self.platform = platform
        self.network = FaultProxyNetwork(_targets(platform))
        self.harness = ContractHarness(
            platform, ShopClient(platform), self._settings(), OUTCOME_TIMEOUT_SECONDS + 2 * fault_seconds
        )

    def open(self) -> None:
        self.harness.open()

    def close(self) -> None:
        self.harness.close()
        self.harness.shop.close()
        self.network.close()

    def _settings(self) -> dict[str, dict[str, str]]:
        """Every service's settings, with the network in front of everybody it talks to."""
        settings = {}
        for service in SERVICES:
            environ = self.platform.environment(service.name)
            fields = {field: environ[service.env_prefix + field.upper()] for field in _peers(service.name)}
            proxied = {
                field: _via_proxy(url, self.network.get_port(service.name, _peers(service.name)[field]))
                for field, url in fields.items()
            }
            settings[service.name] = proxied | dict(FAST_RECOVERY_SETTINGS.get(service.name, {}))
        return settings

    @contextmanager
    def run_traffic(
        self,
        modes: Sequence[str] = SAFE_COORDINATIONS,
        customers: int = CUSTOMERS,
        products: Sequence[str] = tuple(PRODUCTS),
    ) -> Iterator[OrderTraffic]:
        """Customers order one after another until the block ends; when this returns every order has ended.

        Raises Broken when one of them does not.
        """
        traffic, stop, numbers = OrderTraffic(), threading.Event(), count()
        failures: list[BaseException] = []

        def customer() -> None:
            try:
                while not stop.wait(THINK_TIME_SECONDS):
                    number = next(numbers)
                    sku = products[number % len(products)]
                    request = self.harness.make_request(modes[number % len(modes)], lines={sku: 1})
                    traffic.requested.append(request)
                    traffic.finished.append(self.harness.place_and_wait(request))
            except AssertionError as failure:
                failures.append(failure)

        threads = [threading.Thread(target=customer) for _ in range(customers)]
        for thread in threads:
            thread.start()
        try:
            yield traffic
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        if failures:
            raise failures[0]

    def pids(self) -> dict[str, int | None]:
        return {name: service.pid for name, service in self.harness.services.items()}


def _peers(service: str) -> dict[str, str]:
    """The settings that say where somebody else is, and who that is."""
    spec = next(candidate for candidate in SERVICES if candidate.name == service)
    peers = {field: peer for field, (peer, _) in (spec.peers or {}).items()}
    peers["database_url"] = "postgres"
    if spec.uses_redis:
        peers["redis_url"] = "redis"
    return peers


def _targets(platform: LocalPlatform) -> dict[tuple[str, str], tuple[str, int]]:
    targets = {}
    for service in SERVICES:
        environ = platform.environment(service.name)
        for field_name, peer in _peers(service.name).items():
            parts = urlsplit(_url(environ[service.env_prefix + field_name.upper()]))
            assert parts.hostname and parts.port, f"{service.name} does not say where {peer} is"
            targets[service.name, peer] = (parts.hostname, parts.port)
    return targets


def _via_proxy(url: str, port: int) -> str:
    """The same URL, or host and port, by way of the network."""
    parts = urlsplit(_url(url))
    origin = f"{parts.hostname}:{parts.port}"
    return url.replace(origin, f"{HOST}:{port}")


def _url(address: str) -> str:
    return address if "://" in address else f"grpc://{address}"
