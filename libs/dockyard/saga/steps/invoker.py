"""Execution of a single attempt of a saga step, with a timeout and with the outcome as a log entry."""

import asyncio
import math
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace as replace_fields
from datetime import datetime, timedelta
from typing import Any, Protocol

import msgspec
from msgspec.structs import replace
from opentelemetry import trace

from dockyard.clock import Clock
from dockyard.errors import (
    BUSY_CODES,
    MAX_WAIT,
    DockyardError,
    HandlerTimeoutError,
    InDoubtError,
    NotRepeatableError,
    PendingError,
    RejectedError,
    UnavailableError,
    UnknownContractError,
    format_error,
)
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.participant.action import Action
from dockyard.participant.external.functions import ATTEMPT_MARGIN_SECONDS
from dockyard.payload_notes import Payload, split_note, with_note
from dockyard.payloads import (
    MAX_SAGA_VALUE_BYTES,
    check_size,
    contains_nul,
    describe_code,
    describe_exception,
    describe_message,
    to_safe_text,
)
from dockyard.personal_data import marked_fields
from dockyard.process.failpoints import failpoint
from dockyard.redaction import note_payloads
from dockyard.request.metadata import Deadline
from dockyard.resilience.failure_classification import (
    CALL_FAILED,
    requested_wait_seconds,
    to_outage,
)
from dockyard.saga.declaration.definition import (
    EXTERNAL,
    TIMEOUT_SECONDS,
    Activity,
    LocalActivity,
    OtherSteps,
    RemoteActivity,
    SagaPlan,
    Step,
    StepKind,
    WaitActivity,
)
from dockyard.saga.declaration.run import PendingStep, SagaRun, transaction_id_of
from dockyard.saga.declaration.selection import select
from dockyard.saga.log.decisions import LOST_TO_ABORT
from dockyard.saga.log.entries import (
    INTERNAL,
    REQUEST_FAILED,
    WAIT_TIMED_OUT,
    AnyLogEntry,
    DefaultUsed,
    FaultKind,
    ItemsDecided,
    StepDone,
    StepFailed,
    StepPending,
    StepRejected,
    UndoDone,
    UndoFailed,
)
from dockyard.saga.log.interface import LogConflictError, LogRecord, SagaInstance
from dockyard.saga.state_machine import DoStepInstruction, SagaState, UndoStepInstruction
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import record_error

# The error codes that mean that no response came from the participant itself.
NO_RESPONSE_CODES = frozenset(
    {"timeout", "grpc-deadline-exceeded", "grpc-unavailable", "grpc-cancelled", "stream-lost"}
)
RECENT_SECONDS = 1.0
MAX_DETAIL_LENGTH = 8192

log = get_logger(__name__)


class SagaHistory(msgspec.Struct, frozen=True):
    """A saga up to an attempt of one of its steps, for an external step, whose only record may be the log."""

    instance: SagaInstance
    plan: SagaPlan
    state: SagaState
    records: Sequence[LogRecord]
    step: Step


class ActivityAttempt(msgspec.Struct, frozen=True):
    """The values that belong to one attempt of a saga's activity.

    Attributes:
        saga_id: The id of the saga.
        step: The name of the step.
        operation: `do` for the step's action, or `undo` for its compensation.
        number: The number of the attempt, from 1.
        deadline: When the attempt times out. Never for a local step, whose participant applies the timeout.
        transaction_id: The id under which the participant keeps its idempotency records.
        request: The encoded request of a remote action.
        run: What the application's functions receive. None only for a call outside any saga.
        wait_timeout: The duration or the deadline of a wait. Only that of the first attempt counts.
        owner_token: The fencing token of the replica that makes the attempt.
        history: Set for the action and the compensation of a step.
    """

    saga_id: str
    step: str
    operation: str
    number: int
    deadline: Deadline
    transaction_id: str
    request: Payload[bytes] = b""
    run: SagaRun[Any] | None = None
    wait_timeout: timedelta | datetime | None = None
    owner_token: int = 0
    history: SagaHistory | None = None


