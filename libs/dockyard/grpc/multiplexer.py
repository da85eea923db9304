"""Multiplexing of action commands over long-lived gRPC streams, with results that may arrive in any order.

A unary call costs both sides several times as much as a message on an open stream. Each stream reaches only one
replica, so a small pool of streams is used round robin and renewed regularly. See ADR 19.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextvars import Context
from typing import Any

import grpc

from dockyard.errors import DockyardError, InDoubtError, RejectedError
from dockyard.grpc.errors import from_rpc_error
from dockyard.telemetry.instrumentations import suppress_instrumentation
from dockyard.v1.participant_pb2 import ExecuteRequest

STREAM_POOL_SIZE = 2
# An older stream accepts no new commands, so that load moves to new replicas and away from stopping ones.
STREAM_LIFETIME_SECONDS = 10.0
# A retired stream stays open until its slow commands have finished. At this number no further stream is retired, so
# that two multiplexers on one connection stay below the server's limit of streams.
MAX_RETIRED_STREAMS = 4
# The size at which a batch of commands or results is split. It is well below the size limits of both peers.
MESSAGE_TARGET_BYTES = 1024 * 1024
# The suggested retry delay for a command that the server is still processing.
IN_PROGRESS_RETRY_AFTER_SECONDS = 0.25

# Opens a bidirectional streaming call.
StreamFactory = Callable[[], Any]


class StreamLostError(InDoubtError):
    """An error raised when a gRPC stream closes before a command's response arrives.

    The command may have run. It can be retried on another stream.
    """

    default_code = "stream-lost"


class GrpcCommandMultiplexer:
    """A client that sends batches of commands over a pool of gRPC streams and matches results by sequence number.

    Args:
        open_stream: Opens a bidirectional stream of `ExecuteRequest` and `ExecuteResponse` messages.
    """

    def __init__(self, open_stream: StreamFactory) -> None:
        self._open_stream = open_stream
        self._streams: deque[_MultiplexedStream] = deque()
        self._retired: list[_MultiplexedStream] = []

    async def execute(
        self, commands: Sequence[Any], timeout_seconds: float, late_timeout_seconds: float = 0.0
    ) -> tuple[Sequence[Any], int]:
        """Send a batch of commands on one of the pooled gRPC streams and wait for their results.

        Args:
            commands: The command messages. A large batch is sent in several requests.
            timeout_seconds: How long to wait until each command has a result or is reported as pending.
            late_timeout_seconds: How long to wait for the result of a pending command, if that is longer.

        Returns:
            The results in the order of the commands, and the server's response time in Unix milliseconds. A command
                that the server reports as pending has a future in place of its result. That future can fail with the
                same errors.

        Raises:
            UnavailableError: If the server has refused the stream.
            StreamLostError: If the stream closed before the results arrived.
            InDoubtError: If the results did not arrive within the timeout.
        """
        stream = self._next_stream()
        batch = _PendingBatchResults(len(commands))
        first = stream.send(commands, batch)

        loop = asyncio.get_running_loop()
        sent_at = loop.time()
        try:
            async with asyncio.timeout_at(sent_at + timeout_seconds):
                await batch.done
        except TimeoutError:
            raise InDoubtError(
                "the service did not respond in time", code="grpc-deadline-exceeded"
            ) from None
        except asyncio.CancelledError:
            for future in batch.late_results.values():
                future.cancel()
            raise
        finally:
            stream.abandon(range(first, first + len(commands)), batch)

        for future in batch.late_results.values():
            loop.call_at(sent_at + max(timeout_seconds, late_timeout_seconds), _time_out, future)
        return batch.results, batch.responded_at_unix_ms

    def _next_stream(self) -> _MultiplexedStream:
        now = asyncio.get_running_loop().time()
        while self._streams and self._should_retire(self._streams[0], now):
            self._retired.append(self._streams.popleft())
            self._retired[-1].close()

        if len(self._streams) < STREAM_POOL_SIZE:
            with suppress_instrumentation():  # The stream outlives the trace of its first command.
                call = self._open_stream()
            stream = _MultiplexedStream(call, now + STREAM_LIFETIME_SECONDS, self._remove)
            self._streams.appendleft(stream)
        self._streams.rotate(-1)
        return self._streams[-1]

    def _should_retire(self, stream: _MultiplexedStream, now: float) -> bool:
        return now >= stream.expires_at and len(self._retired) < MAX_RETIRED_STREAMS

    def _remove(self, stream: _MultiplexedStream) -> None:
        """Release a stream that has ended. While one of its calls exists, even a closed channel keeps reconnecting."""
        if stream in self._retired:
            self._retired.remove(stream)
        else:
            self._streams.remove(stream)


def split_by_size(messages: Sequence[Any]) -> Iterator[slice]:
    """Split protobuf messages into one or more slices, each with a single message or at most `MESSAGE_TARGET_BYTES`."""
    start = total_bytes = 0
    for index, message in enumerate(messages):
        size = message.ByteSize()
        if index > start and total_bytes + size > MESSAGE_TARGET_BYTES:
            yield slice(start, index)
            start = index
            total_bytes = 0
        total_bytes += size
    yield slice(start, len(messages))


class _PendingBatchResults:
    """The results received so far for a batch of commands, with futures for those that the server reports as slow."""

    def __init__(self, count: int) -> None:
        self.results: list[Any] = [None] * count
        self.late_results: dict[int, asyncio.Future[Any]] = {}
        self.remaining = count
        # The time of the response, by the server's clock.
        self.responded_at_unix_ms = 0
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()


class _MultiplexedStream:
    """A gRPC stream shared by many callers.

    It has its own reader and writer tasks, so that a cancelled caller does not close it for the others.
    """

    def __init__(
        self, call: Any, expires_at: float, on_end: Callable[[_MultiplexedStream], None]
    ) -> None:
        self._call = call
        self.expires_at = expires_at
        self._on_end = on_end
        self._next_sequence = 1
        self._pending: dict[int, tuple[_PendingBatchResults, int]] = {}
        self._unsent: deque[Any] = deque()
        self._wakeup = asyncio.Event()
        self._is_closing = False
        # True once a caller has stopped waiting for a result.
        self._has_abandoned_requests = False

        loop = asyncio.get_running_loop()
        # Empty context variables, so that the tasks do not inherit the first caller's trace and deadline.
        self._reader = loop.create_task(self._read(), context=Context())
        self._writer = loop.create_task(self._write(), context=Context())

    def close(self) -> None:
        """Stop accepting commands on the gRPC stream, and close it once the pending results have arrived."""
        self._is_closing = True
        self._wakeup.set()
        self._cancel_if_abandoned()

    def send(self, commands: Sequence[Any], batch: _PendingBatchResults) -> int:
        """Queue a batch of commands for writing to the gRPC stream, and return the first one's sequence number."""
        first = self._next_sequence
        self._next_sequence += len(commands)
        self._pending.update((first + index, (batch, index)) for index in range(len(commands)))

        for part in split_by_size(commands):
            request = ExecuteRequest(commands=commands[part], first_sequence=first + part.start)
            self._unsent.append(request)
        self._wakeup.set()
        return first

    def abandon(self, sequences: range, batch: _PendingBatchResults) -> None:
        """Stop waiting for a command batch's missing results, except those that the server said it will send later."""
        if batch.remaining:
            for index, sequence in enumerate(sequences):
                if index not in batch.late_results:
                    self._pending.pop(sequence, None)
            self._has_abandoned_requests = True
            self._cancel_if_abandoned()

    def _cancel_if_abandoned(self) -> None:
        """Cancel a closing gRPC stream if no caller awaits its unanswered commands, to free a server stream slot."""
        if self._is_closing and self._has_abandoned_requests and not self._pending:
            self._call.cancel()

    async def _write(self) -> None:
        try:
            while self._unsent or not self._is_closing:
                await self._wakeup.wait()
                self._wakeup.clear()
                while self._unsent:
                    request = self._unsent.popleft()
                    # Skip a request whose caller has stopped waiting.
                    if request.first_sequence in self._pending:
                        await self._call.write(request)
            await self._call.done_writing()
        except (
            grpc.aio.AioRpcError,
            grpc.aio.UsageError,
            asyncio.InvalidStateError,
            asyncio.CancelledError,
        ):
            pass  # The reader task reports why the stream closed.

    async def _read(self) -> None:
        failure: DockyardError = StreamLostError(
            "the service closed the stream before it responded"
        )
        has_responded = False

        try:
            while (response := await self._call.read()) is not grpc.aio.EOF:
                has_responded = True
                self._handle_response(response)
        except grpc.aio.AioRpcError as error:
            failure = _translate_error(error, has_responded=has_responded)
        except grpc.aio.UsageError, asyncio.CancelledError:
            pass  # This process closed the channel.
        finally:
            self._on_end(self)
            self.close()
            self._writer.cancel()  # gRPC may never finish a write on a call that has ended.
            for batch, index in self._pending.values():
                future = batch.late_results.get(index, batch.done)
                if not future.done():
                    future.set_exception(failure)
            self._pending.clear()

    def _handle_response(self, response: Any) -> None:
        for sequence in response.pending_sequences:
            batch, index = self._pending.get(sequence, (None, 0))
            if batch is not None:
                future = asyncio.get_running_loop().create_future()
                batch.results[index] = future
                batch.late_results[index] = future
                self._record_result(batch, response)

        for sequence, result in zip(response.sequences, response.results, strict=False):
            batch, index = self._pending.pop(sequence, (None, 0))
            if batch is None:
                continue  # The caller has stopped waiting.

            late_result = batch.late_results.get(index)
            if late_result is None:
                batch.results[index] = result
                self._record_result(batch, response)
            elif not late_result.done():
                late_result.set_result(result)

    def _record_result(self, batch: _PendingBatchResults, response: Any) -> None:
        batch.remaining -= 1
        if not batch.remaining and not batch.done.done():
            batch.responded_at_unix_ms = response.responded_at_unix_ms
            batch.done.set_result(None)


def _time_out(future: asyncio.Future[Any]) -> None:
    """Fail the future of a slow command with a "request-in-progress" error, unless its result has arrived."""
    if not future.done():
        error = InDoubtError(
            "the service is still processing the command",
            code="request-in-progress",
            retry_after_seconds=IN_PROGRESS_RETRY_AFTER_SECONDS,
        )
        future.set_exception(error)


def _translate_error(error: grpc.aio.AioRpcError, *, has_responded: bool) -> DockyardError:
    """Convert the status that ended a stream to the error of its unanswered commands.

    A status never rejects a command. It proves that the commands did not run only if it refuses the whole stream.
    """
    translated = from_rpc_error(error)
    if has_responded or isinstance(translated, InDoubtError | RejectedError):
        return StreamLostError("the connection was lost before the response arrived")
    return translated
