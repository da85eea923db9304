"""A closed-loop HTTP load generator that checks each response, and the effects in the databases afterwards."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from itertools import count

from dockyard.clock import SystemClock
from dockyard_cli.system import HOST
from lab.benchmarks.peers.checkout_steps import CONFIRMED, DDL_BY_DATABASE, REJECTED, is_rejected
from lab.database import open_connection
from lab.load.http_client import HttpConnection, encode_post
from lab.load.sql_baseline import BaselineResult, measure_load

RESPONSE_TIMEOUT_SECONDS = 60.0


@dataclass(frozen=True, slots=True)
class RunningEngine:
    """A handle to a running engine: its HTTP endpoint and its process ids."""

    port: int
    path: str
    pids: Sequence[int]

    async def place_order(self, connection: HttpConnection, number: int) -> None:
        """Run one saga. Raises AssertionError if the response does not have the order's expected status."""
        request = encode_post(HOST, self.path, b'{"number":%d}' % number, key=f"order-{number}")
        response = await connection.send(request, RESPONSE_TIMEOUT_SECONDS)
        expected = REJECTED if is_rejected(number) else CONFIRMED
        assert response.status == 200 and json.loads(response.body) == expected, (self, number, response)


class LoadGenerator:
    """A client of all engines. They write to the same tables, so each order has its own number."""

    def __init__(self, database_urls: Mapping[str, str], postgres_pid: int) -> None:
        self._database_urls = database_urls
        self._postgres_pid = postgres_pid
        self._numbers = count(1)
        self._finished: set[int] = set()

    async def measure(self, engine: RunningEngine, clients: int, seconds: float) -> BaselineResult:
        """Warm up an engine, then measure it. CPU time includes PostgreSQL and this process.

        Raises:
            AssertionError: If a response does not have the order's expected status.
        """
        idle = [HttpConnection(HOST, engine.port) for _ in range(clients)]

        async def place_order(number: int) -> None:
            connection = idle.pop()
            await engine.place_order(connection, number)
            self._finished.add(number)
            idle.append(connection)

        pids = [self._postgres_pid, *engine.pids]
        result = await measure_load(place_order, self._numbers, clients, seconds, pids, SystemClock())
        for connection in idle:
            connection.close()
        return result

    async def check_effects(self) -> int:
        """Check that each order took effect once in every database or was compensated, and return their number.

        Raises:
            AssertionError: If an effect is missing, repeated or not compensated.
        """
        attempted = {(number, not is_rejected(number)) for number in self._finished}
        confirmed = {(number, True) for number in self._finished if not is_rejected(number)}
        for database in DDL_BY_DATABASE:
            effects = set(await self._query(database, "SELECT order_id, is_active FROM effects"))
            wrong = effects ^ (confirmed if database == "orders" else attempted)
            assert not wrong, f"{len(wrong)} missing or unexpected effects in {database}, such as {min(wrong)}"
        ((reserved,),) = await self._query("inventory", "SELECT sum(reserved) FROM stock")
        assert reserved == len(confirmed), f"{reserved} units are reserved for {len(confirmed)} confirmed orders"
        return len(self._finished)

    async def _query(self, database: str, statement: str) -> list[tuple[int, ...]]:
        async with open_connection(self._database_urls[database]) as connection:
            return [tuple(row) for row in await connection.fetch(statement)]
