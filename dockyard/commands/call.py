"""`dockyard call`: one gRPC call to a server that reflects."""

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from dockyard.certificates import own_certificates
from dockyard.terminal import JsonOption, answer

if TYPE_CHECKING:
    from rich.console import RenderableType


def register(app: typer.Typer) -> None:
    app.command()(call)


def call(
    address: Annotated[str, typer.Argument(help="Where the server listens: 127.0.0.1:9101 is the order service.")],
    method: Annotated[str, typer.Argument(help="package.Service/Method; without one every method is listed.")] = "",
    request: Annotated[str, typer.Argument(help="The request as JSON.")] = "{}",
    as_json: JsonOption = False,
) -> None:
    """Call a gRPC method by its name, request and answer as JSON; the server's reflection knows their shape."""
    import grpc

    from dockyard.reflection import Reflected
    from libs.runtime.proxies import GRPC_NO_PROXY

    certificates = own_certificates()
    with (
        grpc.secure_channel(address, certificates.for_grpc_client(), [GRPC_NO_PROXY])
        if certificates
        else grpc.insecure_channel(address, [GRPC_NO_PROXY])
    ) as channel:
        server = Reflected(channel, address)
        if method:
            reply = server.call(method, request)
            answer(reply, as_json, lambda: _lines(json.dumps(reply, indent=2, ensure_ascii=False).splitlines()))
        else:
            methods = list(server.methods())
            answer({"methods": methods}, as_json, lambda: _lines(methods))


def _lines(texts: Sequence[str]) -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line

    return Group(*map(Line, texts))
