"""The `dockyard token` command, which signs a bearer token with a platform's development key."""

from typing import Annotated

import typer

from dockyard.auth.development import LIFETIME_SECONDS
from dockyard_cli.options_and_output import HomeOption, JsonOption, print_line, print_result
from dockyard_cli.user_input import split_commas
lazy from dockyard_cli.api_client import ScopesOption, find_platform


def register(app: typer.Typer) -> None:
    app.command()(token)


def token(
    home: HomeOption,
    name: Annotated[
        str, typer.Argument(help="The user's id, such as ada. It becomes the token's subject.")
    ],
    scopes: ScopesOption = None,
    claims: Annotated[
        list[str] | None,
        typer.Option(
            "--claim", metavar="NAME=TEXT", help="Add a claim, such as tenant=north. Repeatable."
        ),
    ] = None,
    expires_in: Annotated[
        int, typer.Option(min=1, metavar="SECONDS", help="Time until the token expires.")
    ] = LIFETIME_SECONDS,
    as_json: JsonOption = False,
) -> None:
    """Print a development token for curl, grpcurl or Swagger UI.

    Send it in the header `Authorization: Bearer TOKEN`. A service that is connected to an identity provider refuses it.
    """
    if not name:
        raise typer.BadParameter("the name must not be empty")

    scopes = split_commas(scopes or ())
    added = dict(map(_parse_claim, claims or ()))
    issuer = find_platform(home).issuer
    signed = issuer.issue(name, scopes, lifetime_seconds=expires_in, claims=added)

    if as_json:
        # The fields of an OAuth 2 token response (RFC 6749 §5.1).
        result = {
            "access_token": signed,
            "token_type": "Bearer",
            "expires_in": expires_in,
            "scope": " ".join(scopes),
        }
        print_result(result, as_json, lambda: signed)
    else:
        # A terminal would wrap the output of `print_result`, and a copy of it would contain line breaks.
        print_line(signed)


def _parse_claim(option: str) -> tuple[str, str]:
    name, separator, value = option.partition("=")
    if not (name and separator):
        raise typer.BadParameter(f"--claim needs the form NAME=TEXT, but got {option!r}")
    return name, value
