"""Steps that run before the services start: generating secrets and checking an external Redis."""

import secrets
from collections.abc import Sequence
from dataclasses import replace

from dockyard.errors import StartupError, UnavailableError
from dockyard_cli.local.errors import HostEnvironmentError
from dockyard_cli.local.service_config import new_card_keys
from dockyard_cli.local.state import PersistentPortsAndSecrets


def with_secrets(persistent: PersistentPortsAndSecrets, names: Sequence[str]) -> PersistentPortsAndSecrets:
    """Return the platform's saved secrets, generating any missing database password or card encryption key."""
    fresh = {name: secrets.token_urlsafe(24) for name in names if name not in persistent.role_passwords}
    return replace(
        persistent, role_passwords=persistent.role_passwords | fresh, card_keys=persistent.card_keys or new_card_keys()
    )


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
