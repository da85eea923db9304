"""Callers who hold what others need: requests that never end, connections without one, streams that say nothing."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import grpc
from grpc_health.v1 import health, health_pb2

from dockyard.drill.drill import Drill
from dockyard.drill.elsewhere import elsewhere
from dockyard.drill.ground import Ground
from dockyard.drill.open_loop import counted, served_by_second
from dockyard.drill.others import OTHERS, SERVED, hardly_noticed, noticed
from dockyard.drill.report import Check, Run, at_most
from libs.runtime.proxies import GRPC_NO_PROXY

SLOW, IDLE, STREAMS = 500, 2000, 1000
# How often a slow caller says its next byte, and whoever was thrown out comes back.
BEAT_SECONDS = 2.0
# Until all of them are there.
COMING_SECONDS = 5.0
BEGINNING = b"GET /v1/orders HTTP/1.1\r\nX-Slow: "


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    capacity = await ground.open()
    before = ground.customers()
    calm = await before.load(OTHERS * capacity, seconds)
    before.close()
    ground.tell(f"{SLOW} slow callers, {IDLE} silent ones and {STREAMS} streams for {seconds:.0f} s")
    addresses = *ground.addresses["order"], ground.platform.services["order"].grpc_address
    async with ground.watched("order") as memory, elsewhere(hold_all, *addresses, COMING_SECONDS + seconds):
        await ground.clock.sleep(COMING_SECONDS)
        # They come anew, as most people do.
        others = ground.customers()
        sent = await others.load(OTHERS * capacity, seconds)
        others.close()
    return Run(
        protected,
        {
            **noticed(calm, sent),
            "growth of the order service, %": memory.growth_percent,
        },
        counted(sent),
        served_by_second(sent),
    )


async def hold_all(host: str, port: int, grpc_address: str, seconds: float) -> None:
    """All of them, for so long."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds), asyncio.TaskGroup() as group:
            group.create_task(stream(grpc_address))
            for number in range(SLOW + IDLE):
                group.create_task(hold(host, port, BEGINNING if number < SLOW else b""))


async def hold(host: str, port: int, beginning: bytes) -> None:
    """Begins a request, or with nothing none, and says a byte of it now and then, for ever."""
    while True:
        with suppress(OSError):
            reader, writer = await asyncio.open_connection(host, port)
            try:
                writer.write(beginning)
                while not await _ended(reader):
                    writer.write(beginning[-1:])
            finally:
                writer.transport.abort()
        await asyncio.sleep(BEAT_SECONDS)


async def _ended(reader: asyncio.StreamReader) -> bool:
    """Whether the server ends the connection within a beat."""
    with suppress(TimeoutError):
        async with asyncio.timeout(BEAT_SECONDS):
            await reader.read()
            return True
    return False


async def stream(address: str) -> None:
    """All streams of one client, each waiting for news of the service's health."""
    async with grpc.aio.insecure_channel(address, [GRPC_NO_PROXY]) as channel:
        watch = channel.unary_stream(
            f"/{health.SERVICE_NAME}/Watch",
            request_serializer=health_pb2.HealthCheckRequest.SerializeToString,
            response_deserializer=health_pb2.HealthCheckResponse.FromString,
        )
        streams = [watch(health_pb2.HealthCheckRequest()) for _ in range(STREAMS)]
        await asyncio.gather(*(one.read() for one in streams), return_exceptions=True)
        await asyncio.Event().wait()


def judged(protected: Run, control: Run | None) -> Sequence[Check]:
    found = protected.figures
    checks = [
        *hardly_noticed(protected),
        at_most("growth of the order service", found["growth of the order service, %"], 10, " %"),
    ]
    if control is not None:
        checks.append(at_most("without it, others served", control.figures[SERVED], 50, " %"))
    return checks


SLOW_CLIENT = Drill(
    "slow-client",
    "Who holds connections without using them is ended before others need them.",
    {"order": "patience"},
    run,
    judged,
)
