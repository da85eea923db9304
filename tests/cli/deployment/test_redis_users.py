"""Tests of the Redis users that a deployment's secrets define, and that a local instance restores."""

import asyncio
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from redis.exceptions import AuthenticationError, NoPermissionError

from dockyard import Service
from dockyard.errors import StartupError
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.topics import published_streams
from dockyard.network.redis_client import open_redis
from dockyard_cli.deployment_secrets import REDIS_USERS_END, SecretsDirectory
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import redis_users, state
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from tests.framework.messaging.redis_servers import RedisServerStarter, closing, start_server, url
from tests.support.cli_processes import run_json
from tests.support.shop_system import SHOP
from tests.support.shop_topics import list_topics

__all__ = ["closing", "start_server"]  # Fixtures.


async def test_each_redis_url_gets_a_user_with_its_own_keys(
    tmp_path: Path, start_server: RedisServerStarter
) -> None:
    directory = tmp_path / "secrets"
    for name in ("shipping", "order"):
        (directory / name).mkdir(parents=True)
        (directory / name / "redis_url").write_text("redis://cache:1/2?protocol=2")
    await asyncio.to_thread(run_json, "secrets", "create", str(directory))
    config = (directory / "redis/redis.conf").read_text()
    address = urlsplit(url(await start_server(config))).netloc
    shipping, order = (
        (directory / name / "redis_url").read_text() for name in ("shipping", "order")
    )
    namespace = (directory / "order/redis_namespace").read_text()
    assert shipping.endswith("@cache:1/2?protocol=2")

    async with open_redis(f"redis://{address}") as client:
        with pytest.raises(AuthenticationError):
            await client.ping()
    async with open_redis(shipping.replace("cache:1", address)) as client:
        with pytest.raises(NoPermissionError):
            await client.set(f"{namespace}:rate:order:orders:ada", 0)
    async with open_redis(order.replace("cache:1", address)) as client:
        broker = RedisStreamsBroker(client, namespace)
        await broker.probe("order", published_streams("order", list_topics()))
        with pytest.raises(StartupError, match="dockyard secrets redis-users"):
            await broker.probe("order", {"new-topic:shipping:0": ["order-new-topic"]})

    printed = await asyncio.to_thread(run_json, "secrets", "redis-users", str(directory))
    users = [line.removeprefix("user ") for line in config.splitlines() if line.startswith("user ")]
    assert printed["commands"] == [f"ACL SETUSER {user}" for user in users]


def test_the_users_go_below_their_heading_and_keep_the_other_settings(tmp_path: Path) -> None:
    secrets, path = SecretsDirectory(tmp_path, SHOP), tmp_path / "redis/redis.conf"
    secrets.generate("postgres:5432", "redis:6379")
    path.chmod(0o644)
    generated = path.read_text()
    path.write_text("hz 20\n")
    with pytest.raises(HostEnvironmentError, match="has no place for the users"):
        secrets.write_redis_users(lambda _namespace, _name: "")
    path.write_text(f"hz 20\n{generated}")
    secrets.write_redis_users(lambda _namespace, _name: "")
    assert path.read_text().startswith(f"hz 20\n{generated.removesuffix(REDIS_USERS_END)}user ")


def test_a_user_that_two_services_share_is_reported_and_not_defined(tmp_path: Path) -> None:
    secrets = SecretsDirectory(tmp_path, SHOP)
    secrets.generate("postgres:5432", "redis:6379")
    (tmp_path / "order/redis_url").replace(tmp_path / "shipping/redis_url")
    (tmp_path / "order/redis_url").write_text((tmp_path / "shipping/redis_url").read_text())
    assert secrets.find_services_without_redis_user() == ["shipping", "order"]
    assert not any(
        "-order " in user for user in secrets.define_redis_users(lambda _namespace, _name: "")
    )


async def test_users_are_restored_on_an_external_server(
    tmp_path: Path, start_server: RedisServerStarter
) -> None:
    home, persistent = (
        PlatformHomeDirectory(tmp_path),
        state.PersistentPortsAndSecrets(redis_namespace="shop"),
    )
    current = state.RecordedPlatformState(
        system=SHOP,
        persistent=persistent,
        redis_url=url(await start_server()),
        has_redis_users=True,
    )
    state.save(home, current)
    await redis_users.grant_access(home, "shipping", Service("shipping"))
    restarted = replace(current, redis_url=url(await start_server()))
    await redis_users.restore_users(home, restarted)
    async with open_redis(
        redis_users.get_user(persistent, "shipping").log_in(restarted.redis_url)
    ) as client:
        assert await client.set("shop:rate:shipping:edits:ada", 0)

    assert await redis_users.can_create_users(restarted.redis_url, "shop")
    assert not await redis_users.can_create_users(
        url(await start_server("user default on nopass +@all -acl")), "shop"
    )
