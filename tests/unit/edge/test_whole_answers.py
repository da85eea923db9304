"""An answer is one packet, and a head that no body follows is not kept back."""

import asyncio

from libs.edge.whole_answers import HeadWithBody


class Wire(asyncio.Transport):
    def __init__(self) -> None:
        super().__init__()
        self.packets: list[bytes] = []
        self._is_closed = False

    def write(self, data: bytes | bytearray | memoryview) -> None:
        assert not self._is_closed
        self.packets.append(bytes(data))

    def is_closing(self) -> bool:
        return self._is_closed

    def close(self) -> None:
        self._is_closed = True


def begun() -> tuple[HeadWithBody, Wire]:
    wire = Wire()
    answer = HeadWithBody(wire, asyncio.get_running_loop())
    answer.write(b"head ")
    return answer, wire


async def test_head_and_body_leave_together() -> None:
    answer, wire = begun()
    answer.write(b"body")
    answer.write(b"more")
    await asyncio.sleep(0)
    assert wire.packets == [b"head body", b"more"]


async def test_a_head_does_not_wait_for_a_body_that_takes_its_time() -> None:
    _, wire = begun()
    await asyncio.sleep(0)
    assert wire.packets == [b"head "]


async def test_a_head_leaves_before_its_connection_is_closed() -> None:
    answer, wire = begun()
    answer.close()
    assert (wire.packets, wire.is_closing()) == ([b"head "], True)
