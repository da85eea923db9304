"""A service with certificates serves who shows one of its authority, and takes what is renewed without a new start."""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import grpc
import httpx
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc

from dockyard.authority import issue, new_authority
from dockyard.local.ports import free_port
from dockyard.local.waiting import wait_until
from dockyard.secrets import Secrets
from libs.edge.certificates import Certificates
from libs.edge.grpc_client import call, channel
from libs.kernel.errors import CannotStart, Unavailable
from libs.runtime.clock import SystemClock
from libs.topology import HOST
from tests.waiting import HANGS_SECONDS

SERVICE = """
import sys
from contextlib import asynccontextmanager
from pathlib import Path
from fastapi import APIRouter
from libs.edge.grpc import create_server
from libs.edge.http import create_admin_app, create_app
from libs.edge.serve import Entrances, Process, main
from libs.runtime.settings import ServiceSettings

@asynccontextmanager
async def build(settings):
    apps = create_app("lamp", "Lamps.", APIRouter()), create_admin_app("lamp")
    yield Entrances(*apps, create_server([], id), create_server([], id))

sys.exit(main(Process("lamp", ServiceSettings, Path(), build), []))
"""
PORTS = ("http_port", "grpc_port", "admin_http_port", "admin_grpc_port")


class Lamp:
    """The service with order's certificate; who calls it has that of the tools."""

    def __init__(self, directory: Path) -> None:
        self.secrets, self.client = Secrets(directory), directory / "tools/tls"
        self.authority = directory / "tools/authority.pem"
        self.secrets.certify()
        self.ports = {name: free_port() for name in PORTS}
        own = {
            **self.ports,
            "database_url": "postgresql://nobody@127.0.0.1:1/",
            "tls_directory": directory / "order/tls",
        }
        self._environ = {
            **os.environ,
            **{f"DOCKYARD_SERVICE_{name.upper()}": str(value) for name, value in own.items()},
        }
        self.start()

    def start(self) -> None:
        self._process = subprocess.Popen([sys.executable, "-c", SERVICE], env=self._environ)
        url = f"http://{HOST}:{self.ports['http_port']}/readyz"
        assert wait_until(lambda: answers(lambda: httpx.get(url, trust_env=False)), SystemClock(), HANGS_SECONDS)

    def stop(self) -> None:
        self._process.terminate()
        self._process.wait(HANGS_SECONDS)

    def change_authority(self) -> None:
        self.authority.unlink()
        self.secrets.certify()

    def metrics(self, certificates: Certificates | None) -> bool:
        """Whether an operator gets them."""
        verify = certificates.for_http_client() if certificates else False
        url = f"https://{HOST}:{self.ports['admin_http_port']}/metrics"
        return answers(lambda: httpx.get(url, trust_env=False, verify=verify))


def answers(ask: Callable[[], httpx.Response]) -> bool:
    try:
        return ask().is_success
    except httpx.TransportError:
        return False


@pytest.fixture
def lamp(tmp_path: Path) -> Iterator[Lamp]:
    lamp = Lamp(tmp_path)
    yield lamp
    lamp.stop()


async def check(peer: grpc.aio.Channel) -> None:
    stub: Any = health_pb2_grpc.HealthStub(peer)
    await call(stub.Check, health_pb2.HealthCheckRequest(), HANGS_SECONDS)


async def is_served(port: int, credentials: grpc.ChannelCredentials) -> bool:
    async with grpc.aio.secure_channel(f"{HOST}:{port}", credentials) as peer:
        try:
            await check(peer)
        except Unavailable:
            return False
    return True


async def test_only_who_has_a_certificate_is_served(lamp: Lamp, tmp_path: Path) -> None:
    known, stranger = Certificates(lamp.client), tmp_path / "elsewhere"
    Secrets(stranger).certify()
    strange = Certificates(stranger / "tools/tls")
    assert [lamp.metrics(one) for one in (known, None, strange)] == [True, False, False]
    nobody = grpc.ssl_channel_credentials(known.now().authorities)
    them = (known.for_grpc_client(), nobody, strange.for_grpc_client())
    for port in ("grpc_port", "admin_grpc_port"):
        assert [await is_served(lamp.ports[port], one) for one in them] == [True, False, False]


async def test_what_is_renewed_is_used_by_both_ends_without_a_new_start(lamp: Lamp) -> None:
    port, old = lamp.ports["grpc_port"], Certificates(lamp.client).for_http_client()
    async with channel(f"{HOST}:{port}", Certificates(lamp.client)) as lasting:
        await check(lasting)
        lamp.change_authority()
        assert lamp.metrics(Certificates(lamp.client)) and await is_served(
            port, Certificates(lamp.client).for_grpc_client()
        )
        url = f"https://{HOST}:{lamp.ports['admin_http_port']}/metrics"
        assert not answers(lambda: httpx.get(url, trust_env=False, verify=old)), "nobody knows the old one any more"
        # Its connection ends, and the next one needs the new certificate.
        lamp.stop()
        lamp.start()
        await check(lasting)


def test_what_cannot_be_used_is_left_until_it_can(tmp_path: Path) -> None:
    Secrets(tmp_path).certify()
    certificates = Certificates(tmp_path / "order/tls")
    before = certificates.now()
    key = tmp_path / "order/tls/tls.key"
    whole = key.read_bytes()
    write(key, "half of it")
    assert certificates.now() is before
    write(key, whole.decode())
    assert certificates.now().key == before.key


def write(path: Path, text: str) -> None:
    path.unlink(missing_ok=True)
    path.write_text(text)


@pytest.mark.parametrize(
    ("name", "text", "sentence"),
    [
        (
            "tls.key",
            None,
            r"tls.key cannot be read \(No such file or directory\): put it there, or set no TLS_DIRECTORY",
        ),
        ("tls.crt", "no", "tls.crt has no certificate in PEM: put one there"),
        ("tls.key", "no", "tls.key is no private key in PEM without a password: put one there"),
        (
            "tls.key",
            issue(new_authority(), ["lamp"])[1],
            "tls.key is not the key of .*tls.crt: put two there that were",
        ),
        ("ca.crt", new_authority(), "tls.crt was issued by nobody in .*ca.crt: put its authority there"),
    ],
)
def test_what_is_wrong_is_said_in_one_sentence(tmp_path: Path, name: str, text: str | None, sentence: str) -> None:
    Secrets(tmp_path).certify()
    directory = tmp_path / "order/tls"
    (directory / name).unlink()
    if text is not None:
        write(directory / name, text)
    with pytest.raises(CannotStart, match=sentence):
        Certificates(directory)


def test_a_certificate_that_has_ended_is_told(tmp_path: Path) -> None:
    authority = new_authority()
    for name, text in zip(
        ("tls.crt", "tls.key", "ca.crt"), (*issue(authority, ["lamp"], days=0), authority), strict=True
    ):
        (tmp_path / name).write_text(text)
    with pytest.raises(CannotStart, match=r"tls.crt is valid from .* to .* UTC: renew it"):
        Certificates(tmp_path)
