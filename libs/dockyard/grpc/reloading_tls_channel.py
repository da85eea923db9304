"""A gRPC channel that picks up renewed mTLS certificates. A standard channel keeps its first ones forever."""

import asyncio
from collections.abc import Callable
from typing import Any, Self

import grpc

from dockyard.network.certificates import CertificateStore
from dockyard.network.sockets import channel_credentials

# The time for which a replaced channel stays open. It exceeds the duration of any call.
OLD_CHANNEL_GRACE_SECONDS = 90.0

ChannelFactory = Callable[[grpc.ChannelCredentials], grpc.aio.Channel]
MultiCallable = Callable[..., Any]


class ReloadingTlsChannel:
    """A gRPC channel wrapper that opens a new underlying channel whenever the TLS certificates change.

    Calls in flight finish on the old channel.
    """

    def __init__(self, open_channel: ChannelFactory, certificates: CertificateStore) -> None:
        self._open_channel = open_channel
        self._certificates = certificates
        self._credentials = certificates.current()
        # Oldest first.
        self._channels = [open_channel(channel_credentials(certificates))]

    def get_state(self, *, try_to_connect: bool = False) -> grpc.ChannelConnectivity:
        """Return the connectivity of the channel with the current certificates."""
        return self._current_channel().get_state(try_to_connect)

    async def wait_for_state_change(self, last_observed_state: grpc.ChannelConnectivity) -> None:
        """Wait until the channel with the current certificates has another connectivity."""
        await self._current_channel().wait_for_state_change(last_observed_state)

    def unary_unary(self, *args: Any, **kwargs: Any) -> MultiCallable:
        """Return a callable that makes a unary gRPC call with the current certificates."""
        return self._multi_callable("unary_unary", args, kwargs)

    def unary_stream(self, *args: Any, **kwargs: Any) -> MultiCallable:
        """Return a callable that makes a server-streaming gRPC call with the current certificates."""
        return self._multi_callable("unary_stream", args, kwargs)

    def stream_unary(self, *args: Any, **kwargs: Any) -> MultiCallable:
        """Return a callable that makes a client-streaming gRPC call with the current certificates."""
        return self._multi_callable("stream_unary", args, kwargs)

    def stream_stream(self, *args: Any, **kwargs: Any) -> MultiCallable:
        """Return a callable that makes a bidirectional streaming gRPC call with the current certificates."""
        return self._multi_callable("stream_stream", args, kwargs)

    async def close(self) -> None:
        """Close the current gRPC channel and any replaced channels that are still open."""
        for channel in self._channels:
            await channel.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _current_channel(self) -> grpc.aio.Channel:
        credentials = self._certificates.current()
        if credentials is not self._credentials:
            self._credentials = credentials
            self._channels.append(self._open_channel(channel_credentials(self._certificates)))
            # A channel closes when its last reference is dropped.
            asyncio.get_running_loop().call_later(OLD_CHANNEL_GRACE_SECONDS, self._channels.pop, 0)
        return self._channels[-1]

    def _multi_callable(
        self, kind: str, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> MultiCallable:
        def call(*request: Any, **options: Any) -> Any:
            create_method = getattr(self._current_channel(), kind)
            method = create_method(*args, **kwargs)
            return method(*request, **options)

        return call
