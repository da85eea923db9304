"""Preparations before the services start: their secrets, and a check of the broker."""

import secrets
from collections.abc import Sequence
from dataclasses import replace

from dockyard.local.problems import EnvironmentProblem
from dockyard.local.services import new_card_keys
from dockyard.local.state import Kept
from libs.kernel.errors import CannotStart, Unavailable


def with_secrets(kept: Kept, names: Sequence[str]) -> Kept:
    """Return `kept` with a database password for each of these services, and with keys for card tokens."""
    fresh = {name: secrets.token_urlsafe(24) for name in names if name not in kept.role_passwords}
    return replace(kept, role_passwords=kept.role_passwords | fresh, card_keys=kept.card_keys or new_card_keys())


async def check_redis(url: str, namespace: str) -> None:
    """Check a Redis that the user provided. Raises EnvironmentProblem if the services could not use it."""
    from libs.messaging.redis_streams import RedisStreamsBroker

    try:
        broker = RedisStreamsBroker.open(url, namespace)
        try:
            await broker.probe()
        finally:
            await broker.close()
    except CannotStart as error:
        raise EnvironmentProblem(f"DOCKYARD_REDIS_URL: {error}") from None
    except Unavailable as error:
        advice = "start it, or correct or unset DOCKYARD_REDIS_URL (rediss:// is for servers with TLS)"
        raise EnvironmentProblem(f"{error.message}; {advice}") from None
