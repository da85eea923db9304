"""An order that is cancelled at one process goes back in the one that runs it, while its participants are away."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass

from libs.coordination.postgres_leases import PostgresLeases
from libs.resilience.peer import Peer
from libs.runtime.database import Database
from libs.saga.entries import CANCEL_REQUESTED
from services.order.adapters.participants import CONTRACTS
from services.order.assembly import Followers, Ordering, Runners, teller
from services.order.config import OrderSettings
from services.order.domain import TCC, Line, PlaceOrder
from services.order.handlers import Placing, RequestCancel
from tests.integration.order.running_orders import ADA, LEASE_SECONDS, NOON, TRACE, RunningOrders
from tests.waiting import HANGS_SECONDS, until

NOWHERE = "127.0.0.1:1"


@dataclass(frozen=True, slots=True)
class Process:
    """An order service without entrances, whose participants are all away."""

    ordering: Ordering
    followers: Followers

    async def place(self, order_id: str) -> None:
        """One that is given up when its tries are over, and waits for nobody after that."""
        command = PlaceOrder(order_id, "ada", (Line("lamp", 2),), "tok_ok", ADA, TCC, NOON)
        await self.ordering.placing.submit(Placing(command, f"key-{order_id}", b"", TRACE))

    async def cancel(self, order_id: str) -> None:
        """Whoever asks for it waits for what comes of it."""
        with self.followers.watch.follow(order_id):
            await self.ordering.changing.submit(RequestCancel(order_id, "rain", f"cancel-{order_id}", b"", NOON, TRACE))


@asynccontextmanager
async def process(url: str, *, tells: bool = True) -> AsyncIterator[Process]:
    """One that `tells` the others what it did, and hears them, or else feeds the view, where they may look."""
    async with AsyncExitStack() as closing:
        database, meeting = Database.open(url, 4, "test"), Database.open(url, 2, "test")
        closing.push_async_callback(database.close)
        closing.push_async_callback(meeting.close)
        settings = OrderSettings.model_construct(sagas_in_flight_max=10, participant_batches_in_flight_max=1)
        ordering = Ordering.of(database, PostgresLeases(meeting, LEASE_SECONDS), settings)
        peers = {name: await closing.enter_async_context(Peer.open(name, NOWHERE, None)) for name in CONTRACTS}
        runners, followers = Runners.of(ordering, peers, settings), Followers.of(settings, ordering.clock)
        others = followers.others(ordering, runners, meeting)
        ordering.units.on_commit = teller(followers, runners, others, [lambda _: ordering.projector.nudge()])
        async with asyncio.TaskGroup() as group:
            loops = (runners.executor.run, others.run if tells else ordering.projector.run)
            tasks = [group.create_task(loop()) for loop in loops]

            async def may_run() -> int:
                return ordering.membership.token

            await until(may_run)
            yield Process(ordering, followers)
            for task in tasks:
                task.cancel()


async def why_it_goes_back(orders: RunningOrders, order_id: str) -> str:
    """Who does not hear of it goes back as well, when his tries are over."""
    query = "SELECT entry->>'code' FROM saga_log WHERE saga_id = $1 AND entry->>'type' = 'UndoDecided'"
    await until(lambda: orders.rows(query, order_id))
    return str((await orders.rows(query, order_id))[0][0])


async def test_who_runs_an_order_hears_that_it_is_cancelled_elsewhere(orders: RunningOrders) -> None:
    async with process(orders.url) as runs, process(orders.url) as asked:
        await runs.place("ord_1")
        await asked.cancel("ord_1")
        assert await why_it_goes_back(orders, "ord_1") == CANCEL_REQUESTED


async def test_who_runs_an_order_finds_out_that_it_is_cancelled_though_nobody_says_so(orders: RunningOrders) -> None:
    async with process(orders.url) as runs, process(orders.url, tells=False) as asked:
        await runs.place("ord_1")
        await asked.cancel("ord_1")
        assert await why_it_goes_back(orders, "ord_1") == CANCEL_REQUESTED


async def test_who_waits_at_another_process_hears_of_the_end(orders: RunningOrders) -> None:
    """Nobody there took the order, nor runs it; there is no view to look at either."""
    async with process(orders.url) as runs, process(orders.url) as asked:
        await until(lambda: knows_others(runs))
        await runs.place("ord_1")
        with asked.followers.watch.follow("ord_1") as followed:
            await runs.cancel("ord_1")
            async with asyncio.timeout(HANGS_SECONDS):
                ended = await followed.until(lambda order: order.decided, 1)
        assert ended.order_id == "ord_1"


async def knows_others(one: Process) -> bool:
    return bool(one.ordering.membership.others)
