"""The `dockyard call` command, which calls a gRPC method using server reflection."""

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import grpc
import typer
from rich.console import Group, RenderableType

from dockyard.runtime.grpc_credentials import channel_credentials
from dockyard.runtime.outbound_proxy import GRPC_NO_PROXY
from dockyard_cli.api_client import ScopesOption, find_platform, find_platform_at
from dockyard_cli.client_tls import load_client_certificates
from dockyard_cli.credentials import TOKEN_ENV, bearer_headers, environment_token
from dockyard_cli.grpc_reflection_client import ReflectionClient
from dockyard_cli.options_and_output import HomeOption, JsonOption, print_result
from dockyard_cli.tables import PlainTextLine


def register(app: typer.Typer) -> None:
    app.command()(call)


def call(
    home: HomeOption,
    address: Annotated[str, typer.Argument(help="Name of a service, or a server address such as 127.0.0.1:9201.")],
    method: Annotated[str, typer.Argument(help="Method as package.Service/Method. Omit it to list all methods.")] = "",
    request: Annotated[str, typer.Argument(help="Request message as JSON.")] = "{}",
    user: Annotated[
        str, typer.Option("--as", metavar="NAME", help="The user to call as. Defaults to your login name.")
    ] = "",
    scopes: ScopesOption = None,
    as_json: JsonOption = False,
) -> None:
    """Call a gRPC method with a JSON request.

    Uses server reflection to discover the message types, and prints the response as JSON. Sends the token in
    DOCKYARD_TOKEN if that is set. Otherwise a service of the platform in --home gets a development token.
    """
    if address.isidentifier():
        address = _find_address(home, address)
    token = _choose_token(home, address, user, scopes or []) if method else ""
    certificates = load_client_certificates()
    with (
        grpc.secure_channel(address, channel_credentials(certificates), [GRPC_NO_PROXY])
        if certificates
        else grpc.insecure_channel(address, [GRPC_NO_PROXY])
    ) as channel:
        client = ReflectionClient(channel, address)
        if method:
            response = client.call(method, request, tuple(bearer_headers(token).items()))
            print_result(
                response,
                as_json,
                lambda: _render_lines(json.dumps(response, indent=2, ensure_ascii=False).splitlines()),
            )
        else:
            methods = list(client.list_methods())
            print_result({"methods": methods}, as_json, lambda: _render_lines(methods))


def _find_address(home: Path, service: str) -> str:
    addresses = {name: item for name, item in find_platform(home).addresses.items() if item.grpc_port}
    if service not in addresses:
        raise typer.BadParameter(f"{service} is not HOST:PORT or one of {', '.join(addresses)}")
    return addresses[service].grpc_address


def _choose_token(home: Path, address: str, user: str, scopes: Sequence[str]) -> str:
    """Return the token to send to an address, or an empty string to call without one."""
    is_requested = bool(user or scopes)
    if token := environment_token():
        if is_requested:
            raise typer.BadParameter(f"--as and --scope cannot change the token in {TOKEN_ENV}: unset it")
        return token
    platform = find_platform_at(home, address)
    if platform is None and is_requested:
        raise typer.BadParameter(
            f"{address} is not a service of the platform in {home}, so it gets no development token: "
            f"check --home, or set {TOKEN_ENV} instead of --as and --scope"
        )
    return platform.token(user, *scopes) if platform and (is_requested or platform.has_development_key) else ""


def _render_lines(lines: Sequence[str]) -> RenderableType:
    return Group(*map(PlainTextLine, lines))
