"""The `dockyard up` command, which starts a local instance."""

import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pkgutil import resolve_name
from typing import Annotated, Any
lazy import asyncio

import typer
from rich.console import Group
lazy from opentelemetry import trace

from dockyard.errors import DockyardError
from dockyard_cli.errors import HostEnvironmentError, translate_write_errors
from dockyard_cli.local.service_config import MAX_PORT_OFFSET, PORT_SETTINGS, has_issuer
from dockyard_cli.options_and_output import HomeOption, JsonOption, print_progress, print_result
from dockyard_cli.plugins import Plugin
from dockyard_cli.system import System
from dockyard_cli.tables import PlainTextLine, ResponsiveTable
from dockyard_cli.user_input import parse_name, parse_names, trim
lazy from dockyard.clock import SystemClock
lazy from dockyard.telemetry.logs import configure_logging
lazy from dockyard_cli.console.links import sign_in_link
lazy from dockyard_cli.credentials import TOKEN_ENV, environment_token, with_admin_scheme
lazy from dockyard_cli.local.logfiles import open_append
lazy from dockyard_cli.local.options import PlatformOptions
lazy from dockyard_cli.local.platform import LocalPlatform
lazy from dockyard_cli.local.supervisor import AlreadyRunningError, Supervisor

# Per service, on one machine.
MAX_REPLICAS = 20

PortOffsetOption = Annotated[
    int | None,
    typer.Option(
        "--port-offset",
        metavar="N",
        min=0,
        max=MAX_PORT_OFFSET,
        show_default="the previous offset, or 0",
        help="Add N to every port, to run several instances side by side.",
    ),
]
LivenessTimeoutOption = Annotated[
    float,
    typer.Option(
        "--liveness-timeout",
        min=10,
        envvar="DOCKYARD_LIVENESS_TIMEOUT_SECONDS",
        help="Restart a process that has not responded for this many seconds.",
    ),
]
ReplicasOption = Annotated[
    str,
    typer.Option(
        "--replicas",
        metavar="SERVICE=N,…",
        help="Replicas per service, such as trips=3,hotels=2. The maximum is 20, or 1 without gRPC. "
        "The first replica uses the default ports.",
    ),
]
HighAvailabilityOption = Annotated[
    bool,
    typer.Option(
        "--ha",
        help="Run PostgreSQL as a cluster with failover, if the system's plugin provides one.",
    ),
]
SeedOption = Annotated[
    bool, typer.Option(help="Load the sample data, if the system's plugin has any.")
]
SettingsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--set",
        metavar="SERVICE.SETTING=VALUE",
        help="Override a setting, as in trips.log_level=DEBUG.",
    ),
]


def register(app: typer.Typer) -> None:
    app.command()(up)


def up(  # noqa: PLR0913, PLR0917  (one parameter per option)
    home: HomeOption,
    detach: Annotated[
        bool, typer.Option("--detach", "-d", help="Run in the background; return once ready.")
    ] = False,
    port_offset: PortOffsetOption = None,
    liveness_timeout: LivenessTimeoutOption = 200.0,
    replicas: ReplicasOption = "",
    ha: HighAvailabilityOption = False,
    settings: SettingsOption = None,
    seed: SeedOption = True,
    as_json: JsonOption = False,
) -> None:
    """Start PostgreSQL, Redis, the services and the web console.

    Migrates the databases and, by default, loads the sample data. Restarts crashed processes until you press Ctrl-C or
    run `dockyard down`. If the platform is already running, nothing changes, except that --set restarts the services
    that it names. If a service cannot start with the new settings, its old process keeps running.
    """
    _refuse_shared_tracer_provider()

    platform = LocalPlatform.open(home)
    options = PlatformOptions.from_environ()
    options = replace(
        options,
        port_offset=port_offset,
        console=True,
        fork_at_startup=True,
        liveness_timeout_seconds=liveness_timeout,
        replicas=_parse_replicas(replicas, options.system),
        high_availability={} if ha else None,
    )

    overrides = parse_settings(settings or [], options.system)
    for service, values in overrides.items():
        options = options.with_settings(service, **values)

    plugin = options.system.load_plugin() if seed else Plugin()
    if not (detach or platform.is_up()):
        _run_foreground(platform, options, plugin, as_json)
    elif platform.up(options, report=print_progress):
        seeded = asyncio.run(load_sample_data(platform, options, plugin, print_progress))
        _print_started(platform, options, as_json, seeded_by=plugin if seeded else None)
    else:
        for service in overrides:
            for process in platform.replicas(service):
                print_progress(f"restarting {process} with the new settings")
                platform.rolling_restart(process, environ=options.environ[service])
        _print_started(platform, options, as_json, already_up=True)


def _refuse_shared_tracer_provider() -> None:
    """Raise an error if `opentelemetry-instrument` has set up the SDK, which the forked services would inherit."""
    has_provider = not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider)
    if has_provider and "opentelemetry.instrumentation.auto_instrumentation" in sys.modules:
        raise HostEnvironmentError(
            "all services would share one tracer provider, without their names and the local trace store:"
            " run `opentelemetry-instrument --configurator none dockyard up`"
        )


async def load_sample_data(
    platform: LocalPlatform, options: PlatformOptions, plugin: Plugin, report: Callable[[str], None]
) -> bool:
    """Load the plugin's sample data. Return False if it has none, or if there is no token to load it with."""
    if not plugin.seed:
        return False
    if services_with_issuer(options) and not environment_token():
        report(
            f"skipping the sample data: with an identity provider, loading it needs a token in {TOKEN_ENV}"
        )
        return False

    report("loading the sample data")
    seed = resolve_name(plugin.seed)
    await seed(platform)
    return True


