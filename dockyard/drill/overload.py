"""Drill: orders arrive at three times the platform's capacity."""

import asyncio

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.open_loop import RECOVERED_AFTER, Outcome, counted, p99_ms, served_by_second, well_after
from dockyard.drill.report import AtLeast, AtMost, LowerThanControl, Run

# The load before, during and after the overload, as a multiple of the capacity.
BEFORE, OVERLOAD_FACTOR, AFTER = 0.05, 3.0, 0.6
BEFORE_SECONDS, AFTER_SECONDS = 5.0, 15.0
GOODPUT = "goodput, % of capacity"
P99 = "p99 of accepted orders, ms"
P99_FACTOR = "p99 of accepted orders / p99 at full load"
MEMORY = "memory growth of the order service, %"


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """Apply a light load, the overload for `seconds`, and then a normal load."""
    capacity = await ground.open()
    customers = ground.customers()
    before = await customers.load(BEFORE * capacity, BEFORE_SECONDS)
    ground.tell(f"sending {OVERLOAD_FACTOR * capacity:.0f} orders/s for {seconds:.0f} s")
    async with ground.watched("order") as memory, asyncio.TaskGroup() as group:
        overload = group.create_task(customers.load(OVERLOAD_FACTOR * capacity, seconds))
        await ground.clock.sleep(seconds)
        ground.tell(f"the overload is over; sending {AFTER * capacity:.0f} orders/s")
        after = await customers.load(AFTER * capacity, AFTER_SECONDS)
        sent = await overload
    customers.close()
    goodput = sum(one.is_served and one.at + one.seconds <= seconds for one in sent) / seconds
    # Requests that timed out count too: leaving them out would flatter an overloaded platform.
    accepted_ms = p99_ms(sent, Outcome.FINISHED, Outcome.PENDING, Outcome.FAILED)
    return Run(
        protected,
        {
            "capacity, orders/s": round(capacity, 1),
            "goodput, orders/s": round(goodput, 1),
            GOODPUT: round(100 * goodput / capacity),
            "p99 at light load, ms": p99_ms(before, Outcome.FINISHED),
            "p99 at full load, ms": ground.full_load_p99_ms,
            P99: accepted_ms,
            P99_FACTOR: round(accepted_ms / ground.full_load_p99_ms, 1),
            "p99 of rejections, ms": p99_ms(sent, Outcome.REJECTED),
            MEMORY: memory.growth_percent,
            RECOVERED_AFTER: well_after(after),
        },
        counted(sent),
        served_by_second([*sent, *(one.later(seconds) for one in after)]),
    )


OVERLOAD = Drill(
    "overload",
    "At three times its capacity, the platform rejects the excess and completes the accepted orders in time.",
    run,
    budgets=[AtLeast(GOODPUT, 60), AtMost(P99_FACTOR, 3), AtMost(MEMORY, 25), AtMost(RECOVERED_AFTER, 10)],
    comparison=LowerThanControl(P99),
    without={"order": "concurrency-limit"},
)
