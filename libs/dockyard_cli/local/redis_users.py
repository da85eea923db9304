"""The services' Redis users in a local instance.

The supervisor never imports a service, so the process that migrates a service's database also creates its user. It
saves the user in the data directory, from which the supervisor restores it after Redis has restarted.
"""

import hmac
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any
from urllib.parse import urlsplit

# Redis's client would take a third of the import time of `dockyard up`.
lazy from redis import exceptions
lazy from redis.exceptions import RedisError

import dockyard
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import state
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.redis_rules import (
    SENTINEL_RULES,
    RedisUser,
    namespace_rules,
    service_rules,
    user_name,
)
lazy from dockyard.network import redis_client, redis_sentinel

COMMAND_TIMEOUT_SECONDS = 5.0


def get_user(persistent: state.PersistentPortsAndSecrets, service: str) -> RedisUser:
    """Return a service's user. Its password is derived from the instance's secret, which no service gets."""
    password = hmac.new(persistent.redis_password.encode(), service.encode(), "sha256").hexdigest()
    return RedisUser(user_name(persistent.redis_namespace, service), password)


async def grant_access(
    home: PlatformHomeDirectory, name: str, service: dockyard.Service[Any] | None
) -> None:
    """Create or update the Redis user of a service of a started instance.

    A service that the user starts may use every key of the instance, because its topics can change unnoticed. Its
    declaration `service` may be None.

    Raises:
        HostEnvironmentError: If the user cannot be saved, or Redis refuses it.
    """
    current = state.load(home)
    assert current.system is not None
    if not (current.has_redis_users and current.system.services[name].uses_redis):
        return

    namespace = current.persistent.redis_namespace
    if service is None or name in current.excepted:
        rules = namespace_rules(namespace)
    else:
        rules = service_rules(namespace, service)

    user = get_user(current.persistent, name)
    state.write_private(home.redis_user(name), user.definition(rules).encode())

    async with _connect_to_all(current.redis_url) as nodes:
        for node, is_sentinel in nodes:
            definition = user.definition(SENTINEL_RULES if is_sentinel else rules)
            await _execute(node, f"ACL SETUSER {definition}")


def load_definitions(home: PlatformHomeDirectory) -> Sequence[str]:
    """Return the arguments of `ACL SETUSER` for each user that `grant_access` has saved."""
    return [path.read_text() for path in home.redis_users()]


async def restore_users(home: PlatformHomeDirectory, current: state.RecordedPlatformState) -> None:
    """Create the saved users that an external server lacks, because it has restarted or is a new replica."""
    async with _connect_to_all(current.redis_url) as nodes:
        for node, is_sentinel in nodes:
            existing = await _execute(node, "ACL USERS") or ()
            for path in home.redis_users():
                user = get_user(current.persistent, path.stem)
                if existing and user.name not in existing:
                    definition = (
                        user.definition(SENTINEL_RULES) if is_sentinel else path.read_text()
                    )
                    await _execute(node, f"ACL SETUSER {definition}")


async def can_create_users(url: str, namespace: str) -> bool:
    """Return whether the URL of an external Redis allows creating users. Many managed servers do not."""
    try:
        async with _connect_to_all(url) as nodes:
            for node, _ in nodes:
                for command in ("SETUSER", "DELUSER"):
                    await _execute(node, f"ACL {command} {user_name(namespace, 'supervisor')}")
    except HostEnvironmentError:
        return False
    return True


async def _execute(node: Any, command: str) -> Any:
    """Run an ACL command, and return None if the node is down. `restore_users` catches up with it later."""
    first, second, *arguments = command.split()
    try:
        return await node.execute_command(f"{first} {second}", *arguments)
    except exceptions.ResponseError as error:
        raise HostEnvironmentError(f"Redis refused {first} {second}: {error}") from None
    except exceptions.RedisError, OSError:
        return None


@asynccontextmanager
async def _connect_to_all(url: str) -> AsyncIterator[Sequence[tuple[Any, bool]]]:
    """Yield a client for each server behind a URL, with whether it is a sentinel. Redis does not replicate users."""
    async with AsyncExitStack() as stack:

        async def connect(url: str) -> Any:
            client = redis_client.open_redis(url, timeout_seconds=COMMAND_TIMEOUT_SECONDS)
            return await stack.enter_async_context(client)

        primary: Any = await connect(url)
        nodes = [(primary, False)]
        if urlsplit(url).scheme in redis_sentinel.SCHEMES:
            group = redis_sentinel.SentinelUrl.parse(url)
            manager = primary.connection_pool.sentinel_manager
            nodes += [(sentinel, True) for sentinel in manager.sentinels]
            with suppress(RedisError, OSError):
                for host, port in await manager.discover_slaves(group.primary_name):
                    replica_url = group.server_url.replace("primary/", f"{host}:{port}/", 1)
                    replica = await connect(replica_url)
                    nodes.append((replica, False))

        yield nodes
