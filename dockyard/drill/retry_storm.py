"""Drill: every call to the payment provider fails and is retried."""

from dockyard.drill.drill import Drill
from dockyard.drill.ground import Ground
from dockyard.drill.open_loop import Manners, Outcome, counted, served_by_second
from dockyard.drill.processor import fails, replaced
from dockyard.drill.report import AtMost, LowerThanControl, Run

WANTED = 0.3
# Customers leave after a second, and their orders continue.
MANNERS = Manners(patience_seconds=1)
# Rejected orders count too: they are demand that the provider would otherwise see.
FACTOR = "provider requests per order sent"


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    capacity = await ground.open()
    customers = ground.customers(manners=MANNERS)
    ground.tell(f"every payment fails for {seconds:.0f} s; sending {WANTED * capacity:.0f} orders/s")
    async with replaced(ground, fails) as processor:
        sent = await customers.load(WANTED * capacity, seconds)
        asked = processor.asked
    customers.close()
    taken = sum(one.outcome in {Outcome.FINISHED, Outcome.PENDING} for one in sent)
    return Run(
        protected,
        {
            "orders accepted": taken,
            "requests to the provider": asked,
            FACTOR: round(asked / max(len(sent), 1), 2),
        },
        counted(sent),
        served_by_second(sent),
    )


RETRY_STORM = Drill(
    "retry-storm",
    "When every call to the provider fails, retries add little to its load.",
    run,
    budgets=[AtMost(FACTOR, 1.15)],
    comparison=LowerThanControl(FACTOR),
    without={"payment": "breaker,retry-budget"},
)
