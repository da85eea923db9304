"""A gRPC channel whose certificate can change: by itself one has the same from its first connection to its last."""

import asyncio
from collections.abc import Callable
from typing import Any, Self

import grpc

from libs.edge.certificates import CertificateStore

# Longer than any call takes. Then the channel of the certificates before ends.
OLD_CHANNEL_GRACE_SECONDS = 90.0

ChannelFactory = Callable[[grpc.ChannelCredentials], grpc.aio.Channel]
MultiCallable = Callable[..., Any]


class ReloadingTlsChannel:
    """Each call goes over a channel with the certificates of its moment."""

    def __init__(self, open_channel: ChannelFactory, certificates: CertificateStore) -> None:
        self._open_channel, self._certificates = open_channel, certificates
        self._credentials = certificates.current()
        # The newest is the last.
        self._channels = [open_channel(certificates.for_grpc_client())]

    def _current_channel(self) -> grpc.aio.Channel:
        credentials = self._certificates.current()
        if credentials is not self._credentials:
            self._credentials = credentials
            self._channels.append(self._open_channel(self._certificates.for_grpc_client()))
            # A channel that nobody refers to closes.
            asyncio.get_running_loop().call_later(OLD_CHANNEL_GRACE_SECONDS, self._channels.pop, 0)
        return self._channels[-1]

    def unary_unary(self, *args: Any, **kwargs: Any) -> MultiCallable:
        return self._multi_callable("unary_unary", args, kwargs)

    def unary_stream(self, *args: Any, **kwargs: Any) -> MultiCallable:
        return self._multi_callable("unary_stream", args, kwargs)

    def stream_unary(self, *args: Any, **kwargs: Any) -> MultiCallable:
        return self._multi_callable("stream_unary", args, kwargs)

    def stream_stream(self, *args: Any, **kwargs: Any) -> MultiCallable:
        return self._multi_callable("stream_stream", args, kwargs)

    def _multi_callable(self, kind: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> MultiCallable:
        def call(*request: Any, **options: Any) -> Any:
            return getattr(self._current_channel(), kind)(*args, **kwargs)(*request, **options)

        return call

    async def close(self) -> None:
        for channel in self._channels:
            await channel.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
