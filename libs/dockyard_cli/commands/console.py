"""The `dockyard console link` command, which prints a link to the web console."""

from typing import Annotated

import typer

from dockyard.errors import InvalidRequestError
from dockyard_cli.console.links import CONSOLE_URL_ENV, find_console_url, sign_in_link
from dockyard_cli.options_and_output import HomeOption, JsonOption, print_result
from dockyard_cli.user_input import parse_base_url
lazy from dockyard_cli.api_client import find_platform


def register(app: typer.Typer) -> None:
    app.command()(link)


def link(
    home: HomeOption,
    read_only: Annotated[
        bool, typer.Option("--read-only", help="Sign in without the right to act.")
    ] = False,
    url: Annotated[
        str,
        typer.Option(
            envvar=CONSOLE_URL_ENV, help="The console's URL. A local instance knows its own."
        ),
    ] = "",
    as_json: JsonOption = False,
) -> None:
    """Print a link that signs you in to a development console for eight hours."""
    platform = find_platform(home)
    url = parse_base_url(url) or find_console_url(platform)
    if not url:
        raise InvalidRequestError(
            "this platform runs no console of its own: pass the console's address in --url"
        )

    result = sign_in_link(platform, url, read_only=read_only)
    print_result({"link": result}, as_json, lambda: result)
