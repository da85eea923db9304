"""One customer wants more than the platform can do; the others want what they always want."""

from collections.abc import Sequence

from dockyard.drill.drill import Drill
from dockyard.drill.elsewhere import elsewhere
from dockyard.drill.ground import Ground, orders
from dockyard.drill.open_loop import OpenLoop, counted, served_by_second
from dockyard.drill.others import OTHERS, WAIT, hardly_noticed, noticed
from dockyard.drill.report import Check, Run, at_least
from libs.runtime.clock import SystemClock

# Of the capacity.
NOISE = 1.2


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    capacity = await ground.open()
    others = ground.customers()
    calm = await others.load(OTHERS * capacity, seconds)
    ground.tell(f"one customer wants {NOISE * capacity:.0f} orders a second for {seconds:.0f} s")
    async with elsewhere(order_loudly, ground.addresses["order"], ground.draw(), NOISE * capacity, seconds) as loud:
        sent = await others.load(OTHERS * capacity, seconds)
    others.close()
    return Run(
        protected,
        {
            **noticed(calm, sent),
            "his orders served, %": loud.result(),
        },
        counted(sent),
        served_by_second(sent),
    )


async def order_loudly(address: tuple[str, int], draw: str, per_second: float, seconds: float) -> int:
    """How many percent of one customer's orders are served."""
    customer = OpenLoop(address, orders(draw, "the-loud-one"), SystemClock())
    sent = await customer.load(per_second, seconds)
    customer.close()
    return round(100 * sum(one.is_served for one in sent) / len(sent))


def judged(protected: Run, control: Run | None) -> Sequence[Check]:
    if control is None:
        return hardly_noticed(protected)
    twice = 2 * (protected.figures[WAIT] or 0)
    return [*hardly_noticed(protected), at_least("without it they wait", control.figures[WAIT], twice, " times")]


NOISY_NEIGHBOUR = Drill(
    "noisy-neighbour",
    "Who wants more than a fair share is refused before others wait.",
    {"order": "rates,limit"},
    run,
    judged,
)
