"""From one customer to many: they take turns, so that whatever else the machine does falls on all of them."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from statistics import median
from typing import Any, TypeVar, cast

from dockyard.load.databases import DatabaseWork
from dockyard.load.floor import Floor
from dockyard.load.machine import describe
from dockyard.load.measure import POSTGRES, Bench, Figures, Target
from dockyard.load.orders import Lines
from libs.runtime.clock import Clock

T = TypeVar("T")

# How many customers there are, and what they order.
RUNGS = ((1, Lines.ONE), (16, Lines.ONE), (64, Lines.ONE), (64, Lines.TPCC))
# Of each rung before the first round.
WARM_UP_SECONDS = 1.5
FLOOR_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class LadderPlan:
    """How the orders are coordinated, how often each rung has its turn, and for how long."""

    coordination: str
    rounds: int
    seconds: float
    seed: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Rung(Figures):
    """Each figure is the median of all rounds; `failed` is how many orders had no end in any of them.

    `baseline` is what four bare commits cost in between, where that can be measured.
    """

    concurrency: int
    lines: str
    orders_per_s_by_round: tuple[float, ...]
    baseline: Floor | None


@dataclass(frozen=True, slots=True)
class Ladder:
    """`databases_idle_per_s` is what all databases do for nobody: part of what they did for the orders."""

    coordination: str
    rounds: int
    levels: Sequence[Rung]
    databases_idle_per_s: DatabaseWork
    commits_before_response: float | None
    violations: int
    violations_by_coordination: Mapping[str, int]
    machine: Mapping[str, str | int | float]

    @property
    def failed(self) -> int:
        return sum(rung.failed for rung in self.levels)


async def climb(plan: LadderPlan, target: Target, clock: Clock, tell: Callable[[str], None]) -> Ladder:
    """Measures a platform that is up, and audits it afterwards.

    Raises Invalid when it does not take orders of this style.
    """
    bench = Bench(target, plan.coordination, plan.seed, clock, tell)
    idle = await bench.open()
    tell("warming up")
    for concurrency, lines in RUNGS:
        await bench.load(concurrency, lines, WARM_UP_SECONDS)
    before_answer = await bench.commits_before_response()
    measured: list[list[Figures]] = [[] for _ in RUNGS]
    floors: list[list[Floor]] = [[] for _ in RUNGS]
    for turn in range(plan.rounds * len(RUNGS)):
        at = turn % len(RUNGS)
        concurrency, lines = RUNGS[at]
        figures = await bench.measure(concurrency, lines, plan.seconds)
        measured[at].append(figures)
        if POSTGRES in target.pids:
            floors[at].append(await bench.floor(concurrency, FLOOR_SECONDS))
        place = f"[{turn + 1}/{plan.rounds * len(RUNGS)}]"
        tell(f"{place} {customers(concurrency, lines)}: {figures.orders_per_s:.0f} orders a second")
    report = await bench.audit()
    return Ladder(
        plan.coordination,
        plan.rounds,
        [rung(*load, measured[at], floors[at]) for at, load in enumerate(RUNGS)],
        idle,
        before_answer,
        len(report.violations),
        report.by_coordination(),
        describe(),
    )


def customers(concurrency: int, lines: str) -> str:
    """A rung in words."""
    return f"{concurrency} customer{'s' if concurrency > 1 else ''}{'' if lines == Lines.ONE else f', {lines} lines'}"


def rung(concurrency: int, lines: str, rounds: Sequence[Figures], floors: Sequence[Floor]) -> Rung:
    """From what each round showed."""
    medians = middle(rounds).by_name() | {"failed": sum(one.failed for one in rounds)}
    return Rung(
        **medians,
        concurrency=concurrency,
        lines=lines,
        orders_per_s_by_round=tuple(one.orders_per_s for one in rounds),
        baseline=middle(floors) if floors else None,
    )


def middle(values: Sequence[T]) -> T:
    """The median of numbers; of mappings and records the median of each of their values, absent ones being 0."""
    first: Any = values[0]
    if isinstance(first, int | float):
        return cast(T, round(median(cast(Sequence[float], values)), 3))
    if isinstance(first, Mapping):
        keys = dict.fromkeys(key for one in cast(Sequence[Mapping[str, Any]], values) for key in one)
        return cast(T, {key: middle([one.get(key, 0) for one in cast(Any, values)]) for key in keys})
    names = [one.name for one in fields(first)]
    return cast(T, replace(first, **{name: middle([getattr(one, name) for one in values]) for name in names}))
