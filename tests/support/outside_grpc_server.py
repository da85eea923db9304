"""A scripted gRPC server with gRPC's default options, which stands for a server outside the system."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

import grpc

from dockyard.errors import DockyardError
from dockyard.grpc.client import MISSING_METHOD
from dockyard.grpc.errors import STATUS_DETAILS_KEY, to_rich_status
from dockyard.resilience import BreakerConfig, CircuitBreaker, GrpcServiceClient
from dockyard.resilience.call_policy import CallPolicy
from dockyard_cli.local.ports import free_port
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# How the server handles one call. It receives the call's `ServicerContext`.
Behaviour = Callable[[Any], Awaitable[None]]

# Without these, a client would wait for a second or more before it finds that the server is back.
FAST_RECONNECT = (
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),
)


class BankStub:
    """The server's stub, as gRPC would generate it. Its messages are bytes."""

    def __init__(self, channel: Any) -> None:
        self.Charge = channel.unary_unary("/bank.Bank/Charge")
        self.Capture = channel.unary_unary("/bank.Bank/Capture")
        self.Refund = channel.unary_unary("/bank.Bank/Refund")


@dataclass(frozen=True)
class ReceivedCall:
    """A call that has reached the server. `method` is the last part of its path."""

    method: str
    request: bytes
    metadata: dict[str, Any]


class Bank(grpc.GenericRpcHandler):
    """A server that has every method except the client's connection probe, and responds with the request.

    Attributes:
        calls: The calls so far.
        next_calls: For each method, how it handles its next calls.
        always: For each method, how it handles all calls after those.
    """

    def __init__(self) -> None:
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.calls: list[ReceivedCall] = []
        self.next_calls: defaultdict[str, list[Behaviour]] = defaultdict(list)
        self.always: dict[str, Behaviour] = {}

    @property
    def url(self) -> str:
        return f"grpc://{self.address}"

    @property
    def methods(self) -> list[str]:
        """The method of each call so far."""
        return [call.method for call in self.calls]

    @asynccontextmanager
    async def serving(
        self, credentials: grpc.ServerCredentials | None = None
    ) -> AsyncIterator[None]:
        """Accept calls during the block. Before and after it, the address refuses connections."""
        server = grpc.aio.server(handlers=[self])
        if credentials is None:
            server.add_insecure_port(self.address)
        else:
            server.add_secure_port(self.address, credentials)

        await server.start()
        try:
            yield
        finally:
            await server.stop(0)

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        if handler_call_details.method == MISSING_METHOD:
            return None

        method = handler_call_details.method.rpartition("/")[2]
        return grpc.unary_unary_rpc_method_handler(partial(self._handle, method))

    async def _handle(self, method: str, request: bytes, context: Any) -> bytes:
        self.calls.append(ReceivedCall(method, request, dict(context.invocation_metadata())))

        if self.next_calls[method]:
            await self.next_calls[method].pop(0)(context)
        elif method in self.always:
            await self.always[method](context)
        return request


def fail_with(status: grpc.StatusCode, text: str = "", *trailers: tuple[str, Any]) -> Behaviour:
    """Return the behaviour of ending a call with a status."""

    async def fail(context: Any) -> None:
        await context.abort(status, text, trailers)

    return fail


def fail_like_dockyard(error: DockyardError) -> Behaviour:
    """Return the behaviour of ending a call with the status and details that a Dockyard service sends for an error."""
    rich = to_rich_status(error)
    status = next(status for status in grpc.StatusCode if status.value[0] == rich.code)
    return fail_with(status, rich.message, (STATUS_DETAILS_KEY, rich.SerializeToString()))


async def never_respond(context: Any) -> None:
    await asyncio.Event().wait()


async def send(client: GrpcServiceClient, method: str = "Charge", **options: Any) -> Any:
    """Call one of the bank's methods with `send`."""
    return await _call(client.send, getattr(client.stub(BankStub), method), **options)


async def read(client: GrpcServiceClient, method: str = "Charge", **options: Any) -> Any:
    """Call one of the bank's methods with `read`."""
    return await _call(client.read, getattr(client.stub(BankStub), method), **options)


async def _call(
    call: Callable[..., Awaitable[Any]],
    method: Any,
    request: bytes = b"order 7",
    timeout_seconds: float = WAIT_TIMEOUT_SECONDS,
    **options: Any,
) -> Any:
    return await call(method, request, timeout_seconds, **options)


def use_new_breaker(
    client: GrpcServiceClient, *, failures: int = 2, max_calls: int = 10
) -> CircuitBreaker:
    """Give a client a new policy, whose breaker opens after `failures` and stays open for the rest of the test."""
    breaker = CircuitBreaker(client.name, BreakerConfig(min_calls=failures, open_seconds=3600))
    client.policy = CallPolicy(client.name, breaker=breaker, max_calls=max_calls)
    return breaker


def open_breaker(client: GrpcServiceClient) -> None:
    """Give a client a new policy, whose breaker is open for the rest of the test."""
    breaker = use_new_breaker(client, failures=1)
    with suppress(ConnectionError), breaker.admit():
        raise ConnectionError
    assert breaker.state == "open"
