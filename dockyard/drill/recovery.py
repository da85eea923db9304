"""Thousands of orders are under way when the only process of the order service is killed."""

import asyncio
from collections.abc import Sequence

import asyncpg
import msgspec

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.report import Check, Run, at_least, at_most
from dockyard.load.drive import SEEN
from dockyard.load.http import Connection, post
from libs.kernel.errors import InDoubt, Unavailable

ORDERS = 10_000
PLACING = 64
# All of them wait for it.
AWAY = "payment"
END_SECONDS_MAX = 600.0
LOOK_SECONDS = 0.25
REQUEST_SECONDS = 10.0
UNDER_WAY, MOVED, ENDED = "orders under way", "all have moved after, s", "all have ended after, s"
# How many have not ended, and how many of those nobody has gone on with since a moment.
LEFT = """
    SELECT count(*), count(*) FILTER (WHERE NOT EXISTS (
               SELECT FROM saga_log WHERE saga_log.saga_id = sagas.saga_id AND saga_log.at > $1))
      FROM sagas WHERE status IN ('running', 'undoing')
"""


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """`seconds` is how long orders may be placed until there are enough."""
    await ground.open()
    ground.tell(f"{AWAY} is stopped, and up to {ORDERS:,} orders are placed")
    await asyncio.to_thread(ground.platform.stop, AWAY)
    await _place(ground, seconds)
    database = await asyncpg.connect(ground.platform.database_urls["order"])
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
                ground.tell(f"all have moved after {moved} s")
            if not left:
                break
            await ground.clock.sleep(LOOK_SECONDS)
    finally:
        await database.close()
    return Run(protected, {UNDER_WAY: under_way, MOVED: moved, ENDED: None if left else round(passed, 1)})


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


def judged(protected: Run, _: Run | None) -> Sequence[Check]:
    found = protected.figures
    return [
        at_least(UNDER_WAY, found[UNDER_WAY], ORDERS / 2),
        at_most(MOVED, found[MOVED], 10),
        at_most(ENDED, found[ENDED], 60),
    ]


RECOVERY = Drill(
    "recovery",
    "A process that starts again goes on at once with everything that was under way.",
    {},
    run,
    judged,
    # So many are never taken by themselves: it refuses what cannot end in time.
    environ={"order": {"DOCKYARD_ORDER_SAGAS_IN_FLIGHT_MAX": str(2 * ORDERS)}},
    always_without={"order": "limit"},
    is_compared=False,
)
