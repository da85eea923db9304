"""The workload that every engine runs: a checkout of four steps, each of which is one commit.

Shipping rejects every tenth order, and the first two steps are then compensated. The lean steps are here: each is one
idempotent statement, so an engine may repeat it. `orm_steps` has the same steps with SQLAlchemy models. This module
also runs in the environment of Restate and DBOS, so it cannot import Dockyard.
"""

import asyncio
import json
import os
import signal
from collections.abc import Awaitable, Callable
from typing import Any

import asyncpg

# The environment variables with the URLs of the steps' database, of the engine's own database, and of the HTTP service
# that runs the steps.
STEPS_DATABASE = "PEERS_STEPS_DATABASE"
ENGINE_DATABASE = "PEERS_ENGINE_DATABASE"
STEPS_SERVICE = "PEERS_STEPS_SERVICE"
# The environment variable that makes Dockyard's actions use group commit, if it is not empty.
GROUP_COMMIT = "PEERS_GROUP_COMMIT"
# The environment variable that makes Dockyard's actions run the ORM steps, if it is not empty.
USE_ORM = "PEERS_USE_ORM"
# The environment variable that makes a service crash after its first commit, if it is not empty.
CRASH_AFTER_COMMIT = "PEERS_CRASH_AFTER_COMMIT"

CONFIRMED = "confirmed"
REJECTED = "rejected"
ORDERS_PER_REJECTION = 10
MAX_CONNECTIONS = 16

DDL = """
    CREATE TABLE stock (sku int PRIMARY KEY, reserved int NOT NULL) WITH (fillfactor = 50);
    INSERT INTO stock SELECT sku, 0 FROM generate_series(0, 999) AS sku;

    CREATE TABLE reservations (order_id int PRIMARY KEY, is_active boolean NOT NULL);
    CREATE TABLE payments (LIKE reservations INCLUDING ALL);
    CREATE TABLE shipments (LIKE reservations INCLUDING ALL);
    CREATE TABLE orders (LIKE reservations INCLUDING ALL);

    -- Only `orm_steps_service` uses this table.
    CREATE TABLE handled_keys (key text PRIMARY KEY);
"""
INSERT = "INSERT INTO {} VALUES (:number, true) ON CONFLICT DO NOTHING"
DEACTIVATE = "UPDATE {} SET is_active = false WHERE order_id = :number AND is_active"
CHANGE_STOCK = """
    WITH changed AS ({effect} RETURNING 1)
    UPDATE stock SET reserved = reserved + {units} WHERE sku = :number % 1000 AND EXISTS (SELECT FROM changed)
"""
# The statement of each step and compensation.
STATEMENTS = {
    "reserve": CHANGE_STOCK.format(effect=INSERT.format("reservations"), units=1),
    "release": CHANGE_STOCK.format(effect=DEACTIVATE.format("reservations"), units=-1),
    "authorize": INSERT.format("payments"),
    "void": DEACTIVATE.format("payments"),
    "ship": INSERT.format("shipments"),
    "confirm": INSERT.format("orders"),
}
ASYNCPG_STATEMENTS = {
    step: statement.replace(":number", "$1") for step, statement in STATEMENTS.items()
}


def is_rejected(number: int) -> bool:
    """Return whether shipping rejects the order with this number."""
    return number % ORDERS_PER_REJECTION == 0


def rejects(step: str, number: int) -> bool:
    """Return whether a step rejects the order with this number. It then runs no statement."""
    return step == "ship" and is_rejected(number)


def crash() -> None:
    """Kill this process and its server's other processes, so that no response is sent."""
    os.killpg(os.getpgrp(), signal.SIGKILL)


class LocalSteps:
    """The lean steps of the checkout in this process, on a connection pool that opens on first use."""

    def __init__(self) -> None:
        self._pool: Any = None
        self._opening = asyncio.Lock()

    async def run(self, step: str, number: int) -> bool:
        """Run one of the `STATEMENTS` for an order. Return False if the step rejects the order."""
        if rejects(step, number):
            return False

        pool = self._pool or await self._open_pool()
        await pool.execute(ASYNCPG_STATEMENTS[step], number)
        return True

    async def _open_pool(self) -> Any:
        async def skip_reset(_: object) -> None:
            """Skip the pool's reset query, because the steps change no session state."""

        async with self._opening:
            if self._pool is None:
                url = os.environ[STEPS_DATABASE]
                self._pool = await asyncpg.create_pool(
                    url, min_size=1, max_size=MAX_CONNECTIONS, reset=skip_reset
                )
        return self._pool


async def checkout(run_step: Callable[[str], Awaitable[bool]]) -> str:
    """Run the checkout as ordinary control flow, as Restate and DBOS do, and return the order's status."""
    await run_step("reserve")
    await run_step("authorize")

    if not await run_step("ship"):
        await run_step("void")
        await run_step("release")
        return REJECTED

    await run_step("confirm")
    return CONFIRMED


def asgi_app(
    handle: Callable[..., Awaitable[object]],
) -> Callable[[Any, Any, Any], Awaitable[None]]:
    """Create a minimal ASGI application that passes the fields of a JSON body to `handle`, and returns its result."""

    async def app(scope: Any, receive: Any, send: Any) -> None:
        request = await receive()
        result = await handle(**json.loads(request["body"]))

        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": json.dumps(result).encode()})

    return app
