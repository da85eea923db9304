"""Drill: after a short load spike, customers' retries can keep the platform overloaded.

Bronson et al., "Metastable Failures in Distributed Systems", HotOS 2021.
"""

import asyncio

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.open_loop import RECOVERED_AFTER, Manners, counted, served_by_second, unserved_percent, well_after
from dockyard.drill.report import AtMost, LowerThanControl, Run

# The steady load and the spike on top of it, as multiples of the capacity. Rejections cost CPU too, so a steady load
# above the goodput under overload can keep even the protected platform overloaded.
STEADY, SPIKE = 0.5, 2.0
SPIKE_SECONDS = 10.0
# Customers give up after five seconds and place a new order, as if they had reloaded the page. Admission control helps
# only clients that wait as long as its queue timeout and latency target together, which are 2.5 s each by default.
MANNERS = Manners(patience_seconds=5, tries_max=3, again_seconds=1.0)
# The spike's own customers keep retrying for this long after it.
RETRIES_SECONDS = MANNERS.tries_max * (MANNERS.patience_seconds + MANNERS.again_seconds)
UNSERVED = "customers not served in time after the spike, %"


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """Apply the spike, and then the steady load until `seconds` after the last retry of the spike."""
    capacity = await ground.open()
    customers = ground.customers(manners=MANNERS)
    ground.tell(f"sending {STEADY * capacity:.0f} customers/s, and {SPIKE * capacity:.0f} more for {SPIKE_SECONDS:g} s")
    async with asyncio.TaskGroup() as group:
        spike = group.create_task(customers.load(SPIKE * capacity, SPIKE_SECONDS))
        during = group.create_task(customers.load(STEADY * capacity, SPIKE_SECONDS))
        await ground.clock.sleep(SPIKE_SECONDS)
        ground.tell(f"the spike is over; the steady load continues for {RETRIES_SECONDS + seconds:.0f} s")
        after = await customers.load(STEADY * capacity, RETRIES_SECONDS + seconds)
    customers.close()
    sent = [*await spike, *await during]
    return Run(
        protected,
        {UNSERVED: unserved_percent(after), RECOVERED_AFTER: well_after(after)},
        counted(after),
        served_by_second([*sent, *(one.later(SPIKE_SECONDS) for one in after)]),
    )


METASTABLE = Drill(
    "metastable",
    "The platform recovers from a load spike by itself, although customers retry.",
    run,
    budgets=[AtMost(RECOVERED_AFTER, 20)],
    comparison=LowerThanControl(UNSERVED),
    without={"order": "concurrency-limit"},
)
