"""The head of an HTTP answer leaves together with its body: one packet, and its reader wakes up once.

Uvicorn writes them one after the other, and the event loop sends each at once.
"""

import asyncio


class HeadWithBody:
    """The transport of one answer, as far as uvicorn uses it.

    The first write is held until the second one, or where none follows, until the event loop's next turn.
    """

    __slots__ = ("_head", "_is_begun", "_loop", "_transport")

    def __init__(self, transport: asyncio.Transport, loop: asyncio.AbstractEventLoop) -> None:
        self._transport = transport
        self._loop = loop
        self._head = b""
        self._is_begun = False

    def write(self, data: bytes) -> None:
        if self._is_begun:
            head, self._head = self._head, b""
            self._transport.write(head + data)
        else:
            self._head, self._is_begun = data, True
            self._loop.call_soon(self._flush)

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def close(self) -> None:
        self._flush()
        self._transport.close()

    def _flush(self) -> None:
        if self._head and not self.is_closing():
            self.write(b"")
