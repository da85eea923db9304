"""Thousands of orders are under way when the only process of the order service is killed."""

import asyncio

import msgspec

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.report import AtLeast, AtMost, Run
from dockyard.load.drive import SEEN
from dockyard.load.http import Connection, post
from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime.postgres import connect

ORDERS = 10_000
PLACING = 64
# All of them wait for it.
AWAY = "payment"
END_SECONDS_MAX = 600.0
LOOK_SECONDS = 0.25
REQUEST_SECONDS = 10.0
IN_FLIGHT, RESUMED, ENDED = "orders in flight", "all resumed after, s", "all ended after, s"
# How many have not ended, and how many of those nobody has gone on with since a moment.
LEFT = """
    SELECT count(*), count(*) FILTER (WHERE NOT EXISTS (
               SELECT FROM saga_log WHERE saga_log.saga_id = sagas.saga_id AND saga_log.at > $1))
      FROM sagas WHERE status IN ('running', 'compensating')
"""


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """`seconds` is how long orders may be placed until there are enough."""
    await ground.open()
    ground.tell(f"{AWAY} is stopped, and up to {ORDERS:,} orders are placed")
    await asyncio.to_thread(ground.platform.stop, AWAY)
    await _place(ground, seconds)
    database = await connect(ground.platform.database_urls["order"])
    try:
        killed_at = await database.fetchval("SELECT now()")
        under_way, _ = await database.fetchrow(LEFT, killed_at)
        left = under_way
        ground.tell(f"{under_way:,} orders are under way: the order service is killed, and {AWAY} comes back")
        pid = ground.platform.kill("order")
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.to_thread(ground.platform.restart, AWAY))
            group.create_task(asyncio.to_thread(ground.platform.wait_ready, "order", not_pid=pid))
        began, moved = ground.clock.monotonic(), None
        while (passed := ground.clock.monotonic() - began) < END_SECONDS_MAX:
            left, unmoved = await database.fetchrow(LEFT, killed_at)
            if moved is None and not unmoved:
                moved = round(passed, 1)
                ground.tell(f"all orders resumed after {moved} s")
            if not left:
                break
            await ground.clock.sleep(LOOK_SECONDS)
    finally:
        await database.close()
    return Run(protected, {IN_FLIGHT: under_way, RESUMED: moved, ENDED: None if left else round(passed, 1)})


async def _place(ground: Ground, seconds: float) -> None:
    """Nobody waits for an order's end."""
    orders, until, taken = ground.orders(), ground.clock.monotonic() + seconds, 0

    async def customer() -> None:
        nonlocal taken
        connection = Connection(*ground.addresses["order"])
        while taken < ORDERS and ground.clock.monotonic() < until:
            drawn = next(orders)
            request = post(ground.addresses["order"][0], "/v1/orders", msgspec.json.encode(drawn.body), key=drawn.key)
            try:
                answer = await connection.send(request, REQUEST_SECONDS)
            except (Unavailable, InDoubt):
                continue
            taken += answer.status in SEEN
        connection.close()

    async with asyncio.TaskGroup() as group:
        for _ in range(PLACING):
            group.create_task(customer())


RECOVERY = Drill(
    "recovery",
    "A restarted process resumes all orders that were in flight.",
    run,
    objectives=[AtLeast(IN_FLIGHT, 1)],
    budgets=[AtMost(RESUMED, 10), AtMost(ENDED, 60)],
    # Admission control would not let this many orders in.
    always_without={"order": "concurrency-limit"},
    environ={"order": {"DOCKYARD_ORDER_SAGAS_IN_FLIGHT_MAX": str(2 * ORDERS)}},
)
