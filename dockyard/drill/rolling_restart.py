"""Every service gets a new process while customers order."""

import asyncio

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.open_loop import Outcome, Sent, counted, p99_ms, served_by_second
from dockyard.drill.report import AtMost, LowerThanControl, Run
from libs.topology import NAMES

WANTED = 0.3
FAILED = "failed requests"


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """The control group's next process begins when the last one has gone, as anywhere else."""
    capacity = await ground.open()
    customers = ground.customers()
    again = ground.platform.renew if protected else ground.platform.restart
    ground.tell(f"{WANTED * capacity:.0f} orders a second, and a new process for each service")
    began, over = ground.clock.monotonic(), asyncio.Event()
    sent: list[Sent] = []

    async def order() -> None:
        while not over.is_set() or ground.clock.monotonic() - began < seconds:
            later = ground.clock.monotonic() - began
            sent.extend(one.later(later) for one in await customers.load(WANTED * capacity, 1.0))

    async with asyncio.TaskGroup() as group:
        group.create_task(order())
        for name in NAMES:
            await asyncio.to_thread(again, name)
        over.set()
    customers.close()
    return Run(
        protected,
        {
            FAILED: sum(one.outcome in {Outcome.FAILED, Outcome.REJECTED} for one in sent),
            "requests": len(sent),
            "p99, ms": p99_ms(sent, *Outcome),
        },
        counted(sent),
        served_by_second(sent),
    )


ROLLING_RESTART = Drill(
    "rolling-restart",
    "Every process can be replaced under load without a failed request.",
    run,
    objectives=[AtMost(FAILED, 0)],
    comparison=LowerThanControl(FAILED),
)
