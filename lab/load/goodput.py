"""The goodput of an open-loop load test: the rate of orders that finish in time."""

from collections import Counter
from collections.abc import Sequence
from statistics import fmean

lazy from lab.load.open_loop import RequestSample

# The start of a load is not counted: until its queues have filled, even an unprotected platform responds in time.
RAMP_UP_SECONDS = 5
# A shorter overload can end before the goodput collapses.
MIN_OVERLOAD_SECONDS = 35


def count_goodput_by_second(samples: Sequence[RequestSample], seconds: int) -> list[int]:
    """Count the orders that finished in time, for each second of a load that lasted `seconds`.

    An order counts in the second in which it finished. Orders that finished after the load are left out.
    """
    served = [sample for sample in samples if sample.is_served]
    counts = Counter(int(sample.offset_seconds + sample.latency_seconds) for sample in served)
    return [counts[second] for second in range(seconds)]


def steady_goodput(goodput_by_second: Sequence[int]) -> float:
    """Return the mean goodput after the first `RAMP_UP_SECONDS`, in orders/s."""
    return fmean(goodput_by_second[RAMP_UP_SECONDS:])
