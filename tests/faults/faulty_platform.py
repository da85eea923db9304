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

from dockyard.drill.network import HOST, Network
from dockyard.local.platform import Platform
from libs.topology import SERVICES
from tests.e2e.shop import PRODUCTS, Shop
from tests.integration.coordination.trial import END_SECONDS, HONEST, Trial, Wanted

# One for each style, and each of them thinks for a moment: the machine is there for the faults, not for the orders.
CUSTOMERS = len(HONEST)
THINKS_SECONDS = 0.4
SECONDS = float(os.environ.get("DOCKYARD_FAULT_SECONDS", "3"))
# What a dead process left behind is looked for more often than in production; nothing that is promised depends on it.
QUICK: Mapping[str, Mapping[str, str]] = {
    "payment": {"recovery_min_age_seconds": "1", "recovery_interval_seconds": "0.5"}
}


@dataclass(slots=True)
class Trade:
    """The orders that were placed while something was wrong, and how they ended."""

    wanted: list[Wanted] = field(default_factory=list)
    ended: list[dict[str, Any]] = field(default_factory=list)

    @property
    def order_ids(self) -> list[str]:
        return [order["order_id"] for order in self.ended]

    def refused(self, but: str = "") -> Counter[str]:
        """Every order was good: whoever was refused is counted here, by style and reason; none `but` of one style."""
        return Counter(
            f"{order['coordination']}: {order['status']} {order['reason']}"
            for order in self.ended
            if order["status"] != "confirmed" and order["coordination"] != but
        )


class FaultyPlatform:
    """The services behind the network; `trading` keeps customers ordering for as long as its block lasts.

    An order may take as long as the fault that it meets, which may come twice, and then what it always may.
    """

    def __init__(self, platform: Platform, fault_seconds: float) -> None:
        self.platform = platform
        self.network = Network(_targets(platform))
        self.trial = Trial(platform, Shop(platform), self._settings(), END_SECONDS + 2 * fault_seconds)

    def open(self) -> None:
        self.trial.open()

    def close(self) -> None:
        self.trial.close()
        self.trial.shop.close()
        self.network.close()

    def _settings(self) -> dict[str, dict[str, str]]:
        """Every service's settings, with the network in front of everybody it talks to."""
        found = {}
        for service in SERVICES:
            own = self.platform.environment(service.name)
            fields = {field: own[service.prefix + field.upper()] for field in _peers(service.name)}
            through = {
                field: _behind(url, self.network.port(service.name, _peers(service.name)[field]))
                for field, url in fields.items()
            }
            found[service.name] = through | dict(QUICK.get(service.name, {}))
        return found

    @contextmanager
    def trading(
        self, styles: Sequence[str] = HONEST, customers: int = CUSTOMERS, products: Sequence[str] = tuple(PRODUCTS)
    ) -> Iterator[Trade]:
        """Customers order one after another until the block ends; when this returns every order has ended.

        Raises Broken when one of them does not.
        """
        trade, over, numbers = Trade(), threading.Event(), count()
        failures: list[BaseException] = []

        def customer() -> None:
            try:
                while not over.wait(THINKS_SECONDS):
                    number = next(numbers)
                    sku = products[number % len(products)]
                    wanted = self.trial.wanted(styles[number % len(styles)], lines={sku: 1})
                    trade.wanted.append(wanted)
                    trade.ended.append(self.trial.ending(wanted))
            except AssertionError as failure:
                failures.append(failure)

        threads = [threading.Thread(target=customer) for _ in range(customers)]
        for thread in threads:
            thread.start()
        try:
            yield trade
        finally:
            over.set()
            for thread in threads:
                thread.join()
        if failures:
            raise failures[0]

    def pids(self) -> dict[str, int | None]:
        return {name: service.pid for name, service in self.trial.services.items()}


def _peers(service: str) -> dict[str, str]:
    """The settings that say where somebody else is, and who that is."""
    described = next(one for one in SERVICES if one.name == service)
    found = {field: peer for field, (peer, _) in (described.peers or {}).items()}
    found["database_url"] = "postgres"
    if described.uses_redis:
        found["redis_url"] = "redis"
    return found


def _targets(platform: Platform) -> dict[tuple[str, str], tuple[str, int]]:
    found = {}
    for service in SERVICES:
        own = platform.environment(service.name)
        for field_name, peer in _peers(service.name).items():
            parts = urlsplit(_url(own[service.prefix + field_name.upper()]))
            assert parts.hostname and parts.port, f"{service.name} does not say where {peer} is"
            found[service.name, peer] = (parts.hostname, parts.port)
    return found


def _behind(url: str, port: int) -> str:
    """The same URL, or host and port, by way of the network."""
    parts = urlsplit(_url(url))
    there = f"{parts.hostname}:{parts.port}"
    return url.replace(there, f"{HOST}:{port}")


def _url(address: str) -> str:
    return address if "://" in address else f"grpc://{address}"
