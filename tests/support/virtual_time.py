"""An event loop that jumps to its next timer instead of waiting."""

import asyncio
import selectors
import socket
from collections.abc import Awaitable, Callable, Coroutine
from functools import wraps
from typing import Any

from dockyard.clock import SystemClock


def run_in_virtual_time[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine in virtual time, which begins at 0."""
    with asyncio.Runner(loop_factory=_VirtualTimeLoop) as runner:
        return runner.run(work)


def in_virtual_time[**P](test: Callable[P, Coroutine[Any, Any, None]]) -> Callable[P, None]:
    """Make an asynchronous test run in virtual time."""

    @wraps(test)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        run_in_virtual_time(test(*args, **kwargs))

    return run


def run_with_virtual_network[T](
    work: Coroutine[Any, Any, T], connect: Callable[[], Awaitable[socket.socket]]
) -> T:
    """Run a coroutine in virtual time. Each TCP connection that it opens gets its socket from `connect` instead.

    Return one end of a `socket.socketpair()`. Unlike TCP it delivers at once, so time never jumps over data in transit.
    """
    with asyncio.Runner(loop_factory=lambda: _VirtualNetworkLoop(connect)) as runner:
        return runner.run(work)


def block_loop(seconds: float) -> None:
    """Let virtual time pass without running any timer, as a long computation does."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, _VirtualTimeLoop)
    loop.skipping.now += seconds


class _SkippingSelector(selectors.DefaultSelector):
    now = 0.0

    def select(self, timeout: float | None = None) -> list[Any]:
        has_connections = len(self.get_map()) > 1  # The loop has one socket of its own.
        if has_connections and (ready := super().select(0)):
            return ready

        assert timeout is not None, "every task waits, and no timer is set"
        self.now += timeout
        return []


class _VirtualTimeLoop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self.skipping = _SkippingSelector()
        super().__init__(self.skipping)

    def time(self) -> float:
        return self.skipping.now


class _VirtualNetworkLoop(_VirtualTimeLoop):
    def __init__(self, connect: Callable[[], Awaitable[socket.socket]]) -> None:
        super().__init__()
        self._connect = connect

    async def create_connection(self, protocol_factory: Any, *_: Any, **options: Any) -> Any:
        return await super().create_connection(protocol_factory, sock=await self._connect())


class LoopClock(SystemClock):
    """A clock whose monotonic time is that of the running event loop."""

    def monotonic(self) -> float:
        return asyncio.get_running_loop().time()
