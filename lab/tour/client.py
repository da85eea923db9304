"""A client with which the tour's experiments place orders, inject faults and inspect their effects."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any

import httpx

from dockyard.auth.identity import OPERATOR
from dockyard.clock import Clock, IdGenerator, SystemClock
from dockyard.db.postgres import connect
from dockyard.errors import ConflictError, UnavailableError
from dockyard_cli import PlatformEndpoints, RetryingHttpClient, open_client
from dockyard_cli.local.platform import LocalPlatform
from shop.scopes import STAFF

EXPERIMENT_TIMEOUT_SECONDS = 120.0
# A fault ends by itself after this long, in case its experiment is killed.
FAULT_SECONDS = 40
ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Dockside", "postcode": "20457"}
SELECT_LOG = """
    SELECT coalesce(json_agg(entry || jsonb_build_object('at', extract(epoch FROM at)) ORDER BY seq), '[]')::text
      FROM dockyard.saga_log WHERE saga_id = $1
"""
SELECT_PAYMENTS = (
    "SELECT coalesce(string_agg(status, ', '), 'none') FROM payments WHERE transaction_id = $1"
)
COUNT_UNFINISHED = (
    "SELECT count(*) FROM dockyard.sagas"
    " WHERE status IN ('running', 'compensating') AND saga_id = ANY($1)"
)


@dataclass(frozen=True, slots=True)
class ShopClient[P: PlatformEndpoints]:
    """One experiment's client for a platform. `api` has every scope, and its deadline bounds all waits.

    Attributes:
        is_control: True if the experiment must run without its pattern.
    """

    platform: P
    api: RetryingHttpClient
    clock: Clock
    opened_at: datetime
    is_control: bool = False

    def new_id(self, prefix: str = "tour") -> str:
        return IdGenerator(self.clock).new(prefix)

    def can_signal(self, process: str) -> bool:
        """Return whether the platform is local, and its supervisor has started the process."""
        return isinstance(self.platform, LocalPlatform) and process in self.platform.state.running

    async def place(
        self, sku: str = "lamp", *, key: str = "", customer: str = "", **fields: str
    ) -> str:
        """Place an order for one unit, and return its id without waiting for the checkout.

        Each experiment has its own default customer, because one customer may have only a few failed orders.
        """
        headers = self._build_headers(customer or f"ada-{self.opened_at:%H%M%S%f}", key)
        body = _build_order(sku, **fields)
        order = await self.api.post("order", "/v1/orders", body, headers=headers)
        return str(order["order_id"])

    async def place_many(self, count: int) -> list[str]:
        """Place `count` orders at once, each for a new customer."""
        return await asyncio.gather(
            *(self.place("bulb", customer=self.new_id("customer")) for _ in range(count))
        )

    async def try_to_place(self, customer: str, sku: str = "bulb", *scopes: str) -> httpx.Response:
        """Send one request for an order, and return the response, whatever its status."""
        url = f"{self.api.urls['order']}/v1/orders"
        headers = self._build_headers(customer, scopes=scopes)
        # In a large burst, the request may wait long for a connection.
        return await self.api.http.post(
            url, json=_build_order(sku), headers=headers, timeout=EXPERIMENT_TIMEOUT_SECONDS
        )

    async def get_order(self, order_id: str, **query: int) -> Any:
        return await self.api.get("order", f"/v1/orders/{order_id}", params=query)

    async def wait_for_status(self, order_id: str) -> str:
        """Wait until an order is no longer pending, and return its status."""
        order = await self.wait(
            f"{order_id} to finish", lambda: self.get_order(order_id), _is_decided
        )
        return str(order["status"])

    async def wait_for_timeline(self, order_id: str) -> list[dict[str, Any]]:
        """Wait until an order's checkout has ended, and return its timeline's effects and messages."""
        await self.wait_for_status(order_id)
        path = f"/v1/orders/{order_id}/timeline"
        timeline = await self.wait(
            "the timeline", lambda: self.api.get("order", path), _is_complete
        )
        return [entry for entry in timeline["entries"] if entry["kind"] != "log"]

    async def get_payment_status(self, order_id: str) -> str:
        return str(await self.query("payment", SELECT_PAYMENTS, order_id))

    async def count_confirmed(self, order_ids: Sequence[str]) -> int:
        """Wait until the orders are no longer pending, and count the confirmed ones."""
        await self.wait_for_sagas(order_ids)
        statuses = [await self.wait_for_status(order_id) for order_id in order_ids]
        return statuses.count("confirmed")

    async def wait_for_sagas(self, order_ids: Sequence[str]) -> None:
        await self.wait(
            "the orders to finish",
            lambda: self.count_unfinished(order_ids),
            lambda count: count == 0,
        )

    async def count_unfinished(self, order_ids: Sequence[str]) -> int:
        return int(await self.query("order", COUNT_UNFINISHED, order_ids))

    async def read_log(self, saga_id: str, entry_type: str, step: str = "") -> list[dict[str, Any]]:
        """Return the entries of one type from a saga's log, optionally for one step. `at` is their Unix time."""
        entries = json.loads(await self.query("order", SELECT_LOG, saga_id))
        return [
            entry
            for entry in entries
            if entry["type"] == entry_type and step in {"", entry.get("step")}
        ]

    async def get_stock(self, sku: str) -> int:
        product = await self.api.get("inventory", f"/v1/products/{sku}")
        return int(product["on_hand"])

    async def count_charges(self) -> int:
        """Count the charges and authorisations that the payment provider has stored during this experiment."""
        sql = "SELECT count(*) FROM charges WHERE created_at > $1"
        return int(await self.query("psp", sql, self.opened_at))

    async def get_cents_kept(self) -> int:
        """Return the amount that was charged during this experiment and has not been refunded."""
        sql = "SELECT coalesce(sum(amount_minor - refunded_minor), 0) FROM charges WHERE created_at > $1"
        return int(await self.query("psp", sql, self.opened_at))

    async def query(self, service: str, sql: str, *arguments: object) -> Any:
        """Run a statement in a service's database, and return the first value of its result."""
        connection = await connect(self.platform.database_urls[service])
        try:
            return await connection.fetchval(sql, *arguments)
        finally:
            await connection.close()

    async def wait[T](
        self, goal: str, read: Callable[[], Awaitable[T]], is_reached: Callable[[T], object] = bool
    ) -> T:
        """Poll `read` until its result satisfies `is_reached`, and return that result."""
        while True:
            value = await read()
            if is_reached(value):
                return value

            if not await self.api.pause():
                raise UnavailableError(f"timed out waiting for {goal}")

    async def wait_for_value(
        self, goal: str, read: Callable[[], Awaitable[object]], expected: object
    ) -> None:
        await self.wait(goal, read, lambda value: value == expected)

    @asynccontextmanager
    async def exclude_other_scenarios(self) -> AsyncIterator[None]:
        """Hold a lock in the order database during a block. PostgreSQL also releases it if this process dies."""
        connection = await connect(self.platform.database_urls["order"])
        try:
            sql = "SELECT pg_try_advisory_lock(hashtext('dockyard tour'))"
            if not await connection.fetchval(sql):
                raise ConflictError(
                    "another scenario is running on this platform; wait until it has finished"
                )
            yield
        finally:
            await connection.close()

    @asynccontextmanager
    async def provider_fault(
        self, *, error: str = "none", delay_seconds: float = 0, max_seconds: float = FAULT_SECONDS
    ) -> AsyncIterator[None]:
        """Make the payment provider delay or fail every request during a block. See `psp.faults.FaultIn`."""
        fault = {"seconds": max_seconds, "delay_seconds": delay_seconds, "error": error}
        await self.api.request("psp-admin", "PUT", "/v1/fault", json=fault)
        try:
            yield
        finally:
            with suppress(UnavailableError):  # The fault expires.
                await self.api.request("psp-admin", "DELETE", "/v1/fault")

    async def arm_failpoint(self, name: str, effect: str) -> None:
        """Make the order service die (`kill`) or reject a step (`reject`) when it next reaches a failpoint."""
        query = {"names": name, "effect": effect, "seconds": FAULT_SECONDS}
        await self.api.request("order-admin", "PUT", "/v1/failpoint", params=query)

    def _build_headers(
        self, customer: str, key: str = "", scopes: Sequence[str] = ()
    ) -> dict[str, str]:
        return {
            "Idempotency-Key": key or self.new_id(),
            **_authorise(self.platform, customer, *scopes),
        }


