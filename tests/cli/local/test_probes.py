"""The supervisor's probes, against servers that respond, hang or are absent."""

import asyncio
import socket
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from dockyard_cli.local import probes
from dockyard_cli.traces.otlp_receiver import run_receiver
from dockyard_cli.traces.store import SpanStore


async def test_running_servers_pass(
    postgres_server: str, redis_server: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(probes, "TIMEOUT_SECONDS", 60)
    assert await probes.postgres_responds(postgres_server)
    assert await probes.postgres_responds(
        urlsplit(postgres_server)._replace(path="/missing").geturl()
    )
    assert await probes.redis_responds(redis_server)
    with run_receiver(SpanStore(tmp_path)) as url:
        assert await probes.grpc_responds(urlsplit(url).port or 0)


@pytest.mark.parametrize("is_listening", [False, True])
async def test_absent_and_frozen_servers_fail(is_listening: bool) -> None:
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if is_listening:
            server.listen()
        host, port = server.getsockname()
        results = await asyncio.gather(
            probes.is_healthy(port),
            probes.postgres_responds(f"postgresql://user:secret@{host}:{port}/postgres"),
            probes.redis_responds(f"redis://:secret@{host}:{port}"),
            probes.grpc_responds(port),
        )
    assert not any(results)
