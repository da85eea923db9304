"""Discovery of a listener's operations from its OpenAPI document or from gRPC reflection, and calls to them."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any

import grpc
import httpx
from google.protobuf.descriptor import MethodDescriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)

from dockyard.network.urls import GRPC_NO_PROXY
from tests.framework.with_shop.end_to_end.openapi_examples import (
    OpenApiExampleRequest,
    example_requests,
)
from tests.support.platform_client import fresh_key
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# Sends a request with the given credentials, and returns its HTTP status, or the equivalent of its gRPC status.
Send = Callable[[Mapping[str, str]], int]
HTTP_EQUIVALENTS = {
    "INVALID_ARGUMENT": 400,
    "UNAUTHENTICATED": 401,
    "PERMISSION_DENIED": 403,
    "NOT_FOUND": 404,
    "FAILED_PRECONDITION": 409,
}


@contextmanager
def discover_routes(port: int, ids: Mapping[str, str]) -> Iterator[dict[str, Send]]:
    """Yield a function for each route. It uses `ids` as path parameters and sends no body, so few calls do anything."""

    def send(example: OpenApiExampleRequest, headers: Mapping[str, str]) -> int:
        path = example.path.format_map({**example.path_values, **ids})
        with client.stream(
            example.method, path, headers={**headers, "Idempotency-Key": fresh_key()}
        ) as response:
            if not response.headers.get("Content-Type", "").startswith("text/event-stream"):
                response.read()
        if response.status_code in {401, 403}:
            assert response.headers["Content-Type"] == "application/problem+json"
            assert "WWW-Authenticate" in response.headers
        return response.status_code

    with httpx.Client(
        base_url=f"http://127.0.0.1:{port}", timeout=WAIT_TIMEOUT_SECONDS, trust_env=False
    ) as client:
        examples = example_requests(client.get("/openapi.json").json())
        yield {
            f"{example.method.upper()} {example.path}": partial(send, example)
            for example in examples
        }


@contextmanager
def discover_methods(port: int, ids: Mapping[str, str]) -> Iterator[dict[str, Send]]:
    """Yield a function for each gRPC method. Its request has only `ids` and an idempotency key."""

    def send(method: MethodDescriptor, headers: Mapping[str, str]) -> int:
        values = {**ids, "idempotency_key": fresh_key()}
        fields = {
            name: value
            for name, value in values.items()
            if name in method.input_type.fields_by_name
        }
        request = GetMessageClass(method.input_type)(**fields).SerializeToString()
        # On the wire, a unary call is a stream of one message.
        call: Any = channel.stream_stream(f"/{method.containing_service.full_name}/{method.name}")
        responses = call(
            iter([request]),
            metadata=tuple((name.lower(), value) for name, value in headers.items()),
        )
        try:
            next(responses, None)
        except grpc.RpcError as error:
            return HTTP_EQUIVALENTS.get(error.code().name, 500)
        responses.cancel()
        return 200

    with grpc.insecure_channel(f"127.0.0.1:{port}", [GRPC_NO_PROXY]) as channel:
        database = ProtoReflectionDescriptorDatabase(channel)
        pool = DescriptorPool(database)
        yield {
            f"{name}/{method.name}": partial(send, method)
            for name in database.get_services()
            for method in pool.FindServiceByName(name).methods
        }
