"""The discovery of a deployment's replicas, with a resolver that hangs for names that do not exist."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from dockyard import UnavailableError
from dockyard.clock import SystemClock
from dockyard_cli.console.admin_client import AdminClient
from dockyard_cli.console.replicas import PENDING, DeployedReplicas
from tests.support.waiting import until

# More than asyncio's default executor has threads.
ABSENT_URLS = [f"http://absent-{number}:8121" for number in range(40)]


@pytest.fixture
def resolver_gives_up(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    gives_up = threading.Event()

    def getaddrinfo(host: str, port: int, *_: Any, **__: Any) -> list[Any]:
        if not host.startswith("absent"):
            return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("10.0.0.7", port))]
        gives_up.wait()
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    yield gives_up
    gives_up.set()


async def test_a_look_up_that_hangs_holds_up_nothing_else(
    resolver_gives_up: threading.Event,
) -> None:
    urls = {"trips": [*ABSENT_URLS, "http://trips:8121"], "hotels": ["http://absent:8122"]}
    finder = DeployedReplicas(urls, SystemClock())
    echo = httpx.MockTransport(
        lambda request: httpx.Response(200, json={request.headers["Host"]: request.url.host})
    )
    admin = AdminClient(httpx.AsyncClient(transport=echo), finder, "token")

    async def has_phases(**phases: str) -> bool:
        return [(replica.service, replica.phase) for replica in await finder.find()] == [
            *phases.items()
        ]

    await until(lambda: has_phases(trips="ready", hotels=PENDING))
    assert await asyncio.get_running_loop().getaddrinfo("issuer", 443)
    assert await admin.get("trips", "/") == {"trips:8121": "10.0.0.7"}
    with pytest.raises(UnavailableError, match="hotels is still being looked up"):
        await admin.get("hotels", "/")

    resolver_gives_up.set()
    await until(lambda: has_phases(trips="ready"))
