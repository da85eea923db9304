"""Compilation of a saga's declaration into the plan that the executor runs, as a saga, TCC or two-phase commit.

Every plan starts with a step that does nothing, whose compensation is `on_failure`. Every plan has exactly one pivot.
TCC and two-phase commit are sagas too: the tries or prepares are compensatable steps, the decision is the pivot, and
the confirms or commits are retriable steps. See docs/coordination.md.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from types import NoneType
from typing import Any

from dockyard.core.execution_mode import ExecutionMode
from dockyard.participant.barrier import Operation
from dockyard.payloads import Codec
from dockyard.saga.calls import Decision, LocalCall, Prefetch, RemoteCall, RunFactory
from dockyard.saga.definition import NOTHING_TO_UNDO, InvalidSagaDefinitionError, RetryPolicy, SagaPlan, Step, StepKind
from dockyard.saga.run import SagaRun
from dockyard.saga.steps import PHASE_PREFIXES, ActionStep, DeclaredStep
from dockyard.transaction import Transaction

Hook = Callable[[Transaction, SagaRun[Any]], Awaitable[None]]

# The step that records the decision if the application's pivot does not.
DECISION_STEPS = {
    ExecutionMode.IMMEDIATE: "decide",
    ExecutionMode.RESERVE: "decide-confirm",
    ExecutionMode.PREPARE: "decide-commit",
}
# The span name prefixes of an action's first phase and of its reversal.
PHASE_VERBS = {ExecutionMode.RESERVE: ("try", "cancel"), ExecutionMode.PREPARE: ("", "roll back")}


@dataclass(slots=True)
class Declaration:
    """The steps and hooks of a saga, which its TCC and two-phase commit variants share."""

    input_codec: Codec[Any]
    sensitive: tuple[str, ...]
    first_step: str
    retry: RetryPolicy
    completion_retry: RetryPolicy
    steps: list[DeclaredStep[Any]] = field(default_factory=list)
    on_failure: Hook | None = None
    on_abort: Hook | None = None
    prefetch: Prefetch | None = None
    open_group: str = ""
    is_compiled: bool = False


@dataclass(frozen=True, slots=True)
class Variant:
    """The name and the coordination protocol under which a declaration runs."""

    name: str
    version: int
    mode: ExecutionMode
    concurrency_max: int | None
    outage_wait_seconds: float = 0.0
    parallel_tries: bool = False


@dataclass(frozen=True, slots=True)
class CompiledSaga:
    """A saga's plan, with what the coordinator needs to start and abort its instances."""

    plan: SagaPlan
    mode: ExecutionMode
    declaration: Declaration
    new_run: RunFactory

    @property
    def is_abortable(self) -> bool:
        """False if the first declared step is a pivot in another system, which leaves nothing to decide."""
        return any(isinstance(step.do, LocalCall) and step.do.decision for step in self.plan.steps)

    @property
    def remote_calls(self) -> list[RemoteCall]:
        """The calls that the saga makes to participants if it completes."""
        return [step.do for step in self.plan.steps if isinstance(step.do, RemoteCall)]

    def check_decodable(self, stored_input: Any, results: Mapping[str, Any]) -> None:
        """Raise `InvalidRequestError` unless a saga's stored input and results match their declared types."""
        self.declaration.input_codec.from_json(stored_input)
        for step in self.declaration.steps:
            if step.result_codec.type is not NoneType and (name := step.name_in(self.mode)) in results:
                step.result_codec.from_json(results[name])


def compile_saga(declaration: Declaration, variant: Variant) -> CompiledSaga:
    """Build the plan of one variant of a saga, and close its declaration.

    Raises:
        InvalidSagaDefinitionError: If the saga could leave work half done or never finish.
    """
    if not declaration.steps:
        raise InvalidSagaDefinitionError(f"saga {variant.name} has no steps; declare them before `service.coordinator`")
    declaration.is_compiled = True
    for step in declaration.steps:
        step.is_compiled = True
    new_run = partial(SagaRun, declaration.input_codec, variant.mode)
    steps = tuple(_Compiler(declaration, variant, new_run).build_steps())
    plan = SagaPlan(variant.name, steps, variant.version, variant.concurrency_max, variant.outage_wait_seconds)
    return CompiledSaga(plan, variant.mode, declaration, new_run)