class SagaParticipant(Protocol):
    """The interface through which a saga sends commands to a service. `RemoteParticipant` implements it for actions."""

    async def execute(self, activity: Any, attempt: ActivityAttempt, /) -> Any:
        """Execute an `Activity` that names this participant idempotently, and return a JSON-serialisable result.

        Results and rejections are stored, so a duplicate gets the same response. If a compensation arrives before its
        action, the action must not be applied.

        Raises:
            RejectedError: If the participant rejects the command. `is_stored` tells if that holds for all attempts.
            UnavailableError: If the command had no effect and can be retried.
            InDoubtError: If the command may have taken effect.
            PendingError: If the command has begun, and its result comes later.
        """
        ...


def attempt_timeout_seconds(
    activity: Activity,
    action_timeout: Callable[[Action[Any, Any]], float | None] = lambda action: (
        action.timeout_seconds
    ),
) -> float:
    """Return the timeout of one attempt. `action_timeout` returns that of an action's handler, if it is known."""
    seconds = activity.timeout_seconds
    if isinstance(activity, RemoteActivity) and (seconds is None or activity.function):
        # The participant needs time for its queue and its commits, besides that for the function.
        function_seconds = seconds or action_timeout(activity.action)
        seconds = function_seconds + ATTEMPT_MARGIN_SECONDS if function_seconds else None
        if seconds and activity.function:
            seconds *= 2  # After a takeover, it first waits out the former owner's attempt.

    return seconds or TIMEOUT_SECONDS


