"""Drill: the payment provider accepts every request and never responds."""

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.open_loop import RECOVERED_AFTER, Manners, Outcome, counted, p99_ms, served_by_second, well_after
from dockyard.drill.processor import hangs, replaced
from dockyard.drill.report import AtMost, LowerThanControl, Run

WANTED = 0.3
MANNERS = Manners(patience_seconds=1)
# At a low order rate the breaker opens only when the successes before the outage have left its window of 10 seconds.
OUTAGE_SECONDS_MIN = 20.0
AFTER_SECONDS = 20.0
REQUESTS = "requests to the provider"
CONCURRENT_REQUESTS = "most concurrent requests to the provider"


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    seconds = max(seconds, OUTAGE_SECONDS_MIN)
    capacity = await ground.open()
    leaving, staying = ground.customers(manners=MANNERS), ground.customers()
    ground.tell(f"the provider hangs for {seconds:.0f} s; sending {WANTED * capacity:.0f} orders/s")
    async with replaced(ground, hangs) as processor:
        sent = await leaving.load(WANTED * capacity, seconds)
        most, asked = processor.most_at_once, processor.asked
    ground.tell("the provider responds again")
    after = await staying.load(WANTED * capacity, AFTER_SECONDS)
    for customers in (leaving, staying):
        customers.close()
    return Run(
        protected,
        {
            "orders accepted": sum(one.outcome in {Outcome.FINISHED, Outcome.PENDING} for one in sent),
            REQUESTS: asked,
            CONCURRENT_REQUESTS: most,
            RECOVERED_AFTER: well_after(after),
            "p99 after the outage, ms": p99_ms(after, Outcome.FINISHED, Outcome.PENDING),
        },
        counted(sent),
        served_by_second([*sent, *(one.later(seconds) for one in after)]),
    )


BREAKER = Drill(
    "breaker",
    "The circuit breaker stops calls to a provider that hangs, and orders continue once it responds again.",
    run,
    objectives=[AtMost(CONCURRENT_REQUESTS, 128)],
    budgets=[AtMost(RECOVERED_AFTER, 10)],
    comparison=LowerThanControl(REQUESTS),
    without={"payment": "breaker"},
)
