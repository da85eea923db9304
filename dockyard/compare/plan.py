"""The schedule of `dockyard compare`: every coordination mode places the same orders, in interleaved slices.

Interleaving spreads background load on the machine over all modes. Each mode runs in each position of a round equally
often.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from dockyard.load.order_generator import CoordinationMode
from libs.kernel.errors import InvalidRequestError

COORDINATION_MODES = tuple(mode.value for mode in CoordinationMode)
ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE = COORDINATION_MODES
# The modes that guarantee a consistent outcome. Naive mode is the control and is expected to fail.
GUARANTEED_MODES = frozenset(COORDINATION_MODES) - {NAIVE}

DEFAULT_CONCURRENCY = 64
# Several times the number of clients, so that ramp-up and ramp-down are a small part of a slice.
ORDERS_PER_SLICE = 400
WARM_UP_ORDERS = 128
# The number of extra orders placed while services are killed, as a share of the measured orders.
FAULT_SHARE = 0.1
FAULT_ORDERS_MIN, FAULT_ORDERS_MAX = 40, 400
# How long a client waits for one order. An abandoned naive order never finishes, so its timeout is short.
ORDER_TIMEOUT_SECONDS, NAIVE_ORDER_TIMEOUT_SECONDS = 90.0, 15.0


@dataclass(frozen=True, slots=True)
class ComparisonPlan:
    """The parameters of a comparison: coordination modes, orders per mode, random seed and concurrent clients."""

    modes: tuple[str, ...]
    orders: int
    seed: int
    customers: int = DEFAULT_CONCURRENCY

    @property
    def warm_up_orders(self) -> int:
        """The number of unmeasured orders per mode, placed first to open connections and prepare statements."""
        return min(WARM_UP_ORDERS, self.orders)

    @property
    def fault_orders(self) -> int:
        """The number of orders per coordination mode that are placed while services are killed."""
        return min(max(int(self.orders * FAULT_SHARE), FAULT_ORDERS_MIN), FAULT_ORDERS_MAX)

    @property
    def rounds(self) -> int:
        """The number of measurement rounds: a multiple of the number of modes, so that their rotation is complete."""
        cycles = max(round(self.orders / (ORDERS_PER_SLICE * len(self.modes))), 1)
        return cycles * len(self.modes)


@dataclass(frozen=True, slots=True)
class PlannedLoadSlice:
    """The number of orders that one coordination mode places in one measurement round."""

    round_number: int
    coordination: str
    orders: int


def parse_modes(text: str) -> tuple[str, ...]:
    """Parse a comma-separated list of coordination modes, preserving their order and dropping duplicates.

    Raises:
        InvalidRequestError: If the list is empty or contains an unknown mode.
    """
    modes = tuple(dict.fromkeys(part.strip() for part in text.split(",") if part.strip()))
    unknown = [mode for mode in modes if mode not in COORDINATION_MODES]
    if unknown or not modes:
        problem = f"unknown coordination mode {unknown[0]!r}" if unknown else "no coordination mode given"
        raise InvalidRequestError(f"{problem}: choose from {', '.join(COORDINATION_MODES)}")
    return modes


def plan_slices(plan: ComparisonPlan) -> list[PlannedLoadSlice]:
    """Return a comparison's measurement slices in running order. Each mode's slices add up to `plan.orders`."""
    sizes = split_evenly(plan.orders, plan.rounds)
    slices = []
    for round_number, size in enumerate(sizes):
        for mode in rotate_modes(plan.modes, round_number):
            if size:
                slices.append(PlannedLoadSlice(round_number, mode, size))
    return slices


def split_evenly(total: int, parts: int) -> list[int]:
    """Split `total` into `parts` integers that differ by at most one, largest first."""
    size, remainder = divmod(total, parts)
    return [size + (index < remainder) for index in range(parts)]


def rotate_modes(modes: Sequence[str], round_number: int) -> list[str]:
    """Return the order in which the coordination modes run in the given measurement round.

    Each round starts with a different mode, and every second cycle of rounds is reversed, so that a mode does not
    always follow the same one.
    """
    cycle, start = divmod(round_number, len(modes))
    order = list(modes[start:]) + list(modes[:start])
    return order[::-1] if cycle % 2 else order


def get_order_timeout_seconds(coordination: str) -> float:
    """Return how long a client waits for an order in this coordination mode to finish."""
    return ORDER_TIMEOUT_SECONDS if coordination in GUARANTEED_MODES else NAIVE_ORDER_TIMEOUT_SECONDS
