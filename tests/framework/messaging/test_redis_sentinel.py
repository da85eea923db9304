"""Tests of `redis+sentinel://` URLs against real sentinels."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from redis import exceptions

from dockyard import Service
from dockyard.errors import StartupError, UnavailableError
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import RECONCILE_INTERVAL_SECONDS
from dockyard.network.redis_client import MAX_CONNECTION_AGE_SECONDS, open_redis
from dockyard_cli.local import redis_users, state
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.preflight import check_redis
from dockyard_cli.system import HOST
from lab.servers.redis_sentinel import SentinelGroup, run_sentinel_group
from tests.framework.messaging.harness import (
    EFFECTS_DDL,
    PREFIX,
    TOPIC,
    MessagingHarness,
    numbered_events,
    stream_key,
)
from tests.framework.messaging.redis_servers import WRITES, check, server_port
from tests.support.fakes.manual_clock import ManualClock
from tests.support.server_processes import NAMESPACE
from tests.support.shop_system import SHOP
from tests.support.socket_servers import closed_port
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until


@pytest.fixture(scope="module")
def group() -> Iterator[SentinelGroup]:
    with run_sentinel_group(sentinel_count=1) as started:
        yield started


@pytest.mark.parametrize("write", WRITES)
async def test_a_writer_follows_a_failover(group: SentinelGroup, write: str) -> None:
    async with open_redis(group.url, clock=ManualClock()) as client:
        await WRITES[write](client)
        old_port = await server_port(client)

        await asyncio.to_thread(group.fail_over)
        group.start_replica()

        async def writes() -> bool:
            with suppress(UnavailableError, exceptions.ConnectionError, exceptions.TimeoutError):
                await WRITES[write](client)
                return True
            return False

        await until(writes)
        assert await server_port(client) != old_port


async def test_an_old_connection_asks_the_sentinels_again(group: SentinelGroup) -> None:
    clock = ManualClock()
    async with open_redis(group.url, clock=clock) as client:
        await client.ping()
        await asyncio.to_thread(group.fail_over)
        group.start_replica()
        clock.advance(MAX_CONNECTION_AGE_SECONDS + 1)
        assert (await client.info("replication"))["role"] == "master"


async def test_a_sentinel_that_is_down_is_skipped_and_the_database_is_selected(
    group: SentinelGroup,
) -> None:
    with closed_port() as port:
        url = group.url.replace("@", f"@{HOST}:{port},").replace("?", "/3?")
        await check_redis(url, NAMESPACE)
        async with open_redis(url) as client:
            assert (await client.client_info())["db"] == 3


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("/dockyard?", "/other?", "no primary named other"),
        ("sentinel_password=", "sentinel_password=wrong", "invalid username-password pair"),
        ("//:", "//:wrong", "invalid username-password pair"),
    ],
)
async def test_a_wrong_name_or_password_stops_the_start(
    group: SentinelGroup, old: str, new: str, message: str
) -> None:
    with pytest.raises(StartupError, match=f"^Redis primary .*{message}") as raised:
        await check(group.url.replace(old, new))
    assert group.url.rpartition("=")[2] not in str(raised.value)


async def test_a_sentinel_is_not_mistaken_for_a_server(group: SentinelGroup) -> None:
    with pytest.raises(
        StartupError, match=r"is a sentinel: use a URL of the form redis\+sentinel://"
    ):
        await check(group.url.replace("+sentinel", "").partition("/dockyard")[0])


async def test_a_service_starts_while_no_sentinel_is_reachable(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with closed_port() as port:
        url = f"redis+sentinel://{HOST}:{port}/dockyard"
        await check(url)
        async with open_redis(url) as client:
            with pytest.raises(exceptions.ConnectionError, match="no sentinel"):
                await client.ping()
    assert "starting without the message broker" in caplog.messages


async def test_a_service_has_the_same_rights_after_a_failover(
    group: SentinelGroup, make_database: DatabaseFactory, tmp_path: Path
) -> None:
    """Check a service's user on the promoted replica, which also still has an entry that the primary had trimmed."""
    home = PlatformHomeDirectory(tmp_path)
    persistent = state.PersistentPortsAndSecrets(redis_password="secret", redis_namespace=NAMESPACE)
    system = replace(SHOP, services={"trips": replace(SHOP.services["order"], name="trips")})
    current = state.RecordedPlatformState(
        system=system, persistent=persistent, redis_url=group.url, has_redis_users=True
    )
    state.save(home, current)
    service = Service("trips")
    service.publishes(TOPIC)
    # An earlier test may have just restarted the replica. One that is down gets its users later, from the supervisor.
    await asyncio.to_thread(group.wait_until_ready)
    await redis_users.grant_access(home, "trips", service)
    url = redis_users.get_user(persistent, "trips").log_in(group.url)

    harness = await MessagingHarness.open(
        await make_database("sentinel", seed_sql=[EFFECTS_DDL]), group.url
    )
    async with open_redis(url) as client:
        relay = harness.new_relay(broker=RedisStreamsBroker(client, NAMESPACE))

        async def has_purged() -> bool:
            harness.clock.advance(RECONCILE_INTERVAL_SECONDS)
            with suppress(UnavailableError, exceptions.RedisError):
                await relay.step()
                return await harness.redis.xlen(
                    stream_key("trip_1")
                ) == 0 and not await harness.rows("TABLE dockyard.outbox")
            return False

        async def is_replicated() -> bool:
            await harness.redis.set("marker", 1)
            return bool(await harness.redis.wait(1, 1000))

        await harness.consume()
        await harness.send(*numbered_events(2))
        await relay.step()
        await harness.consume()
        await until(is_replicated)
        loop = asyncio.get_running_loop()
        await asyncio.to_thread(
            group.fail_over,
            meanwhile=lambda: asyncio.run_coroutine_threadsafe(until(has_purged), loop).result(),
        )
        async with open_redis(group.url) as administrator:
            assert await administrator.xlen(stream_key("trip_1")) == 2
            assert redis_users.get_user(persistent, "trips").name in await administrator.acl_users()
        await until(has_purged)

        with pytest.raises(exceptions.NoPermissionError):
            await client.xadd(f"{PREFIX}rooms:hotels:0", {"id": "forged"})
        pool: Any = client.connection_pool
        for command in (
            "FAILOVER dockyard",
            "REMOVE dockyard",
            "SET dockyard quorum 9",
            "CONFIG GET *",
        ):
            with pytest.raises(exceptions.NoPermissionError):
                await pool.sentinel_manager.sentinels[0].execute_command(
                    "SENTINEL", *command.split()
                )
    # Last, because on a busy machine the sentinel may fail over again, and the new replica has no users.
    group.start_replica()
    await harness.close()
