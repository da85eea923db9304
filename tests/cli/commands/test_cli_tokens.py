"""Tests of `dockyard token`, and of which token a command sends to which address."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgspec
import pytest
import pytest_asyncio
from fastapi import FastAPI, Request
from joserfc import jwt
from joserfc.jwk import ECKey

from dockyard.grpc.server import create_server
from dockyard_cli.api_client import find_platform_at
from dockyard_cli.remote_deployment import RemoteDeployment, ServiceAddress
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from tests.support.cli_processes import error_message, run_cli, run_json
from tests.support.socket_servers import serve_http
from tests.support.tokens import ISSUER, allow_all

SERVICE = "shop.inventory.v1.InventoryService"
ELSEWHERE = ServiceAddress("order", 8101, 9101, "http://order-admin:8121")


@dataclass(frozen=True)
class RecordingServer:
    """An admin API and a gRPC server that accept any request, and record its `authorization` header."""

    address: ServiceAddress
    received: list[str]

    def command(self, name: str) -> tuple[str, ...]:
        if name == "call":
            return ("call", self.address.grpc_address, f"{SERVICE}/GetProduct")
        return ("tx", "list", "--url", self.address.admin_url)


@pytest_asyncio.fixture
async def server() -> AsyncIterator[RecordingServer]:
    app, received = FastAPI(), []

    @app.get("/v1/transactions")
    async def list_transactions(request: Request) -> dict[str, Any]:
        received.append(request.headers.get("authorization", ""))
        return {"transactions": [], "next_page_token": ""}

    class Servicer(inventory_pb2_grpc.InventoryServiceServicer):
        async def GetProduct(
            self, request: object, context: Any
        ) -> inventory_pb2.GetProductResponse:
            received.append(dict(context.invocation_metadata()).get("authorization", ""))
            return inventory_pb2.GetProductResponse()

    servicer = Servicer()  # type: ignore[abstract]  # the other methods return UNIMPLEMENTED
    grpc_server, _ = create_server(
        [SERVICE],
        lambda bare: inventory_pb2_grpc.add_InventoryServiceServicer_to_server(servicer, bare),
        allow_all,
    )
    port = grpc_server.add_insecure_port("127.0.0.1:0")
    await grpc_server.start()
    try:
        async with serve_http(app) as client:
            yield RecordingServer(
                ServiceAddress("127.0.0.1", 1, port, str(client.base_url).rstrip("/")), received
            )
    finally:
        await grpc_server.stop(0)


def write_target(directory: Path, address: ServiceAddress) -> str:
    """Write the target file of a deployment with one service and a development key, and return its path."""
    path = directory / "target.json"
    path.write_bytes(
        msgspec.json.encode(RemoteDeployment({"order": address}, {}, ISSUER.private_key))
    )
    return str(path)


def read_claims(token: str) -> dict[str, Any]:
    return jwt.decode(token.removeprefix("Bearer "), ECKey.import_key(ISSUER.public_key)).claims


def test_token_has_the_requested_claims_whatever_the_environment_holds(tmp_path: Path) -> None:
    arguments = ("token", "ada", "--scope", "staff", "--scope", "operator", "--expires-in", "60")
    arguments += ("--claim", "tenant=north", "--claim", "unit=ou=sales")
    result = run_cli(
        *arguments, DOCKYARD_HOME=write_target(tmp_path, ELSEWHERE), DOCKYARD_TOKEN="other"
    )
    claims = read_claims(result.stdout.removesuffix("\n"))
    assert (claims["sub"], claims["scope"], claims["exp"] - claims["iat"]) == (
        "ada",
        "staff operator",
        60,
    )
    assert (claims["tenant"], claims["unit"]) == ("north", "ou=sales")


@pytest.mark.parametrize(("command", "scope"), [("tx", "operator"), ("call", "")])
async def test_service_of_the_platform_gets_a_token_for_the_login_name(
    server: RecordingServer, tmp_path: Path, command: str, scope: str
) -> None:
    target = write_target(tmp_path, server.address)
    await asyncio.to_thread(
        run_json, *server.command(command), DOCKYARD_HOME=target, LOGNAME="olga"
    )
    assert [(claims["sub"], claims["scope"]) for claims in map(read_claims, server.received)] == [
        ("olga", scope)
    ]


@pytest.mark.parametrize("command", ["tx", "call"])
async def test_other_server_gets_only_the_token_in_the_environment(
    server: RecordingServer, tmp_path: Path, command: str
) -> None:
    target = write_target(tmp_path, ELSEWHERE)
    await asyncio.to_thread(run_json, *server.command(command), DOCKYARD_HOME=target)
    await asyncio.to_thread(
        run_json, *server.command(command), DOCKYARD_HOME=target, DOCKYARD_TOKEN="a.b.c\n"
    )
    assert server.received == ["", "Bearer a.b.c"]


@pytest.mark.parametrize(
    "address",
    [
        "order:9102",
        "order.example:9101",
        "order:9101@evil.example:9101",
        "order:9101/evil.example",
        "dns://evil.example/order:9101",
        "http://order-admin:8121@evil.example",
        "http://evil.example/order-admin:8121",
        "http://order-admin",
        "",
    ],
)
def test_similar_address_does_not_belong_to_the_platform(tmp_path: Path, address: str) -> None:
    target = Path(write_target(tmp_path, ELSEWHERE))
    assert find_platform_at(target, "order:9101") is not None
    assert find_platform_at(target, address) is None


@pytest.mark.parametrize(
    ("address", "token", "expected"),
    [
        ("127.0.0.1:1", "", "gets no development token"),
        ("order", "a.b.c", "cannot change the token in DOCKYARD_TOKEN"),
    ],
)
def test_call_fails_if_it_cannot_act_as_the_chosen_user(
    tmp_path: Path, address: str, token: str, expected: str
) -> None:
    target = write_target(tmp_path, ELSEWHERE)
    result = run_cli(
        "call",
        address,
        "a.B/C",
        "--as",
        "ada",
        "--json",
        DOCKYARD_HOME=target,
        DOCKYARD_TOKEN=token,
    )
    assert expected in error_message(result, 2)


@pytest.mark.parametrize("token", ["Basic hunter2", "hunter2\nhunter2", "hunter2é"])
def test_malformed_token_is_not_printed(token: str) -> None:
    message = error_message(
        run_cli("tx", "list", "--url", "http://127.0.0.1:1", DOCKYARD_TOKEN=token), 2
    )
    assert message.startswith("DOCKYARD_TOKEN is not a bearer token") and "hunter2" not in message
