"""Tests of how a tour scenario waits."""

import asyncio
from functools import partial
from types import SimpleNamespace
from typing import Any

from dockyard.clock import SystemClock
from lab.tour.client import ShopClient


async def test_a_wait_continues_while_its_row_is_missing() -> None:
    api: Any = SimpleNamespace(pause=partial(asyncio.sleep, 0, result=True))
    shop: ShopClient[Any] = ShopClient(None, api, SystemClock(), SystemClock().now())
    statuses = [None, "booked", "released"]

    async def read() -> str | None:
        return statuses.pop(0)

    await shop.wait_for_value("the event", read, "released")
    assert statuses == []
