"""Streams stay open for as long as their callers like: how many of them one connection may have."""

import asyncio
import inspect
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, Self

import grpc

from libs.kernel.errors import DockyardError, InvalidRequestError

# To watch whether we serve and to ask for our contracts takes one each; an open one keeps its memory until it ends.
STREAMS_MAX = 16

HANDLER_FACTORIES = {
    (False, True): grpc.unary_stream_rpc_method_handler,
    (True, False): grpc.stream_unary_rpc_method_handler,
    (True, True): grpc.stream_stream_rpc_method_handler,
}


Context = grpc.aio.ServicerContext[Any, Any]


class RequestIterator:
    """What a caller sends over a stream, until he or the server ends it. Raises Invalid for what cannot be read."""

    def __init__(self, requests: AsyncIterator[Any]) -> None:
        self._requests = requests
        self._reader: asyncio.Task[Any] | None = None
        self._is_closed = False

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        if self._is_closed:
            raise StopAsyncIteration
        self._reader = reader = asyncio.current_task()
        try:
            request = await anext(self._requests)
        except asyncio.CancelledError:
            if not self._should_stop():
                raise
            assert reader is not None, "somebody reads"
            reader.uncancel()
            raise StopAsyncIteration from None
        finally:
            self._reader = None
        if isinstance(request, InvalidRequestError):
            raise request
        return request

    def _should_stop(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        """Nothing more is read."""
        self._is_closed = True
        if self._reader is not None:
            self._reader.cancel()


class StreamLimiter:
    """Those of one server; whoever has enough of them is refused the next one.

    `abort` ends a call with an error; it is told the method.
    """

    def __init__(self, abort: Callable[[str, Context, Exception], Awaitable[Any]]) -> None:
        self._abort = abort
        self._open_counts: Counter[str] = Counter()
        self._request_iterators: set[RequestIterator] = set()
        # Those that were asked once, and tell what is new until their caller has enough.
        self._server_stream_tasks: set[asyncio.Task[Any]] = set()
        self._is_closed = False

    def close(self) -> None:
        """Reads nothing more of any, nor of one that begins now: each ends as soon as it has answered."""
        self._is_closed = True
        for iterator in self._request_iterators:
            iterator.close()
        for task in self._server_stream_tasks:
            task.cancel()

    def wrap_handler(
        self, method: str, handler: "grpc.RpcMethodHandler[Any, Any]", deserializer: Callable[[bytes], Any]
    ) -> "grpc.RpcMethodHandler[Any, Any]":
        """The same method, for those who have room for one more stream; `read` reads what they send."""
        method_handler: Any = handler.unary_stream or handler.stream_unary or handler.stream_stream

        async def handle_with_limit(request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> Any:
            connection = context.peer()
            if self._open_counts[connection] >= STREAMS_MAX:
                await context.abort(
                    grpc.StatusCode.RESOURCE_EXHAUSTED, f"a connection has at most {STREAMS_MAX} streams: end one first"
                )
            self._open_counts[connection] += 1
            try:
                with (
                    self._track_client_stream(request)
                    if handler.request_streaming
                    else self._track_server_stream(request) as incoming
                ):
                    return await handle(incoming, context)
            finally:
                self._open_counts[connection] -= 1
                if not self._open_counts[connection]:
                    del self._open_counts[connection]

        async def handle(request: Any, context: grpc.aio.ServicerContext[Any, Any]) -> Any:
            error: DockyardError | None = None
            try:
                responses = method_handler(request, context)
                if not inspect.isasyncgen(responses):
                    return await responses
                async for response in responses:
                    await context.write(response)
            except* DockyardError as errors:
                error = _first_error(errors)
            if error is not None:
                # Not above: what is raised there belongs to a group, and gRPC knows its own error only by itself.
                await self._abort(method, context, error)
            return None

        return HANDLER_FACTORIES[handler.request_streaming, handler.response_streaming](
            handle_with_limit,
            request_deserializer=deserializer,
            response_serializer=handler.response_serializer,
        )

    @contextmanager
    def _track_client_stream(self, requests: AsyncIterator[Any]) -> Iterator[RequestIterator]:
        iterator = RequestIterator(requests)
        self._request_iterators.add(iterator)
        if self._is_closed:
            iterator.close()
        try:
            yield iterator
        finally:
            self._request_iterators.discard(iterator)

    @contextmanager
    def _track_server_stream(self, request: Any) -> Iterator[Any]:
        task = asyncio.current_task()
        assert task is not None, "a call is a task"
        self._server_stream_tasks.add(task)
        try:
            yield request
        except asyncio.CancelledError:
            if not self._is_closed:
                raise
            task.uncancel()
        finally:
            self._server_stream_tasks.discard(task)


def _first_error(errors: BaseExceptionGroup[DockyardError]) -> DockyardError:
    error: BaseException = errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, DockyardError), "the group has no others"
    return error
