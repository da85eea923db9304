"""Tests for the open-loop load generator and the statistics computed from its samples."""

import asyncio
from itertools import repeat

import pytest

from dockyard.clock import SystemClock
from lab.load.open_loop import (
    REFUSAL_STATUSES,
    ClientRetryProfile,
    OpenLoopLoadGenerator,
    RequestOutcome,
    RequestSample,
    count_outcomes,
    count_served_by_second,
    find_recovery_second,
)
from lab.load.order_generator import GeneratedOrder, OrderFailureScenario

ORDER = GeneratedOrder("key", OrderFailureScenario.NONE, {"coordination": "orchestrated"}, "token")


def test_only_orders_finished_in_time_count_as_served() -> None:
    samples = [
        RequestSample(0.1, 0.2, RequestOutcome.FINISHED),
        RequestSample(0.9, 5.1, RequestOutcome.FINISHED),
        RequestSample(1.0, 0.1, RequestOutcome.REJECTED),
        RequestSample(2.5, 4.9, RequestOutcome.FINISHED),
    ]
    assert count_served_by_second(samples) == (1, 0, 1)
    assert count_served_by_second([sample.shift(2) for sample in samples]) == (0, 0, 1, 0, 1)
    assert count_outcomes(samples) == {"finished": 3, "rejected": 1}


@pytest.mark.parametrize(
    ("served", "expected"),
    [([1, 1, 1], 0), ([0, 0, 1], 2), ([1, 0, 1], 2), ([1, 1, 0], None), ([0], None)],
)
def test_recovery_starts_after_the_last_second_with_unserved_orders(
    served: list[int], expected: int | None
) -> None:
    samples = [
        RequestSample(
            second, 0.1, RequestOutcome.FINISHED if is_served else RequestOutcome.REJECTED
        )
        for second, is_served in enumerate(served)
    ]
    assert find_recovery_second(samples) == expected


async def test_clients_do_not_wait_for_each_other_and_retry_when_rejected() -> None:
    """Check that the load generator sends orders without waiting for earlier responses, and retries rejected ones.

    The server waits for all five clients, and then rejects each one's first order.
    """
    received: list[asyncio.StreamWriter] = []
    all_arrived = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for response in (
            b"HTTP/1.1 %d Rejected\r\nContent-Length: 2\r\n\r\n{}" % min(REFUSAL_STATUSES),
            None,
        ):
            await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(len(b'{"coordination":"orchestrated"}'))
            received.append(writer)
            if len(received) == 5:
                all_arrived.set()
            await all_arrived.wait()
            writer.write(
                response
                or b'HTTP/1.1 201 Created\r\nContent-Length: 22\r\n\r\n{"status":"confirmed"}'
            )
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        address = server.sockets[0].getsockname()
        generator = OpenLoopLoadGenerator(
            address,
            repeat(ORDER),
            SystemClock(),
            ClientRetryProfile(max_attempts=2, retry_delay_seconds=0.0),
        )
        samples = await generator.run(orders_per_s=50, seconds=0.1)
        generator.close()
    assert count_outcomes(samples) == {"finished": 5}
    assert len(received) == 10