def services_with_issuer(options: PlatformOptions) -> list[str]:
    """Return the services that accept an identity provider's tokens instead of development tokens."""
    services = options.system.services
    return [
        name
        for name, service in services.items()
        if has_issuer(service, options.environ.get(name, {}))
    ]


def parse_settings(items: list[str], system: System) -> dict[str, dict[str, str]]:
    """Parse the values of `--set` into settings by service, or raise `typer.BadParameter`."""
    settings: dict[str, dict[str, str]] = {}
    for item in items:
        key, equals, value = item.partition("=")
        service, _, name = parse_name(key).replace("-", "_").partition(".")
        if service not in system.services or not name or not equals:
            raise typer.BadParameter(
                f"{key!r} does not start SERVICE.SETTING=VALUE, with SERVICE one of {', '.join(system.services)}",
                param_hint="--set",
            )
        if name in PORT_SETTINGS:
            raise typer.BadParameter(
                f"the local platform chooses {key}; use `--port-offset N` to move ports",
                param_hint="--set",
            )

        settings.setdefault(service, {})[name] = value
    return settings


def _parse_replicas(text: str, system: System) -> dict[str, int]:
    """Parse `--replicas` (such as `trips=3,hotels=2`) into counts by service, or raise `typer.BadParameter`."""
    # Only a gRPC address can list several replicas.
    replicable = [name for name in system.standalone_names if system.services[name].grpc_port]

    counts = {}
    for item in parse_names([text]):
        name, _, number = map(trim, item.partition("="))
        if name not in replicable or not number.isdecimal() or not 1 <= int(number) <= MAX_REPLICAS:
            raise typer.BadParameter(
                f"{item!r} is not SERVICE=N, with N from 1 to {MAX_REPLICAS} and SERVICE one of "
                f"{', '.join(replicable) or 'the services that are not embedded'}",
                param_hint="--replicas",
            )
        counts[name] = int(number)
    return counts


def _run_foreground(
    platform: LocalPlatform, options: PlatformOptions, plugin: Plugin, as_json: bool
) -> None:
    """Run the process supervisor in the foreground until it is stopped.

    Once the platform is ready, load the plugin's sample data and print the URLs. If another supervisor is
    already running, only wait for that one to be ready and print the URLs.
    """
    home = platform.home
    home.create()

    async def report_ready(ready: asyncio.Event) -> None:
        await ready.wait()
        try:
            seeded = await load_sample_data(platform, options, plugin, print_progress)
        except DockyardError as error:
            seeded = False
            print_progress(f"the platform is up, but seeding failed: {error}")
        _print_started(platform, options, as_json, seeded_by=plugin if seeded else None)

    async def run() -> None:
        ready = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            report_task = group.create_task(report_ready(ready))
            supervisor = Supervisor(home, options, SystemClock(), print_progress)
            await supervisor.run(on_ready=ready.set)
            report_task.cancel()

    with translate_write_errors(home.log("supervisor")):
        log = open_append(home.log("supervisor"))

    with log:
        configure_logging("supervisor", "INFO", log)
        try:
            asyncio.run(run())
        except* AlreadyRunningError:
            platform.up(options)
            _print_started(platform, options, as_json, already_up=True)


def _print_started(
    platform: LocalPlatform,
    options: PlatformOptions,
    as_json: bool,
    *,
    already_up: bool = False,
    seeded_by: Plugin | None = None,
) -> None:
    value = {
        "home": str(platform.home.path),
        "already_up": already_up,
        "seeded": seeded_by is not None,
        "console": platform.console_url and sign_in_link(platform, platform.console_url),
        "services": {
            name: {
                "url": process.url,
                "grpc": process.grpc_address if process.grpc_port else None,
                "admin": with_admin_scheme(process.admin_url),
            }
            for name, process in platform.processes.items()
            if name in platform.state.running or process.is_embedded
        },
    }

    hints = []
    if seeded_by and seeded_by.next_steps:
        describe_next_steps = resolve_name(seeded_by.next_steps)
        hints.append(describe_next_steps(platform))
    for name in options.embedded_names:
        hints.append(PlainTextLine(options.system.services[name].start_hint))
    if link := value["console"]:
        lines = ("", "Open the web console with this link, which signs you in:", str(link))
        hints += map(PlainTextLine, lines)

    print_result(
        value,
        as_json,
        lambda: Group(_urls_table(value), *map(PlainTextLine, _token_notes(options)), *hints),
    )


def _token_notes(options: PlatformOptions) -> Iterator[str]:
    """Yield the lines that tell the user how to get a token for the services."""
    with_issuer = services_with_issuer(options)
    if set(options.system.standalone_names).difference(with_issuer):
        yield "Requests need the header `Authorization: Bearer $TOKEN`."
        yield "Get one with: TOKEN=$(dockyard token NAME)"
    if with_issuer:
        yield f"Tokens for {', '.join(with_issuer)} come from your identity provider. The CLI reads {TOKEN_ENV}."


def _urls_table(value: dict[str, Any]) -> ResponsiveTable:
    state = "already running" if value["already_up"] else "running"
    title = f"{state} in {value['home']}"
    table = ResponsiveTable("service", "HTTP (OpenAPI at /docs)", "gRPC", "admin API", title=title)
    for name, process in sorted(value["services"].items()):
        table.add_row(name, process["url"], process["grpc"] or "–", process["admin"])
    return table
