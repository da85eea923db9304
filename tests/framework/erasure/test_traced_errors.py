"""Tests that the span of a request has no marked value from an error that only its caller should get (G16)."""

from dataclasses import dataclass
from typing import Annotated

import grpc
import pytest
from fastapi import Depends

from dockyard import ConflictError, Personal, Service, anonymous
from dockyard.redaction import PLACEHOLDER
from shop.inventory.v1 import inventory_pb2
from tests.support.running_service import run_service
from tests.support.socket_servers import serve_grpc

EMAIL = "ada@example.org"
SERVICE = inventory_pb2.DESCRIPTOR.services_by_name["InventoryService"].full_name


@dataclass(frozen=True)
class Signup:
    email: Annotated[str | None, Personal()]


service = Service("club")
service.erasure()


@service.command()
async def join(tx, request: Signup) -> None:
    raise ConflictError(f"{request.email} is taken", code=f"taken-{request.email}")


@service.app.post("/members", dependencies=[Depends(anonymous)])
async def post_member() -> None:
    await join(Signup(EMAIL), key=None)


@pytest.fixture
async def club(make_database):
    async with run_service(service, await make_database("club", seed_sql=["SELECT 1"])) as running:
        yield running


async def test_the_span_of_an_http_request_has_no_value(club, spans):
    assert f"{EMAIL} is taken" in (await club.http.post("/members")).text

    traced = "".join(span.to_json() for span in spans.get_finished_spans())
    assert PLACEHOLDER in traced and EMAIL not in traced


async def test_the_span_of_a_grpc_call_has_no_value(club, spans):
    async def get_product(request: object, context: object) -> None:
        await join(Signup(EMAIL), key=None)

    def add_to(server: grpc.aio.Server) -> None:
        parse = inventory_pb2.GetProductRequest.FromString
        methods = {"GetProduct": grpc.unary_unary_rpc_method_handler(get_product, parse)}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(SERVICE, methods)])

    request = inventory_pb2.GetProductRequest(sku="lamp").SerializeToString()
    async with serve_grpc(SERVICE, add_to) as (_, channel):
        with pytest.raises(grpc.aio.AioRpcError, match=f"{EMAIL} is taken"):
            await channel.unary_unary(f"/{SERVICE}/GetProduct")(request)

    server_spans = [span for span in spans.get_finished_spans() if "GetProduct" in span.name]
    traced = "".join(span.to_json() for span in server_spans)
    assert PLACEHOLDER in traced and EMAIL not in traced
