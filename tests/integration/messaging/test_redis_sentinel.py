"""Tests of `redis+sentinel://` URLs against real sentinels."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress

import pytest
from redis import exceptions

from dockyard.errors import StartupError, UnavailableError
from dockyard.runtime.redis_client import CONNECTION_AGE_SECONDS_MAX, open_redis
from dockyard_cli import HOST
from dockyard_cli.local.preflight import check_redis
from lab.servers.redis_sentinel import SentinelGroup, run_sentinel_group
from tests.fakes.manual_clock import ManualClock
from tests.integration.edge.servers import closed_port
from tests.integration.messaging.test_redis_failover_and_config import WRITES, check, server_port
from tests.redis_namespace import NAMESPACE
from tests.waiting import until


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
        clock.advance(CONNECTION_AGE_SECONDS_MAX + 1)
        assert (await client.info("replication"))["role"] == "master"


async def test_a_sentinel_that_is_down_is_skipped_and_the_database_is_selected(group: SentinelGroup) -> None:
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
async def test_a_wrong_name_or_password_stops_the_start(group: SentinelGroup, old: str, new: str, message: str) -> None:
    with pytest.raises(StartupError, match=f"^Redis primary .*{message}") as raised:
        await check(group.url.replace(old, new))
    assert group.url.rpartition("=")[2] not in str(raised.value)


async def test_a_sentinel_is_not_mistaken_for_a_server(group: SentinelGroup) -> None:
    with pytest.raises(StartupError, match=r"is a sentinel: use a URL of the form redis\+sentinel://"):
        await check(group.url.replace("+sentinel", "").partition("/dockyard")[0])


async def test_a_service_starts_while_no_sentinel_is_reachable(caplog: pytest.LogCaptureFixture) -> None:
    with closed_port() as port:
        url = f"redis+sentinel://{HOST}:{port}/dockyard"
        await check(url)
        async with open_redis(url) as client:
            with pytest.raises(exceptions.ConnectionError, match="no sentinel"):
                await client.ping()
    assert "starting without the message broker" in caplog.messages