class StepInvoker:
    """The invoker that makes one attempt of a step and returns a log entry for it.

    Args:
        participants: The participants, by the name that activities use.
        clock: The source of time.
        attempt_timeout: Returns the timeout in seconds of one attempt of an activity.
        peer_attributes: The span attributes of a call, for each participant in another process.
    """

    def __init__(
        self,
        participants: Mapping[str, SagaParticipant],
        clock: Clock,
        attempt_timeout: Callable[[Activity], float] = attempt_timeout_seconds,
        peer_attributes: Mapping[str, Mapping[str, str | int]] | None = None,
    ) -> None:
        self.peer_attributes = peer_attributes or {}
        self._attempt_timeout = attempt_timeout
        self._participants = participants
        self._clock = clock
        # When each activity, such as `reserve-room.do`, last got a response for any saga.
        self._responded_at: defaultdict[str, float] = defaultdict(lambda: -math.inf)

    async def attempt(
        self,
        instance: SagaInstance,
        saga: SagaPlan,
        state: SagaState,
        instruction: DoStepInstruction | UndoStepInstruction,
        records: Sequence[LogRecord] = (),
    ) -> AnyLogEntry:
        """Make one attempt of a step's action or compensation, and return the outcome as a saga log entry.

        A failure is returned as an entry too. Only `LogConflictError` is raised, if this replica has lost the saga.
        """
        step = saga.step(instruction.step)
        operation = "do" if isinstance(instruction, DoStepInstruction) else "undo"
        attempt = self.new_attempt(instance, saga, state, step, operation, instruction.attempt)
        attempt = replace(attempt, history=SagaHistory(instance, saga, state, records, step))

        if isinstance(instruction, UndoStepInstruction):
            return await self._undo(step, state, attempt)
        if step.undoes:
            return await self._find_keys(step.undoes, attempt)

        # TCC and two-phase commit hold resources, so they do not wait for a participant's next release.
        may_wait = saga.mode is ExecutionMode.IMMEDIATE
        try:
            return await self._do(step, state, attempt, may_wait=may_wait)
        except PendingError as pending:
            return await self._record_pending(saga, step, attempt, pending)

    def select(
        self, instance: SagaInstance, saga: SagaPlan, state: SagaState, name: str
    ) -> AnyLogEntry:
        """Evaluate a step's condition or item list, and return the result or the failure as a log entry."""
        step = saga.step(name)
        run = saga.new_run(instance.saga_id, instance.input, state.results, step=step)

        try:
            with _rejecting_errors("condition or item list", run, name):
                entry = select(step, run)
                without_notes = (
                    replace(entry, notes=()) if isinstance(entry, ItemsDecided) else entry
                )
                to_storable(msgspec.to_builtins(without_notes), "the item list")
                return entry
        except RejectedError as rejection:
            # No attempt was sent without the selection.
            return _to_rejected(step, rejection, is_stored=True)

    def new_attempt(
        self,
        instance: SagaInstance,
        saga: SagaPlan,
        state: SagaState,
        step: Step,
        operation: str,
        number: int,
    ) -> ActivityAttempt:
        """Return one attempt of a saga step, with a new deadline from the activity's timeout.

        A compensation therefore has its full timeout, however late the action was.
        """
        timeout_seconds = self._timeout_seconds(step.activity_for(operation))
        deadline = Deadline.after(timeout_seconds or math.inf, self._clock.monotonic())

        run = saga.new_run(
            instance.saga_id,
            instance.input,
            state.results,
            state.failure,
            step=None if state.undo else step,
        )

        return ActivityAttempt(
            instance.saga_id,
            step.name,
            operation,
            number,
            deadline,
            run.id,
            run=run,
            owner_token=instance.owner_token,
        )

    async def _find_keys(self, wanted: OtherSteps, attempt: ActivityAttempt) -> AnyLogEntry:
        """Return the entry that lists the keys of an `undo` step. If they are not known, the attempt has failed."""
        assert attempt.run is not None
        try:
            with _rejecting_errors(
                "`saga_id` function", attempt.run, attempt.step, is_logged=attempt.number > 1
            ):
                saga_id = wanted.saga_id(attempt.run) if wanted.saga_id else attempt.transaction_id
                if transaction_id_of(saga_id) != attempt.transaction_id:
                    raise ValueError(
                        f"{saga_id} is not the id of a saga of the transaction {attempt.transaction_id}"
                    )
            keys = await self._execute(wanted, replace(attempt, saga_id=saga_id))
        except DockyardError as error:
            is_outage = isinstance(error, UnavailableError)
            kind = FaultKind.UNAVAILABLE if is_outage else FaultKind.IN_DOUBT
            return StepFailed(attempt.step, attempt.number, kind, describe_message(error))

        succeeded = tuple(key for key, has_succeeded in keys.items() if has_succeeded)
        return ItemsDecided(attempt.step, tuple(keys), saga_id=saga_id, succeeded=succeeded)

    async def _record_pending(
        self, saga: SagaPlan, step: Step, attempt: ActivityAttempt, pending: PendingError
    ) -> AnyLogEntry:
        """Return the entry for a pending step, after its `on_pending` function has committed."""
        message = describe_message(pending)
        if not _may_be_pending(saga, step):
            problem = f"only an immediate action of a participant can be pending, and not during a hold: {message}"
            return StepFailed(step.name, attempt.number, FaultKind.IN_DOUBT, problem)
        if not pending.timeout:
            return StepPending(step.name, message, None)

        until = self._clock.now() + pending.timeout
        details = {
            to_safe_text(name): to_safe_text(value, MAX_DETAIL_LENGTH)
            for name, value in pending.details.items()
        }

        if step.on_pending is not None:
            pending_step = PendingStep(step.name, message, until, details)
            hook = replace_fields(step.on_pending, argument=pending_step)
            try:
                await self._execute(hook, attempt)
            except DockyardError as error:
                problem = format_error(
                    describe_code(error), f"{hook.name} failed: {describe_message(error)}"
                )
                has_timed_out = isinstance(error, HandlerTimeoutError)
                is_outage = isinstance(error, UnavailableError) and not has_timed_out
                # Not UNAVAILABLE or QUEUED, which would mean that the pending action needs no compensation.
                kind = FaultKind.NO_RESPONSE if is_outage else FaultKind.IN_DOUBT
                return StepFailed(step.name, attempt.number, kind, to_safe_text(problem))

        return StepPending(step.name, message, until, details)

    async def _do(
        self, step: Step, state: SagaState, attempt: ActivityAttempt, *, may_wait: bool
    ) -> AnyLogEntry:
        started_at = self._clock.monotonic()
        try:
            result = await self._perform(step, state, attempt)
        except RejectedError as rejection:
            if isinstance(step.do, WaitActivity):
                return _end_wait(step, step.do, rejection)

            if rejection.code != REQUEST_FAILED:
                self._responded_at[f"{step.declared_name}.do"] = self._clock.monotonic()
            entry = _to_rejected(step, rejection, is_stored=rejection.is_stored)
            return replace(entry, continues=step.continues_if_rejected and entry.is_stored)
        except PendingError:
            raise
        except DockyardError as error:
            responded_at = self._responded_at[f"{step.declared_name}.do"]
            kind = _classify_failure(error, started_at, responded_at)

            had_no_effect = kind in {FaultKind.UNAVAILABLE, FaultKind.QUEUED}
            text = describe_message(error)
            message = text if had_no_effect else format_error(describe_code(error), text)
            awaits_rollout = may_wait and error.code == UnknownContractError.default_code
            return StepFailed(
                step.name,
                attempt.number,
                kind,
                to_safe_text(message),
                awaits_rollout,
                requested_wait_seconds(error),
                is_bug=error.code == INTERNAL,
                is_parked=_is_call_parked(error),
            )

        return StepDone.of(step.name, result)

    async def _undo(self, step: Step, state: SagaState, attempt: ActivityAttempt) -> AnyLogEntry:
        started_at = self._clock.monotonic()
        try:
            result = await self._perform(step, state, attempt)
        except DockyardError as error:
            responded_at = self._responded_at[f"{step.declared_name}.undo"]
            kind = _classify_failure(error, started_at, responded_at)
            message = to_safe_text(format_error(describe_code(error), describe_message(error)))
            wait_seconds = requested_wait_seconds(error)
            return UndoFailed(
                step.name, attempt.number, message, kind, wait_seconds, _is_call_parked(error)
            )

        return UndoDone(step.name, result)

    async def _perform(self, step: Step, state: SagaState, attempt: ActivityAttempt) -> Any:
        activity = step.activity_for(attempt.operation)
        name = f"{step.declared_name}.{attempt.operation}"
        if attempt.operation == Operation.UNDO and isinstance(activity, RemoteActivity):
            activity = replace_fields(activity, action_succeeded=step.name in state.results)

        failpoint(f"saga.before-call:{name}")
        try:
            attempt = _with_request(activity, state, attempt, self._clock)
            result = await self._execute(activity, attempt)
            self._responded_at[name] = self._clock.monotonic()
            return result
        except PendingError:
            raise
        except DockyardError as error:
            # A timed-out wait may be the end of a sleep. If the saga fails, its span says so.
            if error.details == LOST_TO_ABORT:  # The message may be a user's own text.
                record_error(trace.get_current_span(), RejectedError("", code=error.code))
            elif error.code != WAIT_TIMED_OUT:
                record_error(trace.get_current_span(), error)
            if isinstance(activity, RemoteActivity) and not isinstance(error, RejectedError):
                metrics.CALLS_FAILED.labels(activity.participant).inc()
            raise
        finally:
            failpoint(f"saga.after-call:{name}")

    async def _execute(self, activity: Activity, attempt: ActivityAttempt) -> Any:
        """Pass an activity to its participant with a timeout, and return the result as built-in types.

        The conversion makes the result look the same as when it is read back from the saga log. A timeout or an
        unexpected exception raises `InDoubtError`.
        """
        timeout_seconds = self._timeout_seconds(activity)
        timeout = asyncio.timeout(timeout_seconds)
        is_external = isinstance(activity, RemoteActivity) and activity.function
        participant = EXTERNAL if is_external else activity.participant

        try:
            async with timeout:
                result = await self._participants[participant].execute(activity, attempt)
            return to_storable(result)
        except Exception as error:
            note_payloads(error, attempt.run, _decode_request(activity, attempt))
            if isinstance(error, DockyardError | LogConflictError):
                raise
            if isinstance(error, TimeoutError) and timeout.expired():
                message = f"no response within {timeout_seconds} s"
                raise InDoubtError(message, code="timeout") from None
            if outage := to_outage(error, uses_sockets=not isinstance(activity, LocalActivity)):
                raise outage from error

            # A bug. The saga retries up to its limit, then compensates or is parked.
            log.exception(
                "saga step raised an unexpected error",
                extra={"saga_id": attempt.saga_id, "step": attempt.step},
            )
            raise InDoubtError(describe_exception(error), code=INTERNAL) from error

    def _timeout_seconds(self, activity: Activity) -> float | None:
        """Return None for a local step: its participant applies the timeout, and rolls the transaction back."""
        if isinstance(activity, LocalActivity):
            return None
        return self._attempt_timeout(activity)


