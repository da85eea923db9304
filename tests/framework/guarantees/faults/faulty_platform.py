"""A complete platform behind fault-injecting TCP proxies, with background customers that keep ordering."""

import json
import os
import threading
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from typing import Any
from urllib.parse import urlsplit

from dockyard.testing.fault_proxy import FaultProxyNetwork
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.system import HOST, ServiceSpec
from tests.framework.guarantees.checkout.harness import (
    OUTCOME_TIMEOUT_SECONDS,
    SAFE_COORDINATIONS,
    CoordinationHarness,
    OrderSubmission,
)
from tests.support.platform_client import PRODUCTS, PlatformClient
from tests.support.shop_system import SERVICES

# One customer per coordination mode, with pauses between orders, so that the load leaves CPU for fault recovery.
CUSTOMERS = len(SAFE_COORDINATIONS)
THINK_TIME_SECONDS = 0.4
SERVER_SETTINGS = {"postgres": "database_url", "redis": "redis_url"}
FAULT_SECONDS = float(os.environ.get("DOCKYARD_FAULT_SECONDS", "3"))
# Recover the work of a crashed process sooner than in production. No guarantee depends on these intervals.
FAST_RECOVERY_SETTINGS: Mapping[str, Mapping[str, str]] = {
    "payment": {"recovery_min_age_seconds": "1", "recovery_interval_seconds": "0.5"}
}


@dataclass(slots=True)
class BackgroundOrderResults:
    """A record of the orders requested during a fault test, and of the final state of those that finished."""

    requested: list[OrderSubmission] = field(default_factory=list)
    finished: list[dict[str, Any]] = field(default_factory=list)

    @property
    def order_ids(self) -> list[str]:
        return [order["order_id"] for order in self.finished]

    def count_rejections(self, except_mode: str = "") -> Counter[str]:
        """Count the unconfirmed orders by coordination mode, status and reason, ignoring those of `except_mode`."""
        return Counter(
            f"{order['coordination']}: {order['status']} {order['reason']}"
            for order in self.finished
            if order["status"] != "confirmed" and order["coordination"] != except_mode
        )


class FaultyPlatform:
    """A platform whose services reach each other, PostgreSQL and Redis through fault-injecting proxies.

    An order gets the usual timeout plus twice `fault_seconds`, because it can run into the fault twice.
    """

    def __init__(self, platform: LocalPlatform, fault_seconds: float) -> None:
        self.platform = platform
        self.network = FaultProxyNetwork(_targets(platform))
        self.harness = CoordinationHarness(
            platform,
            PlatformClient(platform),
            self._settings(),
            OUTCOME_TIMEOUT_SECONDS + 2 * fault_seconds,
        )

    def open(self) -> None:
        self.harness.open()

    def close(self) -> None:
        self.harness.close()
        self.harness.shop.close()
        self.network.close()

    def _settings(self) -> dict[str, dict[str, str]]:
        """Return the settings that route each service's outgoing connections through the fault-injecting proxies."""
        settings = {}
        for service in SERVICES:
            addresses = {
                peer: _via_proxy(address, self.network.get_port(service.name, peer))
                for peer, address in _addresses(self.platform, service).items()
            }
            proxied = {
                field: addresses.pop(server)
                for server, field in SERVER_SETTINGS.items()
                if server in addresses
            }
            proxied["peers"] = json.dumps(addresses)
            settings[service.name] = proxied | dict(FAST_RECOVERY_SETTINGS.get(service.name, {}))
        return settings

    @contextmanager
    def run_traffic(self) -> Iterator[BackgroundOrderResults]:
        """Place orders in background threads during the block, and then wait until all of them have finished.

        Raises:
            ContractViolationError: If an order does not finish in time.
        """
        traffic, stop, numbers = BackgroundOrderResults(), threading.Event(), count()
        modes, products = SAFE_COORDINATIONS, tuple(PRODUCTS)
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

        threads = [threading.Thread(target=customer) for _ in range(CUSTOMERS)]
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


def _addresses(platform: LocalPlatform, service: ServiceSpec) -> dict[str, str]:
    """Return the address of each server and peer that a service connects to, by name."""
    environ = platform.environment(service.name)
    variables = {
        server: service.env_prefix + field.upper() for server, field in SERVER_SETTINGS.items()
    }
    servers = {
        server: environ[variable] for server, variable in variables.items() if variable in environ
    }
    return {**servers, **json.loads(environ.get(f"{service.env_prefix}PEERS", "{}"))}


def _targets(platform: LocalPlatform) -> dict[tuple[str, str], tuple[str, int]]:
    targets = {}
    for service in SERVICES:
        for peer, address in _addresses(platform, service).items():
            parts = urlsplit(_url(address))
            assert parts.hostname and parts.port, f"{service.name} has no host and port for {peer}"
            targets[service.name, peer] = (parts.hostname, parts.port)
    return targets


def _via_proxy(url: str, port: int) -> str:
    """Return a URL or host:port address with its host and port replaced by those of a proxy."""
    parts = urlsplit(_url(url))
    origin = f"{parts.hostname}:{parts.port}"
    return url.replace(origin, f"{HOST}:{port}")


def _url(address: str) -> str:
    return address if "://" in address else f"grpc://{address}"
