"""What ordinary customers notice of somebody who behaves badly."""

from collections.abc import Mapping, Sequence

from dockyard.drill.open_loop import Outcome, Sent, p99_ms
from dockyard.drill.report import Check, Run, at_least, at_most

# Of the capacity: so few come that nobody waits for anybody.
OTHERS = 0.2

WAIT, SERVED = "others wait times as long", "others served, %"


def noticed(calm: Sequence[Sent], bothered: Sequence[Sent]) -> Mapping[str, float]:
    """On a calm day, and on the day in question; both are to be equally long, or their tails are not alike."""
    calm_ms, bothered_ms = p99_ms(calm, *Outcome), p99_ms(bothered, *Outcome)
    return {
        "others, p99 on a calm day, ms": calm_ms,
        "others, p99 now, ms": bothered_ms,
        WAIT: round(bothered_ms / max(calm_ms, 1), 2),
        SERVED: round(100 * sum(one.is_served for one in bothered) / len(bothered)),
    }


def hardly_noticed(protected: Run) -> Sequence[Check]:
    return [
        at_most("others wait, against a calm day", protected.figures[WAIT], 1.5, " times"),
        at_least("others are served", protected.figures[SERVED], 99, " %"),
    ]
