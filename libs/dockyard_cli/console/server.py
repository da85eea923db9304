"""Startup and shutdown of the console's process."""

import asyncio
import signal
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from pkgutil import resolve_name

import httpx

from dockyard.auth.tokens import open_verifier, require_issuer
from dockyard.clock import Clock, SystemClock
from dockyard.errors import StartupError
from dockyard.http.server import HttpServer, HttpServerOptions
from dockyard.network.http_responses import no_cookies
from dockyard.network.sockets import bind_http
from dockyard.telemetry.logs import get_logger
from dockyard_cli.api_client import find_platform
from dockyard_cli.console.app import create_app
from dockyard_cli.console.formatting import create_environment
from dockyard_cli.console.jobs import Jobs
from dockyard_cli.console.monitor import Monitor
from dockyard_cli.console.replicas import DeployedReplicas, LocalReplicas, ReplicaFinder
from dockyard_cli.console.settings import ConsoleSettings
from dockyard_cli.console.sign_in import create_openid_client
from dockyard_cli.console.state import Console
from dockyard_cli.credentials import tls_verify
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.remote_deployment import PlatformEndpoints
from dockyard_cli.system import System

DRAIN_SECONDS = 2.0

log = get_logger(__name__)


async def serve(system: System, home: Path, settings: ConsoleSettings) -> None:
    """Serve the console until SIGINT or SIGTERM.

    Raises:
        StartupError: If the port is in use, or there is no way to verify tokens.
    """
    stopping = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)

    async with (
        asyncio.TaskGroup() as group,
        open_console(system, home, settings, Jobs(group)) as console,
    ):
        options = HttpServerOptions(DRAIN_SECONDS, allowed_hosts=settings.allowed_hosts)
        app = create_app(console)
        listener = bind_http(settings.host, settings.port, reuse_port=False)
        server = HttpServer(app, listener, options)

        await server.start(group)
        await server.wait_until_started()
        log.info("ready", extra={"http_port": settings.port})

        await stopping.wait()
        await server.stop()


@asynccontextmanager
async def open_console(
    system: System, home: Path, settings: ConsoleSettings, jobs: Jobs
) -> AsyncIterator[Console]:
    """Connect to the platform in `home` or to the services in the setting `admin_urls`. Stop all jobs at exit."""
    clock = SystemClock()
    platform = _find_platform(home, settings)

    development = None
    if platform and platform.has_development_key and not settings.auth_issuer:
        development = platform
        settings = settings.model_copy(update={"auth_development_key": platform.issuer.public_key})
    require_issuer(settings)
    openid_client = create_openid_client(settings, clock)

    playground_name = system.load_plugin().playground if development else ""
    playground = resolve_name(playground_name) if playground_name else None
    extra_templates = [playground.templates] if playground else []

    faults: dict[str, str] = {}
    replicas = _create_finder(system, platform, settings, faults, clock)

    async with (
        httpx.AsyncClient(
            trust_env=False, verify=tls_verify("https:"), cookies=no_cookies()
        ) as http,
        open_verifier(settings, clock, lambda task: jobs.start("issuer keys", task)) as verifier,
    ):
        jobs.start("first look-ups", replicas.find)
        try:
            yield Console(
                system=system,
                settings=settings,
                home=home,
                local=platform if isinstance(platform, LocalPlatform) else None,
                development=development,
                playground=playground,
                replicas=replicas,
                monitor=Monitor(http, replicas, clock),
                jobs=jobs,
                http=http,
                verifier=verifier,
                openid_client=openid_client,
                templates=create_environment(*extra_templates),
                clock=clock,
                faults=faults,
            )
        finally:
            await jobs.stop()


def _find_platform(home: Path, settings: ConsoleSettings) -> PlatformEndpoints | None:
    """Return the local instance or the target file's deployment. A production deployment needs neither."""
    return None if settings.admin_urls and not home.is_file() else find_platform(home)


def _create_finder(
    system: System,
    platform: PlatformEndpoints | None,
    settings: ConsoleSettings,
    faults: Mapping[str, str],
    clock: Clock,
) -> ReplicaFinder:
    if isinstance(platform, LocalPlatform):
        return LocalReplicas(platform, faults)

    urls = settings.admin_urls
    if not urls and platform:
        urls = {name: [url] for name, url in platform.admin_urls.items()}

    if unknown := urls.keys() - system.services.keys():
        raise StartupError(
            f"there is an admin URL for {min(unknown)}, which is not a service in dockyard.toml"
        )

    return DeployedReplicas(urls, clock)