def _classify_failure(error: DockyardError, started_at: float, responded_at: float) -> FaultKind:
    """Classify a failed attempt as unavailable (no effect), without a response, or in doubt.

    A missing response alone does not distinguish a participant's outage from the failure of a single saga. So a timeout
    counts as in doubt if the same activity of another saga got a response after this attempt began. So does an outside
    system's error, if it got one shortly before.

    Args:
        error: The attempt's error.
        started_at: When the attempt began, in monotonic seconds.
        responded_at: When its activity last got a response for any saga, or minus infinity.
    """
    if error.code == HandlerTimeoutError.default_code:
        # The participant is up, and this attempt has failed.
        return FaultKind.IN_DOUBT
    if isinstance(error, UnavailableError):
        return FaultKind.QUEUED if error.code in BUSY_CODES else FaultKind.UNAVAILABLE
    if requested_wait_seconds(error):
        return FaultKind.NO_RESPONSE

    if error.code in NO_RESPONSE_CODES:
        return FaultKind.IN_DOUBT if responded_at > started_at else FaultKind.NO_RESPONSE
    if error.code == CALL_FAILED and not error.retry_after_seconds:
        has_just_responded = responded_at > started_at - RECENT_SECONDS
        return FaultKind.IN_DOUBT if has_just_responded else FaultKind.NO_RESPONSE

    # A retry-after hint means that the participant is still working or is waiting for a dependency.
    if error.retry_after_seconds and not isinstance(error, RejectedError):
        return FaultKind.NO_RESPONSE
    return FaultKind.IN_DOUBT


