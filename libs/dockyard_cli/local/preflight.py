"""Steps that run before the services start: generating secrets and checking the servers."""

import re
import secrets
from collections.abc import Sequence
from dataclasses import replace

from dockyard.errors import StartupError, UnavailableError
from dockyard.network.urls import is_parseable_url
from dockyard.settings import DATABASE_URL_PATTERN
from dockyard_cli.credentials import complete_peer_secrets, load_issuer, sign_sample_tokens
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.options import POSTGRES_URL_ENV, PlatformOptions
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.state import PersistentPortsAndSecrets
from dockyard_cli.plugins import Plugin
from dockyard_cli.system import System

# Redis's client would take a third of the import time of `dockyard up`.
lazy from dockyard.messaging.redis_streams import RedisStreamsBroker


def with_secrets(
    persistent: PersistentPortsAndSecrets, names: Sequence[str], plugin: Plugin
) -> PersistentPortsAndSecrets:
    """Return the platform's saved secrets, with any missing password or secret of the plugin, and new sample tokens."""
    new_role_passwords = {name: secrets.token_urlsafe(24) for name in names}
    new_owner_passwords = {name: secrets.token_urlsafe(24) for name in names}

    settings = dict(persistent.secret_settings)
    for generated in plugin.generate_secrets():
        for service, values in generated.items():
            settings[service] = {**values, **settings.get(service, {})}

    issuer = load_issuer(persistent.development_key)
    sample_tokens = {
        service: sign_sample_tokens(issuer, users) for service, users in plugin.sample_users.items()
    }

    return replace(
        persistent,
        role_passwords=new_role_passwords | persistent.role_passwords,
        owner_passwords=new_owner_passwords | persistent.owner_passwords,
        secret_settings=settings,
        sample_tokens=sample_tokens,
    )


def with_credentials(
    persistent: PersistentPortsAndSecrets, system: System, extra_caller: str = ""
) -> PersistentPortsAndSecrets:
    """Return the platform's saved secrets, generating the development key and any peer secret that is missing."""
    issuer = load_issuer(persistent.development_key)
    extra_callers = (extra_caller,) if extra_caller else ()
    return replace(
        persistent,
        extra_callers=extra_callers,
        peer_secrets=complete_peer_secrets(system, persistent.peer_secrets, extra_callers),
        development_key=issuer.private_key,
        development_public_key=issuer.public_key,
    )


def check_topology(
    home: PlatformHomeDirectory, persistent: PersistentPortsAndSecrets, options: PlatformOptions
) -> None:
    """Raise `HostEnvironmentError` if the choice between one server and a cluster does not fit the data directory."""
    if options.high_availability is None:
        if persistent.cluster_nodes:
            raise HostEnvironmentError(
                f"{home.path} holds a PostgreSQL cluster: run `dockyard up --ha`, or choose another with --home"
            )
        return

    if options.postgres_url:
        raise HostEnvironmentError(
            f"--ha starts its own PostgreSQL servers: unset {POSTGRES_URL_ENV}"
        )
    if home.postgres.exists() and not persistent.cluster_nodes:
        raise HostEnvironmentError(
            f"{home.path} holds the data of a single PostgreSQL server: for --ha, choose another directory with --home"
        )


def check_embedded_databases(options: PlatformOptions) -> None:
    """Raise `HostEnvironmentError` unless the user has named the database of each embedded service."""
    for name in options.embedded_names:
        url = options.get_database_url(name)
        if not (re.match(DATABASE_URL_PATTERN, url) and is_parseable_url(url)):
            raise HostEnvironmentError(
                f"{name} is embedded: set {options.system.services[name].env_prefix}DATABASE_URL to the URL of the "
                "application's own database, `postgresql://…` or `postgresql+asyncpg://…`"
            )


async def check_redis(url: str, namespace: str) -> None:
    """Check that the services can use an external Redis, and raise `HostEnvironmentError` if they cannot."""
    try:
        broker = RedisStreamsBroker.open(url, namespace)
        try:
            await broker.probe("supervisor", {})
        finally:
            await broker.close()
    except StartupError as error:
        raise HostEnvironmentError(f"DOCKYARD_REDIS_URL: {error}") from None
    except UnavailableError as error:
        advice = (
            "start it, or correct or unset DOCKYARD_REDIS_URL (rediss:// is for servers with TLS)"
        )
        raise HostEnvironmentError(f"{error.message}; {advice}") from None
