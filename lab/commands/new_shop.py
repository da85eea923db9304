"""The `dockyard new shop` command."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from dockyard_cli.options_and_output import JsonOption
from dockyard_cli.user_input import parse_path
lazy from dockyard_cli.commands.new import print_lines
lazy from lab.new_shop.project import create_shop


def shop(
    directory: Annotated[
        Path, typer.Argument(callback=parse_path, help="A new or empty directory.")
    ],
    name: Annotated[
        str,
        typer.Option(
            help="The name of its packages, databases, images and namespace, such as bakery."
        ),
    ],
    as_json: JsonOption = False,
) -> None:
    """Create a project with a copy of the shop under your own name.

    It has the shop's services, contracts, audit, commands, tests and deployment, and the framework as a wheel. Its
    README says how to run and change it. In a clone of Dockyard, this command needs `make setup`.
    """
    files = create_shop(directory, name)

    lines = [
        f"created {len(files)} files in {directory}",
        "Install it, and then continue with README.md:",
        f"    cd {shlex.quote(str(directory))} && make install",
    ]
    result = {"directory": str(directory.resolve()), "name": name, "files": [*map(str, files)]}
    print_lines(result, as_json, lines)
