"""Execution of a single attempt of a saga step, with a timeout and with the outcome as a log entry."""

import asyncio
from collections.abc import Mapping
from typing import Any, Protocol

import msgspec
from opentelemetry import trace

from dockyard.errors import DockyardError, InDoubtError, RejectedError
from dockyard.payloads import SAGA_VALUE_BYTES_MAX, check_size, to_safe_text
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.clock import Clock
from dockyard.runtime.failpoints import failpoint
from dockyard.saga.definition import CommandFactory, SagaCommand, SagaPlan, Step
from dockyard.saga.failure_classifier import FailureClassifier
from dockyard.saga.log import SagaInstance, contains_nul
from dockyard.saga.log_entries import AnyLogEntry, FaultKind, StepDone, StepFailed, StepRejected, UndoDone, UndoFailed
from dockyard.saga.state_machine import RunStepInstruction, SagaState, UndoStepInstruction
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import record_error

log = get_logger(__name__)


class CommandContext(msgspec.Struct, frozen=True):
    """The metadata of one attempt of a saga command, such as the attempt number and the deadline.

    For a compensation, `undo_code` and `undo_message` give the reason why the saga compensates.
    """

    saga_id: str
    step: str
    operation: str
    attempt: int
    deadline: Deadline
    undo_code: str = ""
    undo_message: str = ""


class SagaParticipant(Protocol):
    """The interface through which a saga sends commands to a local or remote service."""

    async def execute(self, command: SagaCommand, context: CommandContext) -> Any:
        """Execute a saga command idempotently, and return a JSON-serialisable result.

        Results and rejections are stored, so a duplicate gets the same response. If a compensation arrives before its
        action, the action must not be applied.

        Raises:
            RejectedError: If the participant rejects the command. `is_stored` tells if that holds for all attempts.
            UnavailableError: If the command had no effect and can be retried.
            InDoubtError: If the command may have taken effect.
        """
        ...


def call_failpoints(saga: SagaPlan) -> tuple[str, ...]:
    """Return the names of the failpoints (fault injection hooks) around each call that a saga's steps make."""
    calls = [f"{step.name}.do" for step in saga.steps]
    calls += [f"{step.name}.undo" for step in saga.steps if step.compensation]
    return tuple(f"saga.{when}-call:{call}" for call in calls for when in ("before", "after"))


class StepInvoker:
    """The caller of saga participants, which makes one attempt of a step and returns a log entry for it."""

    def __init__(self, participants: Mapping[str, SagaParticipant], clock: Clock, breakpoint_seconds: float) -> None:
        self._participants = participants
        self._clock = clock
        self._breakpoint_seconds = breakpoint_seconds
        self._classifier = FailureClassifier()

    async def attempt(
        self, instance: SagaInstance, saga: SagaPlan, state: SagaState, action: RunStepInstruction | UndoStepInstruction
    ) -> AnyLogEntry:
        """Make one attempt of a step's action or compensation, and return the outcome as a saga log entry.

        A failure is returned as an entry too, not raised.
        """
        step = saga.step(action.step)
        if isinstance(action, RunStepInstruction):
            return await self._do(instance, state, step, action.attempt)
        return await self._undo(instance, state, step, action.attempt)

    async def _do(self, instance: SagaInstance, state: SagaState, step: Step, attempt: int) -> AnyLogEntry:
        context = self.build_context(instance, state, step, "do", attempt)
        started_at = self._clock.monotonic()
        try:
            result = await self._call(instance, state, step, step.do, context)
        except RejectedError as rejection:
            self._classifier.record_response(f"{step.name}.do", self._clock.monotonic())
            code, message = to_safe_text(rejection.code), to_safe_text(rejection.message)
            return StepRejected(step.name, code, message, rejection.is_stored)
        except DockyardError as error:
            kind = self._classifier.classify(f"{step.name}.do", error, started_at)
            message = error.message if kind is FaultKind.UNAVAILABLE else f"{error.code}: {error.message}"
            return StepFailed(step.name, attempt, kind, to_safe_text(message))
        return StepDone(step.name, result)

    async def _undo(self, instance: SagaInstance, state: SagaState, step: Step, attempt: int) -> AnyLogEntry:
        assert step.compensation is not None, f"step {step.name} has no compensation"
        context = self.build_context(instance, state, step, "undo", attempt)
        started_at = self._clock.monotonic()
        try:
            result = await self._call(instance, state, step, step.compensation, context)
        except DockyardError as error:
            kind = self._classifier.classify(f"{step.name}.undo", error, started_at)
            return UndoFailed(step.name, attempt, to_safe_text(f"{error.code}: {error.message}"), kind)
        return UndoDone(step.name, result)

    async def _call(
        self,
        instance: SagaInstance,
        state: SagaState,
        step: Step,
        make_command: CommandFactory,
        context: CommandContext,
    ) -> Any:
        call_name = f"{step.name}.{context.operation}"
        failpoint(f"saga.before-call:{call_name}")
        try:
            result = await self._execute(make_command, instance, state.results, self._timeout_seconds(step), context)
            self._classifier.record_response(call_name, self._clock.monotonic())
            return result
        except DockyardError as error:
            record_error(trace.get_current_span(), error)
            raise
        finally:
            failpoint(f"saga.after-call:{call_name}")

    async def _execute(
        self,
        make_command: CommandFactory,
        instance: SagaInstance,
        results: Mapping[str, Any],
        timeout_seconds: float,
        context: CommandContext,
    ) -> Any:
        """Build a saga step's command, send it with a timeout, and return the result as built-in types.

        The conversion makes the result look the same as when it is read back from the saga log. A timeout or an
        unexpected exception raises `InDoubtError`.
        """
        try:
            async with asyncio.timeout(timeout_seconds):
                command = make_command(instance.saga_id, instance.input, results)
                result = await self._participants[command.participant].execute(command, context)
            return _to_storable(result)
        except TimeoutError:
            raise InDoubtError(f"no response within {timeout_seconds} s", code="timeout") from None
        except DockyardError:
            raise
        except Exception as error:  # A bug. The saga retries up to its limit, then compensates or is parked.
            log.exception(
                "saga step raised an unexpected error", extra={"saga_id": context.saga_id, "step": context.step}
            )
            raise InDoubtError(f"{type(error).__name__}: {error}", code="internal") from error

    def build_context(
        self, instance: SagaInstance, state: SagaState, step: Step, operation: str, attempt: int
    ) -> CommandContext:
        """Build the context for one attempt of a saga step, with a new deadline from the step's timeout.

        A compensation therefore has its full timeout, however late the action was.
        """
        deadline = Deadline.after(self._timeout_seconds(step), self._clock.monotonic())
        code, message = (state.undo.code, state.undo.message) if state.undo else ("", "")
        return CommandContext(instance.saga_id, step.name, operation, attempt, deadline, code, message)

    def _timeout_seconds(self, step: Step) -> float:
        return step.timeout_seconds + self._breakpoint_seconds


def _to_storable(result: Any) -> Any:
    """Convert a result to built-in types. It fails the attempt if the saga log cannot or should not store it."""
    check_size(msgspec.json.encode(result), "the result", SAGA_VALUE_BYTES_MAX)
    if contains_nul(result):
        raise InDoubtError("the result has a NUL character, which the saga log cannot store", code="invalid-result")
    return msgspec.to_builtins(result)
