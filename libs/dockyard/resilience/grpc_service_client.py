"""A gRPC client for calls to another service, with timeouts and, for reads, retries and a circuit breaker."""

from collections.abc import Awaitable, Callable
from typing import Any, Self, TypeVar

from dockyard.grpc.client import call_unary, create_channel
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.certificates import CertificateStore
from dockyard.runtime.clock import SystemClock

R = TypeVar("R")

_monotonic = SystemClock().monotonic


class GrpcServiceClient:
    """A gRPC client for one service, with its channel, retry policy and circuit breaker. Closes the channel on exit.

    Args:
        name: The service's name in errors and metrics.
        grpc_channel: The channel to the service.
        policy: Defaults to a `CallPolicy` with the default settings.
    """

    def __init__(self, name: str, grpc_channel: Any, policy: CallPolicy | None = None) -> None:
        self.name = name
        self.policy = policy or CallPolicy(name)
        self._channel = grpc_channel

    @classmethod
    def open(
        cls, name: str, address: str, certificates: CertificateStore | None, policy: CallPolicy | None = None
    ) -> Self:
        """Create a gRPC service client whose channel connects on first use and reconnects after a failure."""
        return cls(name, create_channel(address, certificates), policy)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._channel.close()

    def stub(self, stub_class: Callable[[Any], Any]) -> Any:
        """Create a gRPC stub on the service client's channel. Pass the stub's methods to `read` or `send`."""
        return stub_class(self._channel)

    async def read(self, method: Callable[..., Awaitable[R]], request: Any, timeout_seconds: float) -> R:
        """Make a read-only unary gRPC call with retries and hedging, all within `timeout_seconds`."""
        deadline = Deadline.after(timeout_seconds, _monotonic())
        return await self.policy.read(
            lambda: call_unary(method, request, deadline.remaining_seconds(_monotonic())), timeout_seconds
        )

    async def send(self, method: Callable[..., Awaitable[R]], request: Any, timeout_seconds: float) -> R:
        """Make one unary gRPC call without retries, circuit breaker or bulkhead, for example to release a hold."""
        return await call_unary(method, request, timeout_seconds)
