"""The `dockyard dev` and `env` commands: the development loop, and the settings of a service that the user starts."""

import re
import shlex
import signal
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Annotated

import typer

from dockyard.errors import InvalidRequestError, UnavailableError
from dockyard_cli.options_and_output import (
    HomeOption,
    JsonOption,
    ServiceArgument,
    print_line,
    print_result,
    print_stderr,
)
from dockyard_cli.plugins import Plugin
from dockyard_cli.system import System
from dockyard_cli.user_input import parse_names
lazy from dockyard.clock import SystemClock
lazy from dockyard_cli.api_client import find_platform
lazy from dockyard_cli.commands.up import (
    PortOffsetOption,
    SeedOption,
    SettingsOption,
    load_sample_data,
    parse_settings,
    services_with_issuer,
)
lazy from dockyard_cli.development.output import MergedOutput
lazy from dockyard_cli.development.session import DevelopmentSession
lazy from dockyard_cli.local.options import PlatformOptions
lazy from dockyard_cli.local.platform import LocalPlatform
lazy from dockyard_cli.local.service_config import process_environ

# How long a service may stay at a breakpoint.
BREAKPOINT_SECONDS = 3600


def register(app: typer.Typer) -> None:
    app.command()(dev)
    app.command()(env)


def dev(
    home: HomeOption,
    excepted: Annotated[
        list[str] | None,
        typer.Option(
            "--except",
            metavar="SERVICE",
            help="Leave a service for you to start under a debugger, and extend all services' timeouts by an hour. "
            "May be repeated. See `dockyard env`.",
        ),
    ] = None,
    abandon_sagas: Annotated[
        bool,
        typer.Option(
            "--abandon-sagas",
            help="If a service cannot start because you changed the steps of unfinished sagas, close those sagas "
            "without compensation.",
        ),
    ] = False,
    port_offset: PortOffsetOption = None,
    settings: SettingsOption = None,
    seed: SeedOption = True,
    as_json: JsonOption = False,
) -> None:
    """Run the platform with merged logs, and restart a service when its files change.

    Applies new migrations, and restarts everything when dockyard.toml changes. A service that cannot start shows its
    error and waits for the next save. Runs until you press Ctrl-C or run `dockyard down`. With --json, prints one JSON
    object per log line.
    """
    platform = LocalPlatform.open(home)
    output = MergedOutput(platform.home, SystemClock(), as_json=as_json)

    # SIGHUP means that the terminal was closed.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)

    system: System | None = System.find()
    with suppress(KeyboardInterrupt):
        while system is not None:
            options = _build_options(
                system, parse_names(excepted), settings or [], abandon_sagas=abandon_sagas
            )
            options = replace(options, port_offset=port_offset)
            plugin = system.load_plugin() if seed else Plugin()
            load = partial(load_sample_data, platform, options, plugin, output.report)
            system = DevelopmentSession(platform, options, output, load).run()


def _build_options(
    system: System, excepted: Sequence[str], settings: list[str], *, abandon_sagas: bool
) -> PlatformOptions:
    system.check_service_names(excepted)
    options = replace(
        PlatformOptions.from_environ(system=system),
        development=True,
        console=True,
        excepted=tuple(name for name in system.standalone_names if name in excepted),
    )

    overrides = parse_settings(settings, system)
    defaults = {"breakpoint_seconds": str(BREAKPOINT_SECONDS)} if excepted else {}
    if abandon_sagas:
        defaults["abandon_changed_sagas"] = "true"
    for name in system.services:
        options = options.with_settings(name, **defaults | overrides.get(name, {}))

    with_issuer = services_with_issuer(options) if defaults else []
    if with_issuer:
        option = "--except" if excepted else "--abandon-sagas"
        raise InvalidRequestError(
            f"{option} works only with development tokens: remove the setting auth_issuer of {', '.join(with_issuer)}"
        )

    return options


def env(
    home: HomeOption,
    service: ServiceArgument,
    dotenv: Annotated[bool, typer.Option("--dotenv", help="Print a .env file for an IDE.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Print the environment variables with which to start a service yourself.

    First run `dockyard dev --except SERVICE`, or `dockyard up` if the service is embedded. By default, prints shell
    commands for `eval`. The output contains the service's local passwords, and stays valid across restarts until
    dockyard.toml or the ports change.
    """
    if dotenv and as_json:
        raise typer.BadParameter("pass only one of --dotenv and --json")

    platform = find_platform(home)
    if not isinstance(platform, LocalPlatform):
        raise InvalidRequestError(
            "only a local instance has settings to print: pass its data directory in --home"
        )

    state = platform.state
    if state.system is None or state.phase != "up":
        raise UnavailableError(
            f"the platform is {state.phase}: try again when it is up", code="not-up"
        )
    state.system.check_service_names([service])

    if service not in state.excepted:
        print_stderr(
            f"the platform runs {service} itself: to start it yourself, run `dockyard dev --except {service}`"
        )

    variables = {
        **state.system.services[service].environ,
        **process_environ(service, state, state.excepted.get(service)),
    }
    if as_json:
        print_result(variables, as_json, lambda: "")
        return

    for name, value in variables.items():
        if dotenv:
            print_line(f"{name}={quote_for_dotenv(value)}")
        elif name.isascii() and name.isidentifier():
            print_line(f"export {name}={shlex.quote(value)}")
        else:
            print_stderr(f"a shell cannot export {name}, so it is left out: use --dotenv or --json")


def quote_for_dotenv(value: str) -> str:
    """Quote a value for a .env file, on one line.

    Single quotes are preferred, because VS Code does not decode the escaped double quotes that JSON would need.
    """
    if not re.search(r"['\\\n\r]", value):
        return f"'{value}'"

    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    escaped = escaped.replace("\n", "\\n").replace("\r", "\\r")
    return f'"{escaped}"'