@dataclass(frozen=True, slots=True)
class _Compiler:
    declaration: Declaration
    variant: Variant
    new_run: RunFactory

    def build_steps(self) -> Iterator[Step]:
        before, pivots, after = ([s for s in self.declaration.steps if s.options.kind is kind] for kind in StepKind)
        held = [step for step in before if isinstance(step, ActionStep) and self._is_held(step)]
        if self.variant.mode is not ExecutionMode.IMMEDIATE and not held:
            raise self._error("has no action before its pivot, so there is nothing to hold or prepare")
        yield self._first_step()
        for step in before:
            yield self._first_phase(step) if isinstance(step, ActionStep) and step in held else self._plain_step(step)
        yield from self._pivot_steps(pivots[0] if pivots else None, is_first=not before)
        yield from map(self._second_phase, held)
        yield from map(self._plain_step, after)

    def _is_held(self, step: ActionStep[Any]) -> bool:
        return self.variant.mode is not ExecutionMode.IMMEDIATE and step.options.needs_compensation

    def _first_step(self) -> Step:
        name, on_failure = self.declaration.first_step, self.declaration.on_failure
        step = Step(name, LocalCall(self.new_run, name), NOTHING_TO_UNDO, undo_retry=self.declaration.completion_retry)
        if on_failure is None:
            return step
        # Recording the abort makes a later `Coordinator.abort` skip `on_abort`, which must not follow `on_failure`.
        undo = LocalCall(
            self.new_run,
            name,
            lambda tx, run, _: on_failure(tx, run),
            decision=Decision.ABORT,
            prefetch=self.declaration.prefetch,
        )
        return replace(step, undo=undo)

    def _plain_step(self, step: DeclaredStep[Any]) -> Step:
        options, declaration = step.options, self.declaration
        do, undo = step.build_calls(self.new_run, declaration.prefetch)
        if options.needs_compensation and undo is None:
            raise self._error(
                f"cannot compensate {step.name}: declare its `compensate` function, pass `compensate=False`,"
                " or move it after the pivot"
            )
        is_compensatable = options.kind is StepKind.COMPENSATABLE
        return Step(
            step.name,
            do,
            (undo if options.needs_compensation else NOTHING_TO_UNDO) if is_compensatable else None,
            options.kind,
            options.retry or (declaration.retry if is_compensatable else declaration.completion_retry),
            declaration.completion_retry,
            options.timeout_seconds,
            options.group,
        )

    def _first_phase(self, step: ActionStep[Any]) -> Step:
        mode = self.variant.mode
        tcc_group = "try" if self.variant.parallel_tries else step.options.group
        return replace(
            self._plain_step(step),
            name=step.name_in(mode),
            do=step.call(self.new_run, Operation.DO, mode),
            undo=step.call(self.new_run, Operation.UNDO, mode),
            # Prepares in parallel could deadlock across databases, where PostgreSQL cannot detect it.
            group=tcc_group if mode is ExecutionMode.RESERVE else "",
            do_verb=PHASE_VERBS[mode][0],
            undo_verb=PHASE_VERBS[mode][1],
        )

    def _second_phase(self, step: ActionStep[Any]) -> Step:
        prefix = PHASE_PREFIXES[self.variant.mode][1]
        return Step(
            f"{prefix}-{step.resource}",
            step.call(self.new_run, Operation.CONFIRM, self.variant.mode),
            kind=StepKind.RETRIABLE,
            retry=self.declaration.completion_retry,
            timeout_seconds=step.options.timeout_seconds,
            group=prefix,
        )

    def _pivot_steps(self, declared: DeclaredStep[Any] | None, *, is_first: bool) -> list[Step]:
        """Return the pivot, which records the decision to commit or follows a local step that does."""
        mode, name = self.variant.mode, DECISION_STEPS[self.variant.mode]
        decide = LocalCall(self.new_run, name, decision=Decision.COMMIT)
        if declared is None:
            return [Step(name, decide, kind=StepKind.PIVOT, retry=self.declaration.completion_retry)]
        pivot = self._plain_step(declared)
        if isinstance(pivot.do, LocalCall):
            pivot = replace(pivot, do=replace(pivot.do, decision=Decision.COMMIT))
            return [pivot if mode is ExecutionMode.IMMEDIATE else replace(pivot, name=name)]
        if mode is not ExecutionMode.IMMEDIATE:
            raise self._error(f"needs a local pivot to record its decision, but {pivot.name} runs in another system")
        # An abort cannot compete with a commit in another system, so aborts are refused from the step before it.
        return [pivot] if is_first else [Step(name, decide, NOTHING_TO_UNDO, retry=self.declaration.retry), pivot]

    def _error(self, problem: str) -> InvalidSagaDefinitionError:
        return InvalidSagaDefinitionError(f"saga {self.variant.name} {problem}")
