"""The `dockyard console serve` command, which runs the web console."""

lazy import asyncio

import typer

from dockyard.errors import InvalidRequestError, StartupError
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.options_and_output import HomeOption, JsonOption
from dockyard_cli.system import System
lazy from dockyard.settings import InvalidSettingsError, load_settings
lazy from dockyard.telemetry.logs import configure_logging
lazy from dockyard_cli.console import server
lazy from dockyard_cli.console.settings import ConsoleSettings


def register(app: typer.Typer) -> None:
    app.command()(serve)


def serve(home: HomeOption, as_json: JsonOption = False) -> None:
    """Serve the web console until it is stopped.

    `dockyard up`, Compose and the Helm chart run this command. It reads the DOCKYARD_CONSOLE_* variables, and logs
    JSON lines to standard error.
    """
    try:
        settings = load_settings(ConsoleSettings)
    except InvalidSettingsError as error:
        raise InvalidRequestError(" ".join(str(error).split())) from None

    configure_logging("console", "INFO")
    try:
        asyncio.run(server.serve(System.find(), home, settings))
    except* StartupError as errors:
        raise HostEnvironmentError(f"the console cannot start: {errors.exceptions[0]}") from None
