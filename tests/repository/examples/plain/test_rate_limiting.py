"""Tests of `examples/plain/rate_limiting.py`. `make plain-rate_limiting` shows the first one."""

import asyncio
import importlib
import os
import signal
from collections.abc import AsyncIterator
from pathlib import Path

import httpx
import pytest
import pytest_asyncio
from redis.asyncio import Redis

import rate_limiting
from dockyard_cli.local.ports import free_port
from dockyard_cli.local.redis import RedisConfig, find_redis
from tests.repository.examples.plain.system import Process, System, say
from tests.support.server_processes import start_redis, stop_redis
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

MALLORY = "192.0.2.66"
ADA = "192.0.2.1"
MALLORYS_KEY = f"rate:orders:{MALLORY}"


@pytest_asyncio.fixture
async def redis(clean_redis: str) -> AsyncIterator[Redis]:
    async with Redis.from_url(clean_redis, decode_responses=True) as redis:
        yield redis


@pytest_asyncio.fixture
async def replicas(system: System) -> list[Process]:
    system.environ["REDIS_TIMEOUT_SECONDS"] = str(WAIT_TIMEOUT_SECONDS)
    return [await system.start("order", "rate_limiting:app") for _ in range(2)]


async def place(replica: Process, address: str = MALLORY) -> httpx.Response:
    # uvicorn takes the client's address from this header, because the request comes from 127.0.0.1.
    return await replica.http.post("/orders", headers={"X-Forwarded-For": address})


async def statuses(replicas: list[Process]) -> list[int]:
    return [(await place(replica)).status_code for replica in replicas]


async def let_time_pass(redis: Redis, seconds: int) -> None:
    await redis.decrby(MALLORYS_KEY, seconds * 1000)


async def test_demonstration(replicas: list[Process], redis: Redis) -> None:
    say("Mallory's bot sends its orders to two replicas in turn. They share its quota of three.")
    assert await statuses([*replicas, replicas[0]]) == [202] * 3
    refusal = await place(replicas[1])
    assert refusal.status_code == 429

    say("Ada has her own quota.")
    assert (await place(replicas[0], ADA)).status_code == 202

    say("  Redis has the time at which each quota is full again, in milliseconds:")
    for key in sorted(await redis.keys()):
        print(f"    {key!s:22} = {await redis.get(key)!s}, expires in {await redis.ttl(key)} s")

    say("We skip the time in Retry-After. The bot has regained one order.")
    await let_time_pass(redis, int(refusal.headers["Retry-After"]))
    assert await statuses(replicas) == [202, 429]


async def test_concurrent_requests_on_two_replicas_share_one_quota(replicas: list[Process]) -> None:
    responses = await asyncio.gather(*(place(replica) for replica in replicas * 20))

    assert sorted(response.status_code for response in responses) == [202] * 3 + [429] * 37


async def test_a_restart_renews_no_quota(replicas: list[Process]) -> None:
    replica = replicas[0]
    await statuses([replica] * 3)

    await replica.kill()
    await replica.start()

    assert await statuses([replica]) == [429]


async def test_refusals_use_no_quota(replicas: list[Process], redis: Redis) -> None:
    await statuses(replicas * 5)
    await let_time_pass(redis, 20)

    assert await statuses(replicas) == [202, 429]


async def test_an_idle_client_saves_up_only_one_quota(
    replicas: list[Process], redis: Redis
) -> None:
    await place(replicas[0])
    await let_time_pass(redis, 3600)

    assert await statuses(replicas * 2) == [202, 202, 202, 429]


async def test_a_key_expires_when_its_quota_is_full(redis: Redis) -> None:
    for _ in range(2):
        await rate_limiting.use_quota(redis, "key", quota=3, interval_ms=20_000)

    full_at_ms = int(await redis.get("key") or 0)
    assert await redis.pexpiretime("key") == pytest.approx(full_at_ms, abs=5000)


async def test_a_burst_waits_for_connections(
    clean_redis: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REDIS_URL", clean_redis)
    importlib.reload(rate_limiting)

    calls = [rate_limiting.use_quota(rate_limiting.redis, "key", 3, 60_000) for _ in range(200)]
    waits = await asyncio.gather(*calls, return_exceptions=True)
    await rate_limiting.pool.aclose()

    assert all(isinstance(wait, float) for wait in waits)
    assert waits.count(0) == 3


async def test_requests_pass_while_redis_is_down_or_hangs(system: System, tmp_path: Path) -> None:
    config = RedisConfig(
        directory=tmp_path, log=tmp_path / "redis.log", port=free_port(), password="secret"
    )
    system.environ["REDIS_URL"] = config.url
    order = await system.start("order", "rate_limiting:app")

    async def is_limited() -> bool:
        return await statuses([order]) == [429]

    assert await statuses([order] * 5) == [202] * 5
    assert "the rate limit was not checked" in order.log.read_text()

    server = start_redis(find_redis(os.environ["PATH"]), config)
    try:
        await until(is_limited)

        server.send_signal(signal.SIGSTOP)
        async with asyncio.timeout(10):
            assert await statuses([order]) == [202]

        server.send_signal(signal.SIGCONT)
        await until(is_limited)
    finally:
        server.send_signal(signal.SIGCONT)
        stop_redis(server)


async def test_a_connection_that_redis_has_closed_lets_no_request_pass(
    replicas: list[Process], redis: Redis
) -> None:
    assert await statuses(replicas * 2) == [202, 202, 202, 429]

    await redis.client_kill_filter(_type="normal", skipme=True)

    assert await statuses(replicas) == [429, 429]
