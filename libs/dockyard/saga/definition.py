"""The plan that the executor runs for a saga: steps with their actions, compensations, retry policies and timeouts.

`dockyard.saga.compiler` builds it from a `Saga`, and it is validated when it is created. The step kinds follow
Garcia-Molina and Salem, "Sagas", SIGMOD 1987, and Richardson, "Microservices Patterns", ch. 4. See docs/coordination.md
and ADR 5.
"""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from itertools import groupby
from typing import Any, Final, Literal

import msgspec

from dockyard.core.execution_mode import ExecutionMode
from dockyard.participant.action import Action
from dockyard.participant.barrier import Operation

ATTEMPTS_MAX = 1000
DURATION_SECONDS_MAX = 3600.0


class StepKind(StrEnum):
    """The role of a step in a saga, which determines what happens when the step fails.

    Attributes:
        COMPENSATABLE: Runs before the pivot, and is compensated if the saga aborts.
        PIVOT: The point of no return. Once it has succeeded, the saga is never compensated.
        RETRIABLE: Runs after the pivot, and must succeed eventually.
    """

    COMPENSATABLE = "compensatable"
    PIVOT = "pivot"
    RETRIABLE = "retriable"


class _NoCompensationSentinel(Enum):
    TO_UNDO = auto()


# The `Step.undo` of a compensatable step without side effects, such as a check. No compensation is sent for it.
NOTHING_TO_UNDO: Final = _NoCompensationSentinel.TO_UNDO


class InvalidSagaDefinitionError(ValueError):
    """Error raised when a saga is defined in a way that could leave work half done or never finish."""


class SagaCommand(msgspec.Struct, frozen=True):
    """A saga's request to a participating service to apply, confirm or compensate one action.

    Attributes:
        participant: The name of the participant that receives the command.
        name: The name of this call, which is normally the name of the action.
        transaction_id: Together with `name` and `operation`, the key that makes the command idempotent.
        body: The arguments of the action. A confirm or a compensation needs none.
        operation: Do, confirm or undo.
        mode: Determines if the action is applied at once, held (TCC) or prepared (two-phase commit).
        action: The contract that encodes the body and decodes the result. Required for a remote participant.
        needs_compensation: True if the saga may have to compensate the action, so the participant must be able to.
    """

    participant: str
    name: str
    transaction_id: str
    body: Any = None
    operation: Operation = Operation.DO
    mode: ExecutionMode = ExecutionMode.IMMEDIATE
    action: Action[Any, Any] | None = None
    needs_compensation: bool = False

    def __str__(self) -> str:
        return f"{self.operation} {self.name}"


# Builds a command from the saga's id, its input and the results of the completed steps, keyed by step name.
CommandFactory = Callable[[str, Any, Mapping[str, Any]], SagaCommand]


@dataclass(frozen=True, slots=True)
class RetryPolicy:
    """The retry policy of a saga step: exponential backoff from `first_delay_seconds` to `delay_seconds_max`.

    Attributes:
        attempts_max: The number of attempts that may fail at a reachable participant. Before the pivot it also limits,
            with a separate count, the attempts that find the participant unreachable.
        first_delay_seconds: The delay before the second attempt. Each further delay is twice as long.
        delay_seconds_max: The longest delay.
    """

    attempts_max: int = 10
    first_delay_seconds: float = 0.1
    delay_seconds_max: float = 5.0

    def delay_seconds(self, attempt: int) -> float:
        """Return the seconds of exponential backoff before an attempt of a saga step. Attempt 1 has no delay."""
        if attempt <= 1:
            return 0.0
        return min(self.first_delay_seconds * 2.0 ** min(attempt - 2, 30), self.delay_seconds_max)


@dataclass(frozen=True, slots=True)
class Step:
    """One step of a saga: an action, its compensation, and their retry policies and timeout.

    Attributes:
        name: Unique within the saga, without colons or dots.
        do: Builds the command of the action.
        undo: Builds the command of the compensation. A compensatable step must set this, if only to `NOTHING_TO_UNDO`.
            Other steps must not.
        kind: Compensatable, pivot or retriable.
        retry: The retry policy of the action.
        undo_retry: The retry policy of the compensation. The default allows more attempts than that of `retry`, because
            an exhausted compensation parks the saga and needs an operator.
        timeout_seconds: The timeout of each attempt.
        group: Adjacent steps with the same non-empty group run in parallel.
        do_verb: The prefix of the action's span name.
        undo_verb: The prefix of the compensation's span name, as in `compensate reserve-room`.
    """

    name: str
    do: CommandFactory
    undo: CommandFactory | Literal[_NoCompensationSentinel.TO_UNDO] | None = None
    kind: StepKind = StepKind.COMPENSATABLE
    retry: RetryPolicy = RetryPolicy()
    undo_retry: RetryPolicy = RetryPolicy(attempts_max=60, delay_seconds_max=2.0)
    timeout_seconds: float = 5.0
    group: str = ""
    do_verb: str = ""
    undo_verb: str = "compensate"

    @property
    def compensation(self) -> CommandFactory | None:
        """The factory of the step's compensation command, or None if the step sends no compensation."""
        return None if self.undo is NOTHING_TO_UNDO else self.undo


