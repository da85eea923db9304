"""Steps that run before the services start: generating secrets and checking an external Redis."""

import secrets
from collections.abc import Sequence
from dataclasses import replace

from dockyard.errors import StartupError, UnavailableError
from dockyard_cli.local.errors import HostEnvironmentError
from dockyard_cli.local.state import PersistentPortsAndSecrets
from dockyard_cli.plugins import Plugin


def with_secrets(
    persistent: PersistentPortsAndSecrets, names: Sequence[str], plugin: Plugin
) -> PersistentPortsAndSecrets:
    """Return the platform's saved secrets, generating any missing database password or secret of the plugin."""
    passwords = {name: secrets.token_urlsafe(24) for name in names} | persistent.role_passwords
    settings = dict(persistent.secret_settings)
    for generate in plugin.secrets:
        for service, values in generate().items():
            settings[service] = {**values, **settings.get(service, {})}
    return replace(persistent, role_passwords=passwords, secret_settings=settings)


async def check_redis(url: str, namespace: str) -> None:
    """Check that the services can use an external Redis, and raise `HostEnvironmentError` if they cannot."""
    from dockyard.messaging.redis_streams import RedisStreamsBroker

    try:
        broker = RedisStreamsBroker.open(url, namespace)
        try:
            await broker.probe()
        finally:
            await broker.close()
    except StartupError as error:
        raise HostEnvironmentError(f"DOCKYARD_REDIS_URL: {error}") from None
    except UnavailableError as error:
        advice = "start it, or correct or unset DOCKYARD_REDIS_URL (rediss:// is for servers with TLS)"
        raise HostEnvironmentError(f"{error.message}; {advice}") from None
