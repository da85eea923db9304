"""One try of one step: ask the participant, within its time, and say what came of it as a line of the log."""

import asyncio
from collections.abc import Mapping
from typing import Any, Protocol

import msgspec
from opentelemetry import trace

from libs.kernel.errors import DockyardError, InDoubtError, RejectedError
from libs.resilience.deadline import Deadline
from libs.runtime.clock import Clock
from libs.runtime.failpoints import failpoint
from libs.saga.definition import Command, CommandFactory, Saga, Step
from libs.saga.entries import AnyEntry, FaultKind, StepDone, StepFailed, StepRejected, UndoDone, UndoFailed
from libs.saga.failure_classifier import FailureClassifier
from libs.saga.log import SagaInstance
from libs.saga.state_machine import DoAction, SagaState, UndoAction
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import record_error

log = get_logger(__name__)


class CommandContext(msgspec.Struct, frozen=True):
    """The circumstances of one try. `undo_code` and `undo_message` say why an undo happens."""

    saga_id: str
    step: str
    operation: str
    attempt: int
    deadline: Deadline
    undo_code: str = ""
    undo_message: str = ""


class SagaParticipant(Protocol):
    async def execute(self, command: Command, context: CommandContext) -> Any:
        """Has the effect at most once, whatever is repeated, and answers something JSON can hold.

        Raises Refused (the answer is no), Unavailable (nothing happened), InDoubt (it may have happened). An answer
        and a refusal are remembered: a repeat gets the same. An undo that comes first wins over its do.
        """
        ...


def call_failpoints(saga: Saga) -> tuple[str, ...]:
    """The places before and after each call that this saga may make."""
    calls = [f"{step.name}.do" for step in saga.steps]
    calls += [f"{step.name}.undo" for step in saga.steps if step.compensation]
    return tuple(f"saga.{when}-call:{call}" for call in calls for when in ("before", "after"))


class StepInvoker:
    def __init__(self, participants: Mapping[str, SagaParticipant], clock: Clock) -> None:
        self._participants = participants
        self._clock = clock
        self._classifier = FailureClassifier()

    async def attempt(
        self, instance: SagaInstance, saga: Saga, state: SagaState, action: DoAction | UndoAction
    ) -> AnyEntry:
        """Make one attempt and return its outcome as a log entry. A failure is an entry too, not an exception."""
        step = saga.step(action.step)
        if isinstance(action, DoAction):
            return await self._do(instance, state, step, action.attempt)
        return await self._undo(instance, state, step, action.attempt)

    async def _do(self, instance: SagaInstance, state: SagaState, step: Step, attempt: int) -> AnyEntry:
        context = self.build_context(instance, state, step, "do", attempt)
        started_at = self._clock.monotonic()
        try:
            result = await self._call(instance, state, step, step.do, context)
        except RejectedError as rejection:
            self._classifier.record_response(f"{step.name}.do", self._clock.monotonic())
            return StepRejected(step.name, rejection.code, rejection.message)
        except DockyardError as error:
            # Whatever else a participant says leaves open what it did.
            kind = self._classifier.classify(f"{step.name}.do", error, started_at)
            message = error.message if kind is FaultKind.UNAVAILABLE else f"{error.code}: {error.message}"
            return StepFailed(step.name, attempt, kind, message)
        return StepDone(step.name, result)

    async def _undo(self, instance: SagaInstance, state: SagaState, step: Step, attempt: int) -> AnyEntry:
        assert step.compensation is not None, f"{step.name} has no undo to send"
        context = self.build_context(instance, state, step, "undo", attempt)
        started_at = self._clock.monotonic()
        try:
            result = await self._call(instance, state, step, step.compensation, context)
        except DockyardError as error:
            kind = self._classifier.classify(f"{step.name}.undo", error, started_at)
            return UndoFailed(step.name, attempt, f"{error.code}: {error.message}", kind)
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
            result = await self._execute(make_command, instance.input, state.results, step.timeout_seconds, context)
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
        body: Any,
        results: Mapping[str, Any],
        timeout_seconds: float,
        context: CommandContext,
    ) -> Any:
        """The participant's answer as the log will read it back: dicts, lists, texts, numbers."""
        try:
            async with asyncio.timeout(timeout_seconds):
                command = make_command(body, results)
                result = await self._participants[command.participant].execute(command, context)
            return msgspec.to_builtins(result)
        except TimeoutError:
            raise InDoubtError(f"no answer within {timeout_seconds} s", code="timeout") from None
        except DockyardError:
            raise
        except Exception as error:  # the outermost loop of one call: tries are bounded, then somebody hears of it
            log.exception("a participant broke its promise", extra={"saga_id": context.saga_id, "step": context.step})
            raise InDoubtError(f"{type(error).__name__}: {error}", code="internal") from error

    def build_context(
        self, instance: SagaInstance, state: SagaState, step: Step, operation: str, attempt: int
    ) -> CommandContext:
        """Each try has its own deadline; an undo has nothing to do with how late the do already was."""
        deadline = Deadline.after(step.timeout_seconds, self._clock.monotonic())
        code, message = (state.undo.code, state.undo.message) if state.undo else ("", "")
        return CommandContext(instance.saga_id, step.name, operation, attempt, deadline, code, message)
