"""The `dockyard call` command, which calls a gRPC method using server reflection."""

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard_cli.client_tls import load_client_certificates
from dockyard_cli.options_and_output import JsonOption, print_result

if TYPE_CHECKING:
    from rich.console import RenderableType


def register(app: typer.Typer) -> None:
    app.command()(call)


def call(
    address: Annotated[str, typer.Argument(help="Server address, such as 127.0.0.1:9101 for the order service.")],
    method: Annotated[str, typer.Argument(help="Method as package.Service/Method. Omit it to list all methods.")] = "",
    request: Annotated[str, typer.Argument(help="Request message as JSON.")] = "{}",
    as_json: JsonOption = False,
) -> None:
    """Call a gRPC method with a JSON request.

    Uses server reflection to discover the message types, and prints the response as JSON.
    """
    import grpc

    from dockyard.runtime.outbound_proxy import GRPC_NO_PROXY
    from dockyard_cli.grpc_reflection_client import ReflectionClient

    certificates = load_client_certificates()
    with (
        grpc.secure_channel(address, certificates.for_grpc_client(), [GRPC_NO_PROXY])
        if certificates
        else grpc.insecure_channel(address, [GRPC_NO_PROXY])
    ) as channel:
        client = ReflectionClient(channel, address)
        if method:
            response = client.call(method, request)
            print_result(
                response,
                as_json,
                lambda: _render_lines(json.dumps(response, indent=2, ensure_ascii=False).splitlines()),
            )
        else:
            methods = list(client.list_methods())
            print_result({"methods": methods}, as_json, lambda: _render_lines(methods))


def _render_lines(lines: Sequence[str]) -> "RenderableType":
    from rich.console import Group

    from dockyard_cli.tables import PlainTextLine

    return Group(*map(PlainTextLine, lines))
