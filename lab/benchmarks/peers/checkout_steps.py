"""The workload that every engine runs: a checkout of four steps, each one commit in its own database.

Shipping rejects every tenth order, and the first two steps are then compensated. Each statement is idempotent, so an
engine may repeat it. This module also runs in the environment of Restate and DBOS, so it cannot import Dockyard.
"""

import asyncio
import json
import os
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import asyncpg

# The environment variable with a JSON object of database URLs by name.
DATABASES = "PEERS_DATABASES"
# The environment variable with the form of the saga that the Dockyard service runs.
FORM = "PEERS_FORM"
# The saga starts with `sagas.run`, or in a command.
FORMS = DIRECT, COMMAND = "direct", "command"
CONFIRMED, REJECTED = "confirmed", "rejected"
ORDERS_PER_REJECTION = 10
CONNECTIONS_MAX = 16

DDL_BY_DATABASE = {
    "inventory": """
        CREATE TABLE stock (sku int PRIMARY KEY, reserved int NOT NULL) WITH (fillfactor = 50);
        CREATE TABLE effects (order_id int PRIMARY KEY, is_active boolean NOT NULL);
        INSERT INTO stock SELECT sku, 0 FROM generate_series(0, 999) AS sku;
    """,
    **dict.fromkeys(
        ("payment", "shipping", "orders"), "CREATE TABLE effects (order_id int PRIMARY KEY, is_active boolean NOT NULL)"
    ),
}
INSERT = "INSERT INTO effects VALUES ($1, true) ON CONFLICT DO NOTHING"
INSERT_INACTIVE = "INSERT INTO effects VALUES ($1, false) ON CONFLICT DO NOTHING"
DEACTIVATE = "UPDATE effects SET is_active = false WHERE order_id = $1 AND is_active"
CHANGE_STOCK = """
    WITH changed AS ({effect} RETURNING 1)
    UPDATE stock SET reserved = reserved + {units} WHERE sku = $1 % 1000 AND EXISTS (SELECT FROM changed)
"""
# Each step's database and statement.
STATEMENTS = {
    "reserve": ("inventory", CHANGE_STOCK.format(effect=INSERT, units=1)),
    "release": ("inventory", CHANGE_STOCK.format(effect=DEACTIVATE, units=-1)),
    "authorize": ("payment", INSERT),
    "void": ("payment", DEACTIVATE),
    "ship": ("shipping", INSERT),
    "confirm": ("orders", INSERT),
}


def is_rejected(number: int) -> bool:
    """Return whether shipping rejects the order with this number."""
    return number % ORDERS_PER_REJECTION == 0


def database_urls() -> Mapping[str, str]:
    urls: Mapping[str, str] = json.loads(os.environ[DATABASES])
    return urls


class CheckoutSteps:
    """The steps of the checkout, on connection pools that open on first use."""

    def __init__(self) -> None:
        self._pools: dict[str, Any] = {}
        self._opening = asyncio.Lock()

    async def run(self, step: str, number: int) -> bool:
        """Run one of the `STATEMENTS` for an order. Return False if the step rejects the order."""
        database, statement = STATEMENTS[step]
        is_accepted = not (step == "ship" and is_rejected(number))
        pool = self._pools.get(database) or await self._open_pool(database)
        await pool.execute(statement if is_accepted else INSERT_INACTIVE, number)
        return is_accepted

    async def _open_pool(self, database: str) -> Any:
        async def skip_reset(_: object) -> None:
            """Skip the pool's reset query, because the steps change no session state."""

        async with self._opening:
            if database not in self._pools:
                url = database_urls()[database]
                self._pools[database] = await asyncpg.create_pool(
                    url, min_size=1, max_size=CONNECTIONS_MAX, reset=skip_reset
                )
        return self._pools[database]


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


def asgi_app(place: Callable[[int], Awaitable[str]]) -> Callable[[Any, Any, Any], Awaitable[None]]:
    """Create a minimal ASGI application that takes an order number and responds with the order's status."""

    async def app(scope: Any, receive: Any, send: Any) -> None:
        status = await place(json.loads((await receive())["body"])["number"])
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": json.dumps(status).encode()})

    return app
