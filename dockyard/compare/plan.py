"""Who is measured when: every style places the same orders, in slices that take turns.

A noisy minute of the machine then falls on all styles, and each of them stands in each place of a round equally often.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from dockyard.load.order_generator import CoordinationMode
from libs.kernel.errors import InvalidRequestError

COORDINATION_MODES = tuple(mode.value for mode in CoordinationMode)
ORCHESTRATED, CHOREOGRAPHED, TCC, TWO_PHASE, NAIVE = COORDINATION_MODES
# Those that promise something; naive is the control that must fail.
GUARANTEED_MODES = frozenset(COORDINATION_MODES) - {NAIVE}

DEFAULT_CONCURRENCY = 64
# Several times as many orders as there are customers: else a slice would be little but its first and its last ones.
ORDERS_PER_SLICE = 400
WARM_UP_ORDERS = 128
# Of the orders of a style, so many more are placed while services are killed.
FAULT_SHARE = 0.1
FAULT_ORDERS_MIN, FAULT_ORDERS_MAX = 40, 400
# How long a customer waits for one order. A style that promises an end is believed for long; naive never ends.
ORDER_TIMEOUT_SECONDS, NAIVE_ORDER_TIMEOUT_SECONDS = 90.0, 15.0


@dataclass(frozen=True, slots=True)
class ComparisonPlan:
    """A comparison: which styles, how many measured orders of each, drawn from which seed, by how many customers."""

    modes: tuple[str, ...]
    orders: int
    seed: int
    customers: int = DEFAULT_CONCURRENCY

    @property
    def warm_up_orders(self) -> int:
        """Orders of each style before anything is measured: connections open, statements are prepared."""
        return min(WARM_UP_ORDERS, self.orders)

    @property
    def fault_orders(self) -> int:
        """Orders of each style that are placed while services are killed."""
        return min(max(int(self.orders * FAULT_SHARE), FAULT_ORDERS_MIN), FAULT_ORDERS_MAX)

    @property
    def rounds(self) -> int:
        """A multiple of the number of styles, so that each stands in each place equally often."""
        cycles = max(round(self.orders / (ORDERS_PER_SLICE * len(self.modes))), 1)
        return cycles * len(self.modes)


@dataclass(frozen=True, slots=True)
class MeasurementSlice:
    """One style's turn in a round: so many orders."""

    round_number: int
    coordination: str
    orders: int


def parse_modes(text: str) -> tuple[str, ...]:
    """The styles of a comma-separated list, each once, in the order given. Raises Invalid."""
    modes = tuple(dict.fromkeys(part.strip() for part in text.split(",") if part.strip()))
    unknown = [mode for mode in modes if mode not in COORDINATION_MODES]
    if unknown or not modes:
        problem = f"there is no style {unknown[0]!r}" if unknown else "no style is named"
        raise InvalidRequestError(f"{problem}; the styles are {', '.join(COORDINATION_MODES)}")
    return modes


def plan_slices(plan: ComparisonPlan) -> list[MeasurementSlice]:
    """Every slice in the order in which they run; a style's slices add up to the plan's orders."""
    sizes = split_evenly(plan.orders, plan.rounds)
    slices = []
    for round_number, size in enumerate(sizes):
        for mode in rotate_modes(plan.modes, round_number):
            if size:
                slices.append(MeasurementSlice(round_number, mode, size))
    return slices


def split_evenly(total: int, parts: int) -> list[int]:
    """`total` in so many parts that differ by one at most, the larger ones first."""
    size, remainder = divmod(total, parts)
    return [size + (index < remainder) for index in range(parts)]


def rotate_modes(modes: Sequence[str], round_number: int) -> list[str]:
    """The styles, beginning with another one in every round; every other cycle of rounds runs backwards.

    So no style always comes after the same one.
    """
    cycle, start = divmod(round_number, len(modes))
    order = list(modes[start:]) + list(modes[:start])
    return order[::-1] if cycle % 2 else order


def get_order_timeout_seconds(coordination: str) -> float:
    """How long a customer waits for the end of an order of this style."""
    return ORDER_TIMEOUT_SECONDS if coordination in GUARANTEED_MODES else NAIVE_ORDER_TIMEOUT_SECONDS
