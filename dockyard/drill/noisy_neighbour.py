"""Drill: one customer sends more orders than the platform can handle, while the others keep ordering."""

from dockyard.drill.drill import Drill
from dockyard.drill.elsewhere import elsewhere
from dockyard.drill.ground import Ground, orders
from dockyard.drill.open_loop import OpenLoop, Outcome, counted, p99_ms, served_by_second, unserved_percent
from dockyard.drill.report import AtMost, LowerThanControl, Run
from libs.runtime.clock import SystemClock

# The load of the noisy customer and of all the others, as multiples of the capacity.
NOISE, OTHERS = 1.2, 0.2
# At first the noisy customer still has its whole quota, so these seconds are reported separately.
ONSET_SECONDS = 5.0
P99 = "other customers' p99, ms"
P99_FACTOR = "other customers' p99 / their p99 without noise"
UNSERVED = "other customers not served, %"


async def run(ground: Ground, seconds: float, *, protected: bool) -> Run:
    """Measure the other customers for `seconds` without the noisy one, and for `seconds` after its onset."""
    capacity = await ground.open()
    others = ground.customers()
    quiet = await others.load(OTHERS * capacity, seconds)
    noise_seconds = ONSET_SECONDS + seconds
    ground.tell(f"one customer sends {NOISE * capacity:.0f} orders/s for {noise_seconds:.0f} s")
    address = ground.addresses["order"]
    async with elsewhere(send_noise, address, ground.draw(), NOISE * capacity, noise_seconds) as noise:
        sent = await others.load(OTHERS * capacity, noise_seconds)
    others.close()
    quiet_ms, noisy_ms = p99_ms(quiet, *Outcome), p99_ms([one for one in sent if one.at >= ONSET_SECONDS], *Outcome)
    return Run(
        protected,
        {
            "other customers' p99 without noise, ms": quiet_ms,
            "other customers' p99 at the onset, ms": p99_ms([one for one in sent if one.at < ONSET_SECONDS], *Outcome),
            P99: noisy_ms,
            P99_FACTOR: round(noisy_ms / quiet_ms, 1),
            UNSERVED: unserved_percent(sent),
            "noisy customer's orders not served, %": noise.result(),
        },
        counted(sent),
        served_by_second(sent),
    )


async def send_noise(address: tuple[str, int], draw: str, per_second: float, seconds: float) -> float:
    """Send one customer's orders, and return the percentage that was not served."""
    customer = OpenLoop(address, orders(draw, "noisy-customer"), SystemClock())
    sent = await customer.load(per_second, seconds)
    customer.close()
    return unserved_percent(sent)


NOISY_NEIGHBOUR = Drill(
    "noisy-neighbour",
    "A customer that exceeds its rate limit is rejected, and the other customers are still served quickly.",
    run,
    budgets=[AtMost(P99_FACTOR, 3), AtMost(UNSERVED, 1)],
    comparison=LowerThanControl(P99),
    without={"order": "rate-limit,concurrency-limit"},
)
