"""What is made of the customers of an open loop, and that they come when they come."""

import asyncio
from itertools import repeat

import pytest

from dockyard.drill.open_loop import (
    REFUSALS,
    Manners,
    OpenLoop,
    Outcome,
    Sent,
    counted,
    served_by_second,
    well_after,
)
from dockyard.load.orders import Drawn, Twist
from libs.runtime.clock import SystemClock

ORDER = Drawn("key", Twist.NONE, {"coordination": "orchestrated"})


def test_who_is_served_in_time_counts_whatever_became_of_the_others() -> None:
    sent = [
        Sent(0.1, 0.2, Outcome.FINISHED),
        Sent(0.9, 5.1, Outcome.FINISHED),
        Sent(1.0, 0.1, Outcome.REJECTED),
        Sent(2.5, 4.9, Outcome.FINISHED),
    ]
    assert served_by_second(sent) == (1, 0, 1)
    assert served_by_second([one.later(2) for one in sent]) == (0, 0, 1, 0, 1)
    assert counted(sent) == {"finished": 3, "rejected": 1}


@pytest.mark.parametrize(
    ("served", "after"), [([1, 1, 1], 0), ([0, 0, 1], 2), ([1, 0, 1], 2), ([1, 1, 0], None), ([0], None)]
)
def test_all_is_well_from_the_second_on_in_which_everybody_is_served(served: list[int], after: int | None) -> None:
    sent = [Sent(at, 0.1, Outcome.FINISHED if well else Outcome.REJECTED) for at, well in enumerate(served)]
    assert well_after(sent) == after


async def test_customers_come_while_those_before_them_still_wait_and_come_back_when_refused() -> None:
    """The server answers nobody before the last one is there; then it refuses everybody's first order."""
    waiting: list[asyncio.StreamWriter] = []
    everybody = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for answer in (b"HTTP/1.1 %d Later\r\nContent-Length: 2\r\n\r\n{}" % min(REFUSALS), None):
            await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(len(b'{"coordination":"orchestrated"}'))
            waiting.append(writer)
            if len(waiting) == 5:
                everybody.set()
            await everybody.wait()
            writer.write(answer or b'HTTP/1.1 201 Created\r\nContent-Length: 22\r\n\r\n{"status":"confirmed"}')
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        address = server.sockets[0].getsockname()
        customers = OpenLoop(address, repeat(ORDER), SystemClock(), Manners(tries_max=2, again_seconds=0.0))
        sent = await customers.load(per_second=50, seconds=0.1)
        customers.close()
    assert counted(sent) == {"finished": 5}
    assert len(waiting) == 10
