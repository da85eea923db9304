"""A closed-loop HTTP load generator that checks each response, and the effects in the database afterwards."""

import json
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, field
from itertools import count

from dockyard.clock import SystemClock
from dockyard_cli.system import HOST
from lab.benchmarks.peers.checkout_steps import CONFIRMED, REJECTED, is_rejected
from lab.database import open_connection
from lab.load.http_client import HttpConnection, encode_post
from lab.load.sql_baseline import BaselineResult, measure_load

RESPONSE_TIMEOUT_SECONDS = 60.0


@dataclass(slots=True)
class RunningEngine:
    """A running engine, and the orders that it has finished.

    Attributes:
        port: The port of its HTTP endpoint.
        path: The path to which an order is posted.
        pids: Its processes, including the one that runs the steps.
        steps_database: The URL of the database with the steps' effects. No other engine uses it.
    """

    port: int
    path: str
    pids: Sequence[int]
    steps_database: str
    finished: set[int] = field(default_factory=set)
    numbers: count[int] = field(default_factory=lambda: count(1))

    async def place_order(self, connection: HttpConnection, number: int) -> None:
        """Run one saga. Raises AssertionError if the response does not have the order's expected status."""
        request = encode_post(HOST, self.path, b'{"number":%d}' % number, key=f"order-{number}")
        response = await connection.send(request, RESPONSE_TIMEOUT_SECONDS)

        expected = REJECTED if is_rejected(number) else CONFIRMED
        is_expected = response.status == 200 and json.loads(response.body) == expected
        assert is_expected, (self.port, number, response)
        self.finished.add(number)

    async def place_next_order(self) -> None:
        """Run one saga, on a connection of its own."""
        with closing(HttpConnection(HOST, self.port)) as connection:
            await self.place_order(connection, next(self.numbers))


async def measure(
    engine: RunningEngine, clients: int, seconds: float, postgres_pid: int
) -> BaselineResult:
    """Warm up an engine, then measure it. CPU time includes PostgreSQL and this process.

    Raises:
        AssertionError: If a response does not have the order's expected status.
    """
    idle = [HttpConnection(HOST, engine.port) for _ in range(clients)]

    async def place_order(number: int) -> None:
        connection = idle.pop()
        await engine.place_order(connection, number)
        idle.append(connection)

    pids = [postgres_pid, *engine.pids]
    result = await measure_load(place_order, engine.numbers, clients, seconds, pids, SystemClock())

    for connection in idle:
        connection.close()
    return result


async def check_effects(engine: RunningEngine) -> None:
    """Check that each finished order took effect once in every table, or was compensated.

    Raises:
        AssertionError: If an effect is missing, repeated or not compensated.
    """
    attempted = {(number, not is_rejected(number)) for number in engine.finished}
    confirmed = {(number, True) for number in engine.finished if not is_rejected(number)}
    expected = {
        "reservations": attempted,
        "payments": attempted,
        "shipments": confirmed,
        "orders": confirmed,
    }

    async with open_connection(engine.steps_database) as connection:
        for table, effects in expected.items():
            rows = await connection.fetch(f"TABLE {table}")
            wrong = effects ^ {tuple(row) for row in rows}
            assert not wrong, (
                f"{len(wrong)} missing or unexpected effects in {table}, such as {min(wrong)}"
            )

    reserved = await count_reserved_units(engine)
    assert reserved == len(confirmed), (
        f"{reserved} units are reserved for {len(confirmed)} confirmed orders"
    )


async def count_reserved_units(engine: RunningEngine) -> int:
    """Return the total of the stock's counters, which a repeated effect of the first step would raise."""
    async with open_connection(engine.steps_database) as connection:
        return int(await connection.fetchval("SELECT sum(reserved) FROM stock"))
