"""A client with which the tour's experiments place orders and inspect their effects."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Any, TypeVar

from dockyard.db import connect
from dockyard.errors import UnavailableError
from dockyard_cli import RetryingHttpClient
from lab.runner import LocalRunner

T = TypeVar("T")

ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Dockside", "postcode": "20457"}


@dataclass(frozen=True, slots=True)
class ShopClient:
    """One experiment's client for a platform. `api` has every scope, and its deadline bounds all waits."""

    env: LocalRunner
    api: RetryingHttpClient
    opened_at: datetime

    def build_order(self, sku: str = "lamp", zone: str = "DE", **fields: str) -> dict[str, Any]:
        lines = [{"sku": sku, "quantity": 1}]
        return {"lines": lines, "card_token": "tok_ok", "ship_to": {**ADDRESS, "zone": zone}, **fields}

    async def place(self, sku: str = "lamp", *, key: str = "", customer: str = "ada", **fields: str) -> str:
        """Place an order for one unit, and return its id without waiting for the checkout."""
        headers = {"Idempotency-Key": key or self.env.new_key_prefix(), **self.env.platform.auth_headers(customer)}
        order = await self.api.post("order", "/v1/orders", self.build_order(sku, **fields), headers=headers)
        return str(order["order_id"])

    async def place_many(self, count: int) -> list[str]:
        """Place one order for each of `count` customers."""
        return [await self.place(customer=f"customer-{number}") for number in range(count)]

    async def get_order(self, order_id: str, **query: int) -> Any:
        return await self.api.get("order", f"/v1/orders/{order_id}", params=query)

    async def wait_for_status(self, order_id: str) -> str:
        """Wait until an order is no longer pending, and return its status."""
        order = await self.wait(f"{order_id} to finish", lambda: self.get_order(order_id), _is_decided)
        return str(order["status"])

    async def count_confirmed(self, order_ids: list[str]) -> int:
        """Wait until the orders are no longer pending, and count the confirmed ones."""
        return [await self.wait_for_status(order_id) for order_id in order_ids].count("confirmed")

    async def get_stock(self, sku: str) -> int:
        return int((await self.api.get("inventory", f"/v1/products/{sku}"))["on_hand"])

    async def count_charges(self) -> int:
        """Count the charges and authorisations that the payment provider has stored during this experiment."""
        return int(await self.query("psp", "SELECT count(*) FROM charges WHERE created_at > $1", self.opened_at))

    async def get_cents_kept(self) -> int:
        """Return the amount that was charged during this experiment and has not been refunded."""
        sql = "SELECT coalesce(sum(amount_minor - refunded_minor), 0) FROM charges WHERE created_at > $1"
        return int(await self.query("psp", sql, self.opened_at))

    async def query(self, service: str, sql: str, *arguments: object) -> Any:
        """Run a statement in a service's database, and return the first value of its result."""
        connection = await connect(self.env.platform.database_urls[service])
        try:
            return await connection.fetchval(sql, *arguments)
        finally:
            await connection.close()

    async def wait(self, goal: str, read: Callable[[], Awaitable[T]], is_reached: Callable[[T], object] = bool) -> T:
        """Poll `read` until its result satisfies `is_reached`, and return that result."""
        while not is_reached(value := await read()):
            if not await self.api.pause():
                raise UnavailableError(f"timed out waiting for {goal}")
        return value


def _is_decided(order: Any) -> bool:
    return bool(order["status"] != "pending")
