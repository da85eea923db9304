"""How long an order kept something from others, and how long it could be seen half done: from the records alone.

Every effect left a row in its service's barrier with the time at which its transaction began; the order's events have
their times as well, and all databases are of one server, so of one clock. An effect becomes visible at the end of its
transaction, so each time is early by the length of one transaction, some milliseconds.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime

STOCK_STEP = "deduct-stock"
STEPS = (STOCK_STEP, "charge", "book-shipment")
DO, UNDO, CONFIRM = "do", "undo", "confirm"
IMMEDIATE = "immediate"
CONFIRMED = "confirmed"


@dataclass(frozen=True, slots=True)
class StepOperation:
    """A barrier row. `refused`: its answer was no, so it changed nothing."""

    step: str
    operation: str
    mode: str
    at: datetime
    rejected: bool = False


@dataclass(slots=True)
class OrderLifecycle:
    """One order: when it was decided and how ("confirmed", "unconfirmed", or "" while it is open), and its effects."""

    order_id: str
    coordination: str
    placed_at: datetime
    decided_at: datetime | None = None
    decision: str = ""
    operations: list[StepOperation] = field(default_factory=list)

    def find_action(self, step: str) -> StepOperation | None:
        """The effect of this step that was had, held or prepared, or None."""
        return next(
            (item for item in self.operations if item.step == step and item.operation == DO and not item.rejected), None
        )

    def find_operation(self, step: str, operation: str) -> StepOperation | None:
        """What was said of the step afterwards, or None."""
        matches = (
            item for item in self.operations if item.step == step and item.operation == operation and not item.rejected
        )
        return next(matches, None)


def measure_stock_held_ms(lifecycle: OrderLifecycle) -> float | None:
    """How long stock was held, or locked in a prepared transaction; 0 when it was taken at once.

    None when no record tells: nothing was kept, it still is, or it was prepared and rolled back, which leaves no row.
    """
    action = lifecycle.find_action(STOCK_STEP)
    if action is None:
        return None
    if action.mode == IMMEDIATE:
        return 0.0
    release_times = [
        item.at
        for item in (lifecycle.find_operation(STOCK_STEP, CONFIRM), lifecycle.find_operation(STOCK_STEP, UNDO))
        if item is not None
    ]
    return _elapsed_ms(action.at, min(release_times)) if release_times else None


def measure_inconsistency_ms(lifecycle: OrderLifecycle) -> float | None:
    """How long services told different things of the order; None when they still do.

    The first thing that anybody can see of the outcome (stock that is gone, a charge, a booking, or the decision)
    begins it; the last one that makes them agree ends it. What is only held or prepared shows no outcome yet.
    """
    if lifecycle.decided_at is None or not all(_matches_decision(lifecycle, step) for step in STEPS):
        return None
    timestamps = [lifecycle.decided_at, *(at for step in STEPS for at in _get_visible_times(lifecycle, step))]
    return _elapsed_ms(min(timestamps), max(timestamps))


def _matches_decision(lifecycle: OrderLifecycle, step: str) -> bool:
    """Whether the step's last state is what the decision says."""
    action = lifecycle.find_action(step)
    if lifecycle.decision == CONFIRMED:
        return action is not None and (action.mode == IMMEDIATE or lifecycle.find_operation(step, CONFIRM) is not None)
    return action is None or lifecycle.find_operation(step, UNDO) is not None


def _get_visible_times(lifecycle: OrderLifecycle, step: str) -> Iterable[datetime]:
    """When something final of this step became visible, and when it was taken back."""
    action = lifecycle.find_action(step)
    if action is None:
        return
    confirm, undo = lifecycle.find_operation(step, CONFIRM), lifecycle.find_operation(step, UNDO)
    if action.mode == IMMEDIATE:
        yield action.at
    if confirm is not None:
        yield confirm.at
    if undo is not None and (action.mode == IMMEDIATE or confirm is not None):
        yield undo.at


def _elapsed_ms(start: datetime, end: datetime) -> float:
    return max((end - start).total_seconds(), 0.0) * 1000


def quantile(values: Sequence[float], fraction: float) -> float:
    """The smallest value that this share of the values does not exceed (nearest rank); 0 when there are none."""
    if not values:
        return 0.0
    ordered = sorted(values)
    return ordered[max(math.ceil(fraction * len(ordered)), 1) - 1]
