"""A plain SQL checkout, split into steps that each workflow engine in the benchmark can run.

The statements come from `shop.load.sql_baseline`. This module runs in the engines' virtual environment.
`PEERS_DATABASES` is a JSON object of database URLs by service.
"""

import asyncio
import json
import os
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from shop.load import sql_baseline

DATABASES = "PEERS_DATABASES"
SCHEMA = "dockyard_peers"
CONFIRMED, REJECTED = "confirmed", "rejected"

# Runs the named step and records that it is complete.
RunStep = Callable[[str], Awaitable[object]]

# Each step's database and statement.
STATEMENTS = {
    "deduct": ("inventory", sql_baseline.DEDUCT_SQL),
    "restock": ("inventory", sql_baseline.RESTOCK_SQL),
    "charge": ("payment", sql_baseline.CHARGE_SQL),
    "refund": ("payment", sql_baseline.REFUND_SQL),
    "ship": ("shipping", sql_baseline.SHIP_SQL),
    "confirm": ("order", sql_baseline.CONFIRM_SQL),
}


async def checkout(number: int, do: RunStep) -> str:
    """Run a benchmark order's steps through `do`, and return its status. Every tenth is rejected and compensated."""
    is_rejected = number % sql_baseline.ORDERS_PER_REJECTION == 0
    for step in ("deduct", "charge", *(("reject", "refund", "restock") if is_rejected else ("ship", "confirm"))):
        await do(step)
    return REJECTED if is_rejected else CONFIRMED


def database_urls() -> Mapping[str, str]:
    urls: Mapping[str, str] = json.loads(os.environ[DATABASES])
    return urls


class CheckoutSteps:
    """An executor that runs each step of the benchmark checkout as SQL, on connection pools that open on first use.

    Each step is one commit, except for shipping's rejection, which writes nothing.
    """

    def __init__(self) -> None:
        self._pools: dict[str, Any] = {}
        self._opening = asyncio.Lock()

    async def do(self, step: str, number: int) -> None:
        if step in STATEMENTS:
            service, statement = STATEMENTS[step]
            sku = (number % sql_baseline.PRODUCT_COUNT,) if service == "inventory" else ()
            await self.execute(service, statement, number, *sku)

    async def execute(self, service: str, statement: str, *values: object) -> None:
        if service not in self._pools:
            async with self._opening:
                if service not in self._pools:
                    self._pools[service] = await sql_baseline.open_pool(database_urls()[service], SCHEMA)
        await self._pools[service].execute(statement, *values)


def asgi_app(place: Callable[[int], Awaitable[str]]) -> Callable[[Any, Any, Any], Awaitable[None]]:
    """Create a minimal ASGI application that takes an order number and responds with the order's status."""

    async def app(scope: Any, receive: Any, send: Any) -> None:
        outcome = await place(int((await receive())["body"]))
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": json.dumps(outcome).encode()})

    return app