StepGroup = tuple[Step, ...]


@dataclass(frozen=True, slots=True)
class SagaPlan:
    """The plan of a saga: compensatable steps, then at most one pivot, then retriable steps.

    Attributes:
        name: The name under which instances are stored.
        steps: The steps in execution order.
        version: Stored with each instance, which always runs on the version that it started with.
        concurrency_max: The maximum number of instances that run at once in one process. The others wait before their
            first step.
        outage_wait_seconds: How long after the start of a run the saga keeps waiting for an unreachable participant
            before the pivot, beyond the step's retry limit. Use it only if the steps hold nothing that other
            transactions need.

    Raises:
        InvalidSagaDefinitionError: If the definition is invalid. The message lists every problem.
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
        # Computed once, because every step of every saga instance reads them.
        object.__setattr__(self, "_groups", tuple(tuple(steps) for _, steps in grouped))
        object.__setattr__(self, "_by_name", {step.name: step for step in self.steps})
        problems = _find_problems(self)
        if problems:
            raise InvalidSagaDefinitionError(f"saga {self.name}: {'; '.join(problems)}")

    def groups(self) -> tuple[StepGroup, ...]:
        """Return the saga's step groups in execution order. The steps within a group run in parallel."""
        return self._groups

    def step(self, name: str) -> Step:
        """Look up a step of the saga definition by its name, or raise `KeyError` if there is none."""
        return self._by_name[name]


def _group_key(step: Step) -> tuple[str, str]:
    """Return the key that groups saga steps: equal for steps that run in parallel, and unique for any other."""
    return (step.group, "") if step.group else ("", step.name)


def _find_problems(saga: SagaPlan) -> list[str]:
    return [*_find_structure_problems(saga), *(problem for step in saga.steps for problem in _find_step_problems(step))]


def _find_structure_problems(saga: SagaPlan) -> list[str]:
    names = [step.name for step in saga.steps]
    ranks = [list(StepKind).index(step.kind) for step in saga.steps]
    groups = saga.groups()
    keys = [_group_key(group[0]) for group in groups]
    problems = []
    if not saga.steps:
        problems.append("at least one step is required")
    if saga.concurrency_max is not None and saga.concurrency_max < 1:
        problems.append(f"concurrency_max must be at least 1, not {saga.concurrency_max}")
    if not (math.isfinite(saga.outage_wait_seconds) and 0 <= saga.outage_wait_seconds <= DURATION_SECONDS_MAX):
        problems.append(f"outage_wait_seconds must be 0 to {DURATION_SECONDS_MAX:g}, not {saga.outage_wait_seconds}")
    if len(set(names)) != len(names):
        problems.append("step names must be unique")
    if ranks != sorted(ranks):
        problems.append("steps must be in the order compensatable, pivot, retriable")
    if sum(step.kind is StepKind.PIVOT for step in saga.steps) > 1:
        problems.append("at most one step may be the pivot")
    if len(set(keys)) != len(keys):
        problems.append("the steps of a group must be adjacent")
    if any(len({step.kind for step in group}) > 1 for group in groups):
        problems.append("the steps of a group must have the same kind")
    return problems


def _find_step_problems(step: Step) -> list[str]:
    problems = []
    if not step.name or ":" in step.name or "." in step.name:
        problems.append(f"step name {step.name!r} must not be empty or contain a colon or dot")
    if step.kind is StepKind.COMPENSATABLE and step.undo is None:
        problems.append(f"step {step.name} is compensatable and needs an undo (or NOTHING_TO_UNDO)")
    if step.kind is not StepKind.COMPENSATABLE and step.undo is not None:
        problems.append(f"step {step.name} is {step.kind} and must not have an undo")
    for retry in (step.retry, step.undo_retry):
        if not 1 <= retry.attempts_max <= ATTEMPTS_MAX:
            problems.append(f"step {step.name}: attempts_max must be 1 to {ATTEMPTS_MAX}, not {retry.attempts_max}")
        delays = (retry.first_delay_seconds, retry.delay_seconds_max)
        if not all(math.isfinite(delay) and 0 <= delay <= DURATION_SECONDS_MAX for delay in delays):
            problems.append(f"step {step.name}: retry delays must be 0 to {DURATION_SECONDS_MAX:g} seconds")
    if not (math.isfinite(step.timeout_seconds) and 0 < step.timeout_seconds <= DURATION_SECONDS_MAX):
        problems.append(f"step {step.name}: timeout_seconds must be above 0 and at most {DURATION_SECONDS_MAX:g}")
    return problems