@asynccontextmanager
async def open_shop[P: PlatformEndpoints](
    platform: P, *, is_control: bool = False
) -> AsyncIterator[ShopClient[P]]:
    """Open a client for a platform. Raises `HostEnvironmentError` unless it has a development key."""
    clock = SystemClock()
    headers = _authorise(platform, "tour", STAFF, OPERATOR)
    urls = {**platform.urls, **{f"{name}-admin": url for name, url in platform.admin_urls.items()}}
    async with open_client(urls, EXPERIMENT_TIMEOUT_SECONDS, headers=headers) as api:
        yield ShopClient(platform, api, clock, clock.now(), is_control)


def _authorise(platform: PlatformEndpoints, subject: str, *scopes: str) -> dict[str, str]:
    """Return the header with a development token. DOCKYARD_TOKEN would make all customers one user."""
    return {"Authorization": f"Bearer {platform.issuer.issue(subject, scopes)}"}


def _build_order(sku: str, zone: str = "DE", **fields: str) -> dict[str, Any]:
    lines = [{"sku": sku, "quantity": 1}]
    return {"lines": lines, "card_token": "tok_ok", "ship_to": {**ADDRESS, "zone": zone}, **fields}


def _is_complete(timeline: Any) -> bool:
    return not timeline["waits_for"] and all(
        entry["kind"] != "unavailable" for entry in timeline["entries"]
    )


def _is_decided(order: Any) -> bool:
    return bool(order["status"] != "pending")
