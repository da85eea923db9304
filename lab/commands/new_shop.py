"""The `dockyard new shop` command."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from dockyard_cli.options_and_output import JsonOption
from dockyard_cli.user_input import parse_path, split_commas
lazy from dockyard_cli.commands.new import print_lines
lazy from lab.new_shop.parts import select_parts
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
    added: Annotated[
        list[str] | None,
        typer.Option(
            "--with", metavar="PARTS", help="Also copy these: twophase, naive, kafka, cassandra."
        ),
    ] = None,
    removed: Annotated[
        list[str] | None,
        typer.Option(
            "--without",
            metavar="PARTS",
            help="Leave these out: storefront, cart, reports, choreographed, tcc.",
        ),
    ] = None,
    as_json: JsonOption = False,
) -> None:
    """Create a project with a copy of the shop under your own name.

    It has the shop's services, contracts, audit, commands, tests and deployment, and the framework as a wheel. Its
    README says how to run and change it. In a clone of Dockyard, this command needs `make setup`.

    Separate parts with commas. The storefront and Cassandra need the cart.
    """
    parts = select_parts(_split_names(added), _split_names(removed))
    files = create_shop(directory, name, parts)

    lines = [
        f"created {len(files)} files in {directory}",
        "Install it, and then continue with README.md:",
        f"    cd {shlex.quote(str(directory))} && make install",
    ]
    result = {
        "directory": str(directory.resolve()),
        "name": name,
        "parts": sorted(parts),
        "files": [*map(str, files)],
    }
    print_lines(result, as_json, lines)


def _split_names(values: list[str] | None) -> list[str]:
    return [name.lower() for name in split_commas(values or ())]
