"""The `dockyard asyncapi` command, which prints the AsyncAPI document of a system's events."""

import json

import typer

from dockyard_cli.options_and_output import JsonOption, print_line
from dockyard_cli.system import System
lazy from dockyard_cli.asyncapi.document import describe_system


def register(app: typer.Typer) -> None:
    app.command()(asyncapi)


def asyncapi(as_json: JsonOption = False) -> None:
    """Print the system's topics and events as an AsyncAPI 3 document.

    The document has the schema of each event, and the services that publish and consume it. It is generated from the
    services' code, so no platform needs to be running. The output is indented JSON, or one line with `--json`.

    The topics are private to the system. The command fails if one names a service that is not in dockyard.toml.
    """
    document = describe_system(System.find())
    print_line(json.dumps(document, indent=None if as_json else 2))
