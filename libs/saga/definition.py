"""A saga is data: steps with what they do, what undoes them, and how long to insist. Checked when it is made.

Kinds follow the literature (Garcia-Molina and Salem, "Sagas", SIGMOD 1987; Richardson, "Microservices Patterns",
ch. 4): compensatable steps can be undone, the pivot decides, retriable steps after it must succeed in the end.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from itertools import groupby
from typing import Any, Final, Literal

import msgspec

from libs.participant.barrier import ExecutionMode, Operation

ATTEMPTS_MAX = 1000
DURATION_SECONDS_MAX = 3600.0


class StepKind(StrEnum):
    COMPENSATABLE = "compensatable"
    PIVOT = "pivot"
    RETRIABLE = "retriable"


class _NoCompensation(Enum):
    TO_UNDO = auto()


# Says that a compensatable step leaves nothing behind (a question, a check): nothing is sent when the saga goes back.
NOTHING_TO_UNDO: Final = _NoCompensation.TO_UNDO


class InvalidSagaError(ValueError):
    """The definition could leave something half-done, or never end; raised where the saga is defined."""


class Command(msgspec.Struct, frozen=True):
    """What a participant is asked: which effect of its own it is to have, confirm or undo, and in what mode.

    The `body` says what is to be had; what ends an effect needs none.
    """

    participant: str
    name: str
    transaction_id: str
    body: Any = None
    operation: Operation = Operation.DO
    mode: ExecutionMode = ExecutionMode.IMMEDIATE

    def __str__(self) -> str:
        return f"{self.operation} {self.name}"


# Made from the saga's input and the results of the steps done so far, by step name.
CommandFactory = Callable[[Any, Mapping[str, Any]], Command]


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """Retry policy of a step: exponential backoff from `first_delay_seconds` up to `delay_seconds_max`.

    `attempts_max` limits the attempts that a reachable participant fails. Before the pivot it also limits, with a
    separate count, the attempts that find the participant absent.
    """

    attempts_max: int = 10
    first_delay_seconds: float = 0.1
    delay_seconds_max: float = 5.0

    def delay_seconds(self, attempt: int) -> float:
        """The wait before this attempt; none before the first."""
        if attempt <= 1:
            return 0.0
        return min(self.first_delay_seconds * 2.0 ** min(attempt - 2, 30), self.delay_seconds_max)


@dataclass(frozen=True, slots=True)
class Step:
    """One step. Neighbouring steps with the same non-empty `group` run in parallel.

    Giving a do up is cheap, giving an undo up costs an operator's attention: undos are tried for longer.
    `do_verb` and `undo_verb` precede the name in traces, as in `compensate charge`.
    """

    name: str
    do: CommandFactory
    undo: CommandFactory | Literal[_NoCompensation.TO_UNDO] | None = None
    kind: StepKind = StepKind.COMPENSATABLE
    retry: RetryPolicy = RetryPolicy()
    undo_retry: RetryPolicy = RetryPolicy(attempts_max=60, delay_seconds_max=2.0)
    timeout_seconds: float = 5.0
    group: str = ""
    do_verb: str = ""
    undo_verb: str = "compensate"

    @property
    def compensation(self) -> CommandFactory | None:
        """What undoes it, if anything is to be sent at all."""
        return None if self.undo is NOTHING_TO_UNDO else self.undo


StepGroup = tuple[Step, ...]


@dataclass(frozen=True, slots=True)
class Saga:
    """Steps in order: compensatable ones, then at most one pivot, then retriable ones. Raises BadSaga.

    Of one with `concurrency_max` no more run at once; the others wait their turn with nothing begun. For `patience_seconds`
    it waits for a participant that is away, also before the pivot: for sagas whose steps keep nothing from others.
    """

    name: str
    steps: tuple[Step, ...]
    version: int = 1
    concurrency_max: int | None = None
    outage_wait_seconds: float = 0.0
    _groups: tuple[StepGroup, ...] = field(init=False, repr=False, compare=False)
    _by_name: Mapping[str, Step] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        grouped = groupby(self.steps, key=_group_key)
        # Asked at every step of every saga: worked out once.
        object.__setattr__(self, "_groups", tuple(tuple(steps) for _, steps in grouped))
        object.__setattr__(self, "_by_name", {step.name: step for step in self.steps})
        problems = _find_problems(self)
        if problems:
            raise InvalidSagaError(f"saga {self.name}: {'; '.join(problems)}")

    def groups(self) -> tuple[StepGroup, ...]:
        """The steps as they run: one after another, those of one group together."""
        return self._groups

    def step(self, name: str) -> Step:
        return self._by_name[name]


def _group_key(step: Step) -> tuple[str, str]:
    """What a step shares with those it runs together with: a group's name, or nothing but its own."""
    return (step.group, "") if step.group else ("", step.name)


def _find_problems(saga: Saga) -> list[str]:
    return [*_find_structure_problems(saga), *(problem for step in saga.steps for problem in _find_step_problems(step))]


def _find_structure_problems(saga: Saga) -> list[str]:
    names = [step.name for step in saga.steps]
    order = [list(StepKind).index(step.kind) for step in saga.steps]
    groups = saga.groups()
    keys = [_group_key(group[0]) for group in groups]
    problems = []
    if not saga.steps:
        problems.append("it has no step")
    if saga.concurrency_max is not None and saga.concurrency_max < 1:
        problems.append("none of it may run")
    if not (math.isfinite(saga.outage_wait_seconds) and 0 <= saga.outage_wait_seconds <= DURATION_SECONDS_MAX):
        problems.append("its patience has no limit")
    if len(set(names)) != len(names):
        problems.append("two steps have one name")
    if order != sorted(order):
        problems.append("its steps are not in the order compensatable, pivot, retriable")
    if sum(step.kind is StepKind.PIVOT for step in saga.steps) > 1:
        problems.append("it has two pivots, but only one step can decide")
    if len(set(keys)) != len(keys):
        problems.append("the steps of a group do not stand together")
    if any(len({step.kind for step in group}) > 1 for group in groups):
        problems.append("a group mixes kinds")
    return problems


def _find_step_problems(step: Step) -> list[str]:
    problems = []
    if not step.name or ":" in step.name or "." in step.name:
        problems.append(f"step name {step.name!r} is empty or holds a colon or dot")
    if step.kind is StepKind.COMPENSATABLE and step.undo is None:
        problems.append(f"step {step.name} is compensatable and has no undo")
    if step.kind is not StepKind.COMPENSATABLE and step.undo is not None:
        problems.append(f"step {step.name} is {step.kind} and is never undone, yet has an undo")
    for retry in (step.retry, step.undo_retry):
        if not 1 <= retry.attempts_max <= ATTEMPTS_MAX:
            problems.append(f"step {step.name} has no limit of attempts between 1 and {ATTEMPTS_MAX}")
        delays = (retry.first_delay_seconds, retry.delay_seconds_max)
        if not all(math.isfinite(delay) and 0 <= delay <= DURATION_SECONDS_MAX for delay in delays):
            problems.append(f"step {step.name} has a delay without limit")
    if not (math.isfinite(step.timeout_seconds) and 0 < step.timeout_seconds <= DURATION_SECONDS_MAX):
        problems.append(f"step {step.name} has no time limit")
    return problems
