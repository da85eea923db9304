"""The gRPC client for another service of this platform."""

from collections.abc import Awaitable, Callable
from typing import Any, Self, TypeVar

from libs.edge.certificates import Certificates
from libs.edge.grpc_client import call, channel
from libs.resilience.call_policy import CallPolicy
from libs.resilience.deadline import Deadline
from libs.runtime.clock import SystemClock

R = TypeVar("R")

_monotonic = SystemClock().monotonic


class Peer:
    """A gRPC channel and the policy for all calls over it. Closes the channel when used as a context manager.

    Args:
        name: The service's name in errors and metrics.
        opened: The channel.
        policy: Defaults to a `CallPolicy` with the default settings.
    """

    def __init__(self, name: str, opened: Any, policy: CallPolicy | None = None) -> None:
        self.name = name
        self.policy = policy or CallPolicy(name)
        self._channel = opened

    @classmethod
    def open(cls, name: str, address: str, certificates: Certificates | None, policy: CallPolicy | None = None) -> Self:
        """Create a peer whose channel connects on first use and reconnects after a failure."""
        return cls(name, channel(address, certificates), policy)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._channel.close()

    def stub(self, kind: Callable[[Any], Any]) -> Any:
        """Create a stub of the given class, whose methods `read` and `send` take."""
        return kind(self._channel)

    async def read(self, method: Callable[..., Awaitable[R]], request: Any, seconds: float) -> R:
        """Make a unary call without side effects under the policy, with retries and hedging, within `seconds`."""
        deadline = Deadline.after(seconds, _monotonic())
        return await self.policy.read(lambda: call(method, request, deadline.remaining_seconds(_monotonic())), seconds)

    async def send(self, method: Callable[..., Awaitable[R]], request: Any, seconds: float) -> R:
        """Make one unary call that bypasses the policy, such as a call that releases a hold."""
        return await call(method, request, seconds)
