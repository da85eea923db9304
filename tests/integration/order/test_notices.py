"""The end of an order is told to other processes if one of them has asked for it, however late."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from libs.runtime.clock import SystemClock
from libs.runtime.database import Database
from libs.runtime.notices import Notices
from services.order.adapters.watch import CHANNEL
from services.order.handlers import Confirm
from tests.integration.order.running_orders import NOON, TRACE, RunningOrders
from tests.integration.order.test_cancelling_elsewhere import Process, knows_others, process
from tests.waiting import until

LISTENERS = """
    SELECT FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%' AND state = 'idle' OFFSET 2
"""


class Overheard(list[str]):
    """Every order that a process has named to the others."""

    async def until_named(self, order_id: str, times: int) -> None:
        async def is_named() -> bool:
            return self.count(order_id) >= times

        await until(is_named)


@asynccontextmanager
async def two_processes(orders: RunningOrders) -> AsyncIterator[tuple[Process, Process, Overheard]]:
    said, database = Overheard(), Database.open(orders.url, 2, "test")
    async with process(orders.url) as first, process(orders.url) as second, asyncio.TaskGroup() as group:
        listening = group.create_task(Notices(database, CHANNEL, said.extend, SystemClock()).run())
        await until(lambda: knows_others(first))
        await until(lambda: orders.rows(LISTENERS))
        yield first, second, said
        listening.cancel()
    await database.close()


async def place(at: Process, order_id: str) -> None:
    with at.followers.watch.follow(order_id, is_new=True):
        await at.place(order_id)


async def confirm(at: Process, order_id: str) -> None:
    await at.ordering.changing.submit(Confirm(order_id, NOON, TRACE))


async def test_the_end_of_an_order_that_no_other_process_knows_is_not_told(orders: RunningOrders) -> None:
    async with two_processes(orders) as (first, second, said):
        await place(first, "ord_own")
        await place(second, "ord_others")
        await confirm(first, "ord_own")
        await confirm(first, "ord_others")
        await said.until_named("ord_others", 1)
        assert "ord_own" not in said


@pytest.mark.parametrize("has_ended", [False, True])
async def test_a_process_that_asks_is_told_of_the_end(orders: RunningOrders, has_ended: bool) -> None:
    async with two_processes(orders) as (first, second, said):
        await place(first, "ord_1")
        if has_ended:
            await confirm(first, "ord_1")
        with second.followers.watch.follow("ord_1"):
            await said.until_named("ord_1", 1)
            if not has_ended:
                await confirm(first, "ord_1")
            await said.until_named("ord_1", 2)
