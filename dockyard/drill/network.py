"""A network that fails on demand: a TCP proxy for each edge between two processes, in a thread of its own."""

import asyncio
import socket
import struct
import threading
from collections.abc import Collection, Coroutine, Iterator, Mapping
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, TypeVar

R = TypeVar("R")

HOST = "127.0.0.1"
CHUNK_BYTES = 64 * 1024
ANSWER_SECONDS = 30.0
# Closed with this, a connection ends with a reset instead of a farewell.
RESET = struct.pack("ii", 1, 0)


class Edge:
    """One way from a service to a peer: open, cut (refused, as if nobody were there) or frozen (silence)."""

    def __init__(self, target: tuple[str, int]) -> None:
        self._target = target
        self._flows = asyncio.Event()
        self._flows.set()
        self._writers: set[asyncio.StreamWriter] = set()
        self._server: asyncio.Server | None = None
        self.port = 0

    async def open(self) -> None:
        if self._server is None:
            self._server = await asyncio.start_server(self._join, HOST, self.port, limit=CHUNK_BYTES)
            self.port = self._server.sockets[0].getsockname()[1]
        self._flows.set()

    async def cut(self) -> None:
        server, self._server = self._server, None
        if server is not None:
            server.close()
        await self.reset()

    async def freeze(self) -> None:
        self._flows.clear()

    async def reset(self) -> None:
        """Ends every connection; new ones are as welcome as before."""
        for writer in tuple(self._writers):
            connected: socket.socket = writer.get_extra_info("socket")
            # One side of a connection may have ended while the other has not noticed yet.
            if not writer.is_closing():
                connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
            writer.transport.abort()

    async def _join(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            peer_reader, peer_writer = await asyncio.open_connection(*self._target, limit=CHUNK_BYTES)
        except OSError:
            writer.transport.abort()
            return
        both = {writer, peer_writer}
        self._writers |= both
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._carry(reader, peer_writer))
                group.create_task(self._carry(peer_reader, writer))
        finally:
            self._writers -= both
            for one in both:
                one.transport.abort()

    async def _carry(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Until either side ends."""
        try:
            while data := await reader.read(CHUNK_BYTES):
                await self._flows.wait()
                writer.write(data)
                await writer.drain()
            if writer.can_write_eof():
                writer.write_eof()
        except OSError:
            writer.transport.abort()


class Network:
    """Every edge by (service, peer). What is done to a peer happens on all the ways to it, or on those from some."""

    def __init__(self, targets: Mapping[tuple[str, str], tuple[str, int]]) -> None:
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="network", daemon=True)
        self._thread.start()
        self._edges = {names: Edge(target) for names, target in targets.items()}
        for edge in self._edges.values():
            self._run(edge.open())

    def port(self, service: str, peer: str) -> int:
        """Where the service finds its peer."""
        return self._edges[service, peer].port

    @contextmanager
    def cut(self, peer: str, *, of: Collection[str] = ()) -> Iterator[None]:
        """Nobody of these services, by default none at all, reaches the peer in this block."""
        with self._hurt(peer, of, Edge.cut):
            yield

    @contextmanager
    def frozen(self, peer: str, *, of: Collection[str] = ()) -> Iterator[None]:
        """What is said to the peer, and what it says, is held back in this block and delivered after it."""
        with self._hurt(peer, of, Edge.freeze):
            yield

    def reset(self, peer: str) -> None:
        """Every connection to the peer ends at once."""
        for edge in self._to(peer, ()):
            self._run(edge.reset())

    def close(self) -> None:
        for edge in self._edges.values():
            self._run(edge.cut())
        self._run(_ended())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(ANSWER_SECONDS)
        self._loop.close()

    @contextmanager
    def _hurt(self, peer: str, of: Collection[str], how: Any) -> Iterator[None]:
        edges = self._to(peer, of)
        for edge in edges:
            self._run(how(edge))
        try:
            yield
        finally:
            for edge in edges:
                self._run(edge.open())

    def _to(self, peer: str, of: Collection[str]) -> list[Edge]:
        found = [edge for (one, other), edge in self._edges.items() if other == peer and (not of or one in of)]
        assert found, f"nobody talks to {peer}"
        return found

    def _run(self, work: Coroutine[Any, Any, R]) -> R:
        future: Future[R] = asyncio.run_coroutine_threadsafe(work, self._loop)
        return future.result(ANSWER_SECONDS)


async def _ended() -> None:
    """Returns when every connection's task has ended."""
    left = asyncio.all_tasks() - {asyncio.current_task()}
    if left:
        await asyncio.wait(left, timeout=ANSWER_SECONDS)
