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

from libs.edge.grpc_errors import call_error
from libs.kernel.errors import DockyardError, InDoubt

STREAMS = 2
# A stream takes no more questions then: processes that are new have their share, and those that leave have none.
STREAM_SECONDS = 10.0
# When to ask again for what the peer is still at.
STILL_RUNNING_SECONDS = 0.25

# Opens a stream.
Opens = Callable[[], Any]


class StreamLost(InDoubt):
    """The stream ended before the answer: the same may be asked again over another one."""

    default_code = "stream-lost"


class _Asked:
    """Questions that were asked together, and the answers that have come so far; `slow` are those that come later."""

    def __init__(self, count: int) -> None:
        self.answers: list[Any] = [None] * count
        self.slow: dict[int, asyncio.Future[Any]] = {}
        self.left = count
        # When the peer said it answered, by its own clock.
        self.responded_at_unix_ms = 0
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()


class Exchange:
    """`ask` sends questions together. `opens` begins a stream of `request` messages with `commands` and `first_sequence`,
    whose answers have `results` and their `numbers`, and `pending_sequences` of those that come later.
    """

    def __init__(self, opens: Opens, request: type) -> None:
        self._opens = opens
        self._request = request
        self._streams: deque[_Stream] = deque()

    async def ask(self, commands: Sequence[Any], seconds: float) -> tuple[Sequence[Any], int]:
        """Their answers in the same order, and when the peer gave them by its own clock, in ms.

        For one that the peer calls slow there is a future, which fails as this does: StreamLost, Unavailable when they
        were certainly not sent, and InDoubt when the answers take longer than so many `seconds`.
        """
        stream, asked = self._next(), _Asked(len(commands))
        first = stream.send(commands, asked)
        loop = asyncio.get_running_loop()
        until = loop.time() + seconds
        try:
            async with asyncio.timeout_at(until):
                await asked.done
        except TimeoutError:
            raise InDoubt("the peer has not answered in time", code="grpc-deadline-exceeded") from None
        except asyncio.CancelledError:
            for answer in asked.slow.values():
                answer.cancel()
            raise
        finally:
            stream.forget(range(first, first + len(commands)), asked)
        for answer in asked.slow.values():
            loop.call_at(until, _give_up, answer)
        return asked.answers, asked.responded_at_unix_ms

    def _next(self) -> "_Stream":
        now = asyncio.get_running_loop().time()
        while self._streams and not self._streams[0].takes_questions(now):
            self._streams.popleft().end()
        if len(self._streams) < STREAMS:
            self._streams.appendleft(_Stream(self._opens(), self._request, now + STREAM_SECONDS))
        self._streams.rotate(-1)
        return self._streams[-1]


class _Stream:
    """One stream. It is read and written by tasks of its own: who gives up waiting must not end it for others."""

    def __init__(self, call: Any, request: type, ends_at: float) -> None:
        self._call = call
        self._request = request
        self._ends_at = ends_at
        self._numbers = 1
        self._asked: dict[int, tuple[_Asked, int]] = {}
        self._unsent: deque[Any] = deque()
        self._has_more = asyncio.Event()
        self._is_ending = False
        # Somebody waits no more for what he asked.
        self._was_given_up = False
        loop = asyncio.get_running_loop()
        # Whoever asked first does not own them: no trace, no deadline.
        self._tasks = [loop.create_task(work(), context=Context()) for work in (self._read, self._write)]

    def takes_questions(self, now: float) -> bool:
        return now < self._ends_at and not self._is_ending

    def end(self) -> None:
        """Nothing more is asked; what was is answered first."""
        self._is_ending = True
        self._has_more.set()
        self._leave_early()

    def _leave_early(self) -> None:
        """Where nobody waits for what the peer still has to say: it has room for so many streams only."""
        if self._is_ending and self._was_given_up and not self._asked:
            self._call.cancel()

    def send(self, commands: Sequence[Any], asked: _Asked) -> int:
        """The number of the first of them."""
        first = self._numbers
        self._numbers += len(commands)
        self._asked.update((first + at, (asked, at)) for at in range(len(commands)))
        self._unsent.append(self._request(commands=commands, first_sequence=first))
        self._has_more.set()
        return first

    def forget(self, numbers: range, asked: _Asked) -> None:
        """Nobody waits for these any more, but for the slow ones."""
        if asked.left:
            for at, number in enumerate(numbers):
                if at not in asked.slow:
                    self._asked.pop(number, None)
            self._was_given_up = True
            self._leave_early()

    async def _write(self) -> None:
        try:
            while self._unsent or not self._is_ending:
                await self._has_more.wait()
                self._has_more.clear()
                while self._unsent:
                    await self._call.write(self._unsent.popleft())
            await self._call.done_writing()
        except (grpc.aio.AioRpcError, grpc.aio.UsageError, asyncio.InvalidStateError, asyncio.CancelledError):
            pass  # why it ended is for who reads

    async def _read(self) -> None:
        lost: DockyardError = StreamLost("the peer has left before the answer")
        try:
            while (response := await self._call.read()) is not grpc.aio.EOF:
                self._hear(response)
        except grpc.aio.AioRpcError as error:
            lost = _meaning(error)
        except (grpc.aio.UsageError, asyncio.CancelledError):
            pass  # our own channel is closed
        finally:
            self.end()
            for asked, at in self._asked.values():
                waiting = asked.slow.get(at, asked.done)
                if not waiting.done():
                    waiting.set_exception(lost)
            self._asked.clear()

    def _hear(self, response: Any) -> None:
        for number in response.pending_sequences:
            asked, at = self._asked.get(number, (None, 0))
            if asked is not None:
                asked.answers[at] = asked.slow[at] = asyncio.get_running_loop().create_future()
                self._note(asked, response)
        for number, result in zip(response.sequences, response.results, strict=False):
            asked, at = self._asked.pop(number, (None, 0))
            if asked is None:
                continue  # nobody waits for it any more
            if (slow := asked.slow.get(at)) is None:
                asked.answers[at] = result
                self._note(asked, response)
            elif not slow.done():
                slow.set_result(result)

    def _note(self, asked: _Asked, response: Any) -> None:
        asked.left -= 1
        if not asked.left and not asked.done.done():
            asked.responded_at_unix_ms = response.responded_at_unix_ms
            asked.done.set_result(None)


def _give_up(answer: "asyncio.Future[Any]") -> None:
    """The peer is there, and said that it takes longer."""
    if not answer.done():
        late = InDoubt("the peer is still at it", code="request-in-progress", retry_after_seconds=STILL_RUNNING_SECONDS)
        answer.set_exception(late)


def _meaning(error: grpc.aio.AioRpcError) -> DockyardError:
    meant = call_error(error)
    return StreamLost("the connection ended before the answer") if isinstance(meant, InDoubt) else meant