def _is_call_parked(error: DockyardError) -> bool:
    """Return whether an attempt has found its outside call parked. Another service's error keeps only its code."""
    return isinstance(error, InDoubtError) and error.code == NotRepeatableError.default_code


def _with_request(
    activity: Activity, state: SagaState, attempt: ActivityAttempt, clock: Clock
) -> ActivityAttempt:
    """Run an activity's request or timeout function, if it has one, and add its result to the attempt.

    Raises:
        RejectedError: If the function fails. This attempt sends nothing, but an earlier one may have been sent. The
            rejection is therefore not stored, and the state machine decides if the step needs compensating (ADR 5).
    """
    assert attempt.run is not None
    if isinstance(activity, WaitActivity):
        # A function that fails now would discard an accepted signal.
        if state.step_state(attempt.step).has_deadline:
            return replace(attempt, wait_timeout=timedelta(0))

        with _rejecting_errors("timeout function", attempt.run, attempt.step):
            declared = activity.timeout
            timeout = declared(attempt.run) if callable(declared) else declared
            return replace(attempt, wait_timeout=_check_timeout(timeout, clock.now()))

    if not isinstance(activity, RemoteActivity) or activity.build_request is None:
        return attempt

    is_repeated = attempt.number > 1 and state.step_state(attempt.step).code == REQUEST_FAILED
    with _rejecting_errors("request function", attempt.run, attempt.step, is_logged=is_repeated):
        request = activity.build_request(attempt.run)
        return replace(attempt, request=activity.action.request_codec.pack(request))


