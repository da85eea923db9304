"""Questions over a gRPC stream that stays open: they are sent as they come, and answered in any order.

A call of its own costs each end several times as much as a message on a stream that is there. A peer may have several
processes, and a stream leads to one of them: so there are a few, which take turns and are renewed.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextvars import Context
from typing import Any

import grpc

from libs.edge.grpc_errors import from_rpc_error
from libs.kernel.errors import DockyardError, InDoubtError

STREAM_POOL_SIZE = 2
# A stream takes no more questions then: processes that are new have their share, and those that leave have none.
STREAM_LIFETIME_SECONDS = 10.0
# When to ask again for what the peer is still at.
IN_PROGRESS_RETRY_AFTER_SECONDS = 0.25

# Opens a stream.
StreamFactory = Callable[[], Any]


class StreamLostError(InDoubtError):
    """The stream ended before the answer: the same may be asked again over another one."""

    default_code = "stream-lost"


class _PendingBatch:
    """Questions that were asked together, and the answers that have come so far; `slow` are those that come later."""

    def __init__(self, count: int) -> None:
        self.results: list[Any] = [None] * count
        self.late_results: dict[int, asyncio.Future[Any]] = {}
        self.remaining = count
        # When the peer said it answered, by its own clock.
        self.responded_at_unix_ms = 0
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()


class StreamMultiplexer:
    """`ask` sends questions together. `opens` begins a stream of `request` messages with `commands` and `first_sequence`,
    whose answers have `results` and their `numbers`, and `pending_sequences` of those that come later.
    """

    def __init__(self, open_stream: StreamFactory, request_type: type) -> None:
        self._open_stream = open_stream
        self._request_type = request_type
        self._streams: deque[_MultiplexedStream] = deque()

    async def execute(self, commands: Sequence[Any], timeout_seconds: float) -> tuple[Sequence[Any], int]:
        """Their answers in the same order, and when the peer gave them by its own clock, in ms.

        For one that the peer calls slow there is a future, which fails as this does: StreamLost, Unavailable when they
        were certainly not sent, and InDoubt when the answers take longer than so many `seconds`.
        """
        stream, batch = self._next_stream(), _PendingBatch(len(commands))
        first = stream.send(commands, batch)
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_seconds
        try:
            async with asyncio.timeout_at(deadline):
                await batch.done
        except TimeoutError:
            raise InDoubtError("the peer has not answered in time", code="grpc-deadline-exceeded") from None
        except asyncio.CancelledError:
            for future in batch.late_results.values():
                future.cancel()
            raise
        finally:
            stream.abandon(range(first, first + len(commands)), batch)
        for future in batch.late_results.values():
            loop.call_at(deadline, _time_out, future)
        return batch.results, batch.responded_at_unix_ms

    def _next_stream(self) -> "_MultiplexedStream":
        now = asyncio.get_running_loop().time()
        while self._streams and not self._streams[0].is_accepting(now):
            self._streams.popleft().close()
        if len(self._streams) < STREAM_POOL_SIZE:
            self._streams.appendleft(
                _MultiplexedStream(self._open_stream(), self._request_type, now + STREAM_LIFETIME_SECONDS)
            )
        self._streams.rotate(-1)
        return self._streams[-1]


class _MultiplexedStream:
    """One stream. It is read and written by tasks of its own: who gives up waiting must not end it for others."""

    def __init__(self, call: Any, request_type: type, expires_at: float) -> None:
        self._call = call
        self._request_type = request_type
        self._expires_at = expires_at
        self._next_sequence = 1
        self._pending: dict[int, tuple[_PendingBatch, int]] = {}
        self._unsent: deque[Any] = deque()
        self._wakeup = asyncio.Event()
        self._is_closing = False
        # Somebody waits no more for what he asked.
        self._has_abandoned_requests = False
        loop = asyncio.get_running_loop()
        # Whoever asked first does not own them: no trace, no deadline.
        self._tasks = [loop.create_task(work(), context=Context()) for work in (self._read, self._write)]

    def is_accepting(self, now: float) -> bool:
        return now < self._expires_at and not self._is_closing

    def close(self) -> None:
        """Nothing more is asked; what was is answered first."""
        self._is_closing = True
        self._wakeup.set()
        self._cancel_if_abandoned()

    def _cancel_if_abandoned(self) -> None:
        """Where nobody waits for what the peer still has to say: it has room for so many streams only."""
        if self._is_closing and self._has_abandoned_requests and not self._pending:
            self._call.cancel()

    def send(self, commands: Sequence[Any], batch: _PendingBatch) -> int:
        """The number of the first of them."""
        first = self._next_sequence
        self._next_sequence += len(commands)
        self._pending.update((first + index, (batch, index)) for index in range(len(commands)))
        self._unsent.append(self._request_type(commands=commands, first_sequence=first))
        self._wakeup.set()
        return first

    def abandon(self, sequences: range, batch: _PendingBatch) -> None:
        """Nobody waits for these any more, but for the slow ones."""
        if batch.remaining:
            for index, sequence in enumerate(sequences):
                if index not in batch.late_results:
                    self._pending.pop(sequence, None)
            self._has_abandoned_requests = True
            self._cancel_if_abandoned()

    async def _write(self) -> None:
        try:
            while self._unsent or not self._is_closing:
                await self._wakeup.wait()
                self._wakeup.clear()
                while self._unsent:
                    await self._call.write(self._unsent.popleft())
            await self._call.done_writing()
        except (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError, asyncio.CancelledError):
            pass  # why it ended is for who reads

    async def _read(self) -> None:
        failure: DockyardError = StreamLostError("the peer has left before the answer")
        try:
            while (response := await self._call.read()) is not grpc.aio.EOF:
                self._handle_response(response)
        except grpc.aio.AioRpcError as error:
            failure = _translate_error(error)
        except (grpc.aio.UsageError, asyncio.CancelledError):
            pass  # our own channel is closed
        finally:
            self.close()
            for batch, index in self._pending.values():
                future = batch.late_results.get(index, batch.done)
                if not future.done():
                    future.set_exception(failure)
            self._pending.clear()

    def _handle_response(self, response: Any) -> None:
        for sequence in response.pending_sequences:
            batch, index = self._pending.get(sequence, (None, 0))
            if batch is not None:
                batch.results[index] = batch.late_results[index] = asyncio.get_running_loop().create_future()
                self._record_result(batch, response)
        for sequence, result in zip(response.sequences, response.results, strict=False):
            batch, index = self._pending.pop(sequence, (None, 0))
            if batch is None:
                continue  # nobody waits for it any more
            if (late_result := batch.late_results.get(index)) is None:
                batch.results[index] = result
                self._record_result(batch, response)
            elif not late_result.done():
                late_result.set_result(result)

    def _record_result(self, batch: _PendingBatch, response: Any) -> None:
        batch.remaining -= 1
        if not batch.remaining and not batch.done.done():
            batch.responded_at_unix_ms = response.responded_at_unix_ms
            batch.done.set_result(None)


def _time_out(future: "asyncio.Future[Any]") -> None:
    """The peer is there, and said that it takes longer."""
    if not future.done():
        error = InDoubtError(
            "the peer is still at it", code="request-in-progress", retry_after_seconds=IN_PROGRESS_RETRY_AFTER_SECONDS
        )
        future.set_exception(error)


def _translate_error(error: grpc.aio.AioRpcError) -> DockyardError:
    translated = from_rpc_error(error)
    return (
        StreamLostError("the connection ended before the answer")
        if isinstance(translated, InDoubtError)
        else translated
    )
