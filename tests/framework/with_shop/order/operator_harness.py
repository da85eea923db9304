"""A harness that calls the admin API of the order service as an operator."""

import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import httpx

from dockyard import UnavailableError
from dockyard.clock import SystemClock
from shop.checkout import PARTICIPANTS
from tests.framework.saga.trips import FakeParticipant, serve_participant
from tests.framework.with_shop.order.harness import MIGRATIONS, OrderHarness, open_orders
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer


class AdjustableClock(SystemClock):
    offset = timedelta()

    def now(self) -> datetime:
        return super().now() + self.offset


@dataclass
class Operator:
    """An operator's view of an order service whose participants are one fake."""

    orders: OrderHarness
    participants: FakeParticipant
    clock: AdjustableClock
    http: httpx.AsyncClient

    async def act(self, action: str, order_id: str, **fields: object) -> str:
        """Return the action's outcome or its error code."""
        body = {"justification": "the bank was down", **fields}
        headers = {"Idempotency-Key": secrets.token_hex()}
        response = (
            await self.http.post(
                f"/v1/transactions/{order_id}/{action}", json=body, headers=headers
            )
        ).json()
        return str(response.get("code") or response["action"]["outcome"])

    async def get(self, path: str = "", **params: Any) -> Any:
        return (
            (await self.http.get(f"/v1/transactions{path}", params=params))
            .raise_for_status()
            .json()
        )

    async def progress(self, order_id: str) -> tuple[str, str]:
        timeline = await self.get(f"/{order_id}/timeline")
        return timeline["state"], timeline["waits_for"]

    async def descriptions(self, order_id: str) -> list[str]:
        return [
            entry["description"] for entry in (await self.get(f"/{order_id}/timeline"))["entries"]
        ]

    def let_time_pass(self) -> None:
        self.clock.offset += timedelta(minutes=10)


@asynccontextmanager
async def open_operator(make_database: DatabaseFactory) -> AsyncIterator[Operator]:
    url, clock = await make_database("order", MIGRATIONS), AdjustableClock()
    async with serve_participant() as participants:
        participants.errors["do deduct-stock"] = UnavailableError(
            "inventory is down"
        )  # Stops naive checkouts.
        peers = dict.fromkeys(PARTICIPANTS, participants.address)
        async with (
            open_orders(url, peers=peers, clock=clock) as orders,
            httpx.AsyncClient(
                transport=httpx.ASGITransport(orders.service.admin_app), base_url="http://admin"
            ) as http,
        ):
            http.headers.update(bearer("olga", "operator"))
            yield Operator(orders, participants, clock, http)