def _decode_request(activity: Activity, attempt: ActivityAttempt) -> object:
    """Return the request that an attempt has sent, or None. Its participant may not know the request's marks."""
    if not (isinstance(activity, RemoteActivity) and attempt.request):
        return None
    codec = activity.action.request_codec
    return codec.decode(attempt.request) if marked_fields(codec.type) else None


@contextmanager
def _rejecting_errors(
    function: str, run: SagaRun[Any], step: str, *, is_logged: bool = False
) -> Iterator[None]:
    """Convert the error of an application's plain function to a rejection with the code `request-failed`."""
    try:
        yield
    except (Exception, asyncio.CancelledError) as error:
        # Nothing is awaited here, so this task was not cancelled.
        note_payloads(error, run)
        if isinstance(error, RejectedError):
            raise

        if not is_logged:
            log.exception(
                "saga step's %s failed", function, extra={"saga_id": run.saga_id, "step": step}
            )

        message = f"the {function} of step {step} failed with {describe_exception(error)}"
        raise RejectedError(message, code=REQUEST_FAILED) from error


def _check_timeout(timeout: object, now: datetime) -> timedelta | datetime:
    lacks_time_zone = isinstance(timeout, datetime) and timeout.utcoffset() is None
    if not isinstance(timeout, timedelta | datetime) or lacks_time_zone:
        raise TypeError(f"expected a timedelta or a datetime with a time zone, got {timeout!r}")

    duration = timeout - now if isinstance(timeout, datetime) else timeout
    if abs(duration) >= MAX_WAIT:
        raise ValueError(f"a wait must be shorter than {MAX_WAIT.days} days, and {timeout} is not")
    return timeout


def _may_be_pending(saga: SagaPlan, step: Step) -> bool:
    """Return whether a step may suspend its saga. A function of the coordinator has no record that fixes a deadline."""
    activity = step.do
    if not isinstance(activity, RemoteActivity):
        return isinstance(activity, WaitActivity)

    holds_nothing = saga.mode is ExecutionMode.IMMEDIATE or step.kind is StepKind.RETRIABLE
    return holds_nothing and activity.operation is Operation.DO


def _end_wait(step: Step, activity: WaitActivity, rejection: RejectedError) -> AnyLogEntry:
    """Return the entry for a wait that has timed out, or whose timeout function has failed."""
    if rejection.code == WAIT_TIMED_OUT and not activity.has_signal:
        return StepDone(step.name)
    if rejection.code == WAIT_TIMED_OUT and activity.default is not None:
        return DefaultUsed.of(step.name, activity.default)

    # A wait has no effect that could be in doubt.
    return _to_rejected(step, rejection, is_stored=True)


def _to_rejected(step: Step, rejection: RejectedError, *, is_stored: bool) -> StepRejected:
    code = describe_code(rejection)
    message = describe_message(rejection)
    return StepRejected(step.name, code, message, is_stored)


def to_storable(payload: Payload[Any], name: str = "the result") -> Payload[Any]:
    """Convert a result to built-in types. It fails the attempt if the saga log cannot or should not store it."""
    result, note = split_note(payload)
    check_size(msgspec.json.encode(result), name, MAX_SAGA_VALUE_BYTES)
    if contains_nul(result):
        raise InDoubtError(
            f"{name} has a NUL character, which the saga log cannot store", code="invalid-result"
        )
    return with_note(msgspec.to_builtins(result), note)
