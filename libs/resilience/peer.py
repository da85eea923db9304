"""A service of ours as the others call it: the only way out over gRPC."""

from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import Any, Self, TypeVar

from libs.edge.certificates import Certificates
from libs.edge.grpc_client import call, channel
from libs.edge.grpc_exchange import Exchange
from libs.resilience.call_policy import CallPolicy
from libs.runtime.clock import Clock, SystemClock

R = TypeVar("R")


class Peer:
    """A channel, and the one policy for all that is asked over it."""

    def __init__(self, name: str, opened: Any, clock: Clock | None = None) -> None:
        self.name = name
        self._channel = opened
        self._clock = clock or SystemClock()
        self.policy = CallPolicy(name, self._clock)

    @classmethod
    def open(cls, name: str, address: str, certificates: Certificates | None) -> Self:
        """Connects when it is first needed, and again whenever the peer is back."""
        return cls(name, channel(address, certificates))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, where: TracebackType | None
    ) -> None:
        await self._channel.close()

    def stub(self, kind: Callable[[Any], Any]) -> Any:
        """The methods of one of the peer's services, for `read` and `send`."""
        return kind(self._channel)

    def exchange(self, method: Callable[[], Any], request: type) -> Exchange:
        """For what is sent often: one try for each question, as with `send`."""
        return Exchange(method, request)

    async def read(self, method: Callable[..., Awaitable[R]], request: Any, seconds: float) -> R:
        """The answer to what changes nothing; asked again when it is lost or late. Raises what the peer raises."""
        ends_at = self._clock.monotonic() + seconds
        return await self.policy.read(
            lambda: call(method, request, max(ends_at - self._clock.monotonic(), 0.0)), seconds
        )

    async def send(self, method: Callable[..., Awaitable[R]], request: Any, seconds: float) -> R:
        """One try, whatever the policy says: for what ends an effect, and for who asks the policy himself."""
        return await call(method, request, seconds)
