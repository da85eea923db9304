"""Execution of gRPC commands at a participant: validation, decoding, deadlines, tracing and error mapping.

Each command in a batch has its own idempotency key, deadline, trace and outcome.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import Any

from google.protobuf.message import Message
from opentelemetry.context import Context, get_current
from opentelemetry.trace import SpanKind

from dockyard.batching.batcher import MONOTONIC
from dockyard.clock import fail_on_stray_cancellation
from dockyard.errors import (
    DockyardError,
    HandlerTimeoutError,
    InDoubtError,
    InvalidRequestError,
    PayloadTooLargeError,
    PendingError,
    RejectedError,
    RequestInProgressError,
    UnavailableError,
    UnknownContractError,
    ceil_ms,
)
from dockyard.execution_mode import ExecutionMode
from dockyard.grpc.validation import validate_message
from dockyard.idempotency.barrier import BarrierKey, Operation
from dockyard.participant.action import Action
from dockyard.participant.action_command import OPERATIONS_FROM_PROTO, ActionCommand, name_span
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.payload_notes import Payload, split_note, with_note
from dockyard.payloads import (
    check_size,
    describe_code,
    describe_details,
    describe_message,
)
from dockyard.request.metadata import (
    Priority,
    RequestMetadata,
    current_request,
    serve_request,
)
from dockyard.telemetry import metrics, names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, restore_context, use_context
from dockyard.v1 import participant_pb2

# The maximum number of commands in one request. Coordinators send at most 128, but other clients may send more.
MAX_COMMANDS = 500
MAX_LATE_TIMEOUTS = 1000
MAX_LOGGED_ACTIONS = 1000
MAX_ID_LENGTH = 128
# One day. A hold with a longer timeout would in effect be abandoned.
MAX_HOLD_TIMEOUT_MS = 24 * 3600 * 1000
MAX_RETRY_AFTER_SECONDS = 24 * 3600
# Further details of a rejection are not sent.
MAX_DETAILS = 32
# The space for results in a unary response. The rest is left for the faults that replace the results that do not fit.
MAX_BATCH_RESULTS_BYTES = 3 * 1024 * 1024

MODES_FROM_PROTO: Mapping[participant_pb2.ExecutionMode.ValueType, ExecutionMode] = {
    participant_pb2.EXECUTION_MODE_UNSPECIFIED: ExecutionMode.IMMEDIATE,
    participant_pb2.EXECUTION_MODE_RESERVE: ExecutionMode.RESERVE,
    participant_pb2.EXECUTION_MODE_PREPARE: ExecutionMode.PREPARE,
}
RPC_ATTRIBUTES = {
    names.RPC_SYSTEM: "grpc",
    names.RPC_METHOD: "dockyard.v1.ParticipantService/Execute",
}
# By the field that is set in a command's result.
COMMAND_COUNTERS = {
    field: metrics.COMMANDS.labels(outcome)
    for field, outcome in (("result", "done"), ("rejection", "rejected"), ("fault", "failed"))
}
PENDING_COUNTER = metrics.COMMANDS.labels("pending")

log = get_logger(__name__)

# Executes one validated command, and returns its encoded result or raises its error. The command's deadline is that of
# the current request.
CommandExecutor = Callable[[participant_pb2.Command], Awaitable[Payload[bytes]]]


class ActionDispatcher:
    """The `CommandExecutor` of a service, which converts each protobuf command to an `ActionCommand` and runs it."""

    def __init__(self, runtime: ParticipantRuntime) -> None:
        self._runtime = runtime
        self._logged: set[tuple[int, str]] = set()
        self._late_timeouts: dict[BarrierKey, str] = {}

    async def execute(self, message: participant_pb2.Command) -> Payload[bytes]:
        """Execute a command, and return the action's encoded result, or empty bytes for a confirm or a compensation."""
        operation = OPERATIONS_FROM_PROTO[message.operation]
        action, request = self._parse(message, operation)
        command = ActionCommand(
            action,
            message.transaction_id,
            operation,
            request,
            step=message.step,
            mode=MODES_FROM_PROTO[message.mode],
            coordinator=message.coordinator,
            hold_timeout_ms=message.hold_timeout_ms,
            caller_seconds=message.time_left_ms / 1000 or math.inf,
            is_saga_step=bool(message.coordinator),
            action_succeeded=message.action_succeeded,
            may_fail=message.may_fail and operation is Operation.DO,
        )

        result = await self._run(command)
        return action.result_codec.pack(result) if operation is Operation.DO else b""

    async def _run(self, command: ActionCommand) -> Any:
        """Run a command. If its handler times out after the coordinator has stopped waiting, tell the next attempt.

        The coordinator would otherwise take every attempt for an outage, and never park the saga.
        """
        if message := self._late_timeouts.pop(command.key, ""):
            raise InDoubtError(message, code=HandlerTimeoutError.default_code)

        gives_up_at = MONOTONIC() + command.caller_seconds
        try:
            return await self._runtime.execute(command, current_request().deadline)
        except DockyardError as error:
            if error.code == HandlerTimeoutError.default_code and MONOTONIC() >= gives_up_at:
                self._late_timeouts[command.key] = error.message
                if len(self._late_timeouts) > MAX_LATE_TIMEOUTS:
                    oldest_key = next(iter(self._late_timeouts))
                    del self._late_timeouts[oldest_key]
            raise

    def _parse(
        self, message: participant_pb2.Command, operation: Operation
    ) -> tuple[Action[Any, Any], Any]:
        """Return a command's action and request, and log what this release does not know."""
        # An unknown action or value is normal during a rollout. A missing compensation is more often a mistake.
        with self._logging_once(logging.WARNING, message.action):
            action = self._runtime.get_action(message.action)
            request = decode_request(action, message) if operation is Operation.DO else None

        self._runtime.require_public(message.action)
        if message.needs_compensation:
            with self._logging_once(logging.ERROR, message.action):
                self._runtime.require_compensation(message.action)
        return action, request

    @contextmanager
    def _logging_once(self, level: int, action: str) -> Iterator[None]:
        try:
            yield
        except UnknownContractError as error:
            if (level, action) not in self._logged and len(self._logged) < MAX_LOGGED_ACTIONS:
                self._logged.add((level, action))
                extra = {"action": action, "error": error.message}
                log.log(
                    level,
                    "participant cannot run a command, which waits for another release",
                    extra=extra,
                )
            raise


def decode_request[RequestT](
    action: Action[RequestT, Any], message: participant_pb2.Command
) -> RequestT:
    """Decode and validate a command's request.

    Raises:
        UnknownContractError: If a coordinator's request does not fit. It did fit the type in the coordinator's release.
        InvalidRequestError: If the request is invalid for any other reason.
    """
    codec = action.request_codec
    decode = codec.receive if message.coordinator else codec.decode
    request = decode(with_note(message.request, message.request_note))

    if isinstance(request, Message):
        validate_message(request)
    return request


class BatchRunner:
    """The executor of unary batches, in which one slow or large result does not keep the others from the caller.

    Args:
        execute: Executes one command.
        wait_seconds: How long a batch waits for its commands. One that takes longer keeps running, and is reported as
            in doubt with the code `request-in-progress`.
    """

    def __init__(self, execute: CommandExecutor, wait_seconds: float) -> None:
        self._execute = execute
        self._wait_seconds = wait_seconds
        # A command can outlive its batch, and the event loop holds only weak references to its tasks.
        self._running: set[asyncio.Task[participant_pb2.Result]] = set()

    async def run(
        self, commands: Sequence[participant_pb2.Command]
    ) -> list[participant_pb2.Result]:
        """Execute a batch of gRPC commands concurrently, and return one result message for each, in order.

        Raises:
            InvalidRequestError: If there are more than `MAX_COMMANDS` commands.
        """
        if len(commands) > MAX_COMMANDS:
            raise InvalidRequestError(
                f"a batch may contain at most {MAX_COMMANDS} commands, not {len(commands)}"
            )

        loop = asyncio.get_running_loop()
        tasks = [loop.create_task(execute_command(command, self._execute)) for command in commands]
        for task in tasks:
            self._running.add(task)
            task.add_done_callback(self._running.discard)

        if tasks:
            await asyncio.wait(tasks, timeout=self._wait_seconds)
        results = [task.result() if task.done() else self._in_progress_result() for task in tasks]
        return _fit_into_response(results)

    def _in_progress_result(self) -> participant_pb2.Result:
        message = "the command is still in progress; retry the same command"
        error = InDoubtError(
            message, code="request-in-progress", retry_after_seconds=self._wait_seconds
        )
        return _error_result(error)


def _fit_into_response(results: list[participant_pb2.Result]) -> list[participant_pb2.Result]:
    """Replace the largest results with in-doubt faults until the rest fits into one response."""
    sizes = [result.ByteSize() for result in results]
    while sum(sizes) > MAX_BATCH_RESULTS_BYTES:
        index = sizes.index(max(sizes))
        message = f"the results of the batch exceed {MAX_BATCH_RESULTS_BYTES} bytes; retry the command in a smaller one"
        error = InDoubtError(message, code=PayloadTooLargeError.default_code)
        results[index] = _error_result(error)
        sizes[index] = 0
    return results


async def execute_command(
    command: participant_pb2.Command, execute: CommandExecutor, kind: SpanKind = SpanKind.SERVER
) -> participant_pb2.Result:
    """Execute one saga command received over gRPC, and return its protobuf result.

    An error is returned in the result, as a rejection (final) or a fault (retriable), and is not raised. An unexpected
    exception is logged and reported as in doubt.
    """
    try:
        with fail_on_stray_cancellation():
            payload = await _execute_traced(command, execute, kind)
            result = _success_result(command, payload)
    except PendingError as pending:
        PENDING_COUNTER.inc()
        return _pending_result(pending)
    except DockyardError as error:
        result = _error_result(error)
    except Exception as error:  # One command's error must not fail the rest of its batch.
        extra = {
            "transaction_id": command.transaction_id,
            "action": command.action,
            "step": command.step,
        }
        with use_context(_trace_context(command)):
            log.exception("participant command raised an unexpected error", extra=extra)

        message = f"the handler raised {type(error).__name__}; see its log"
        result = _error_result(InDoubtError(message, code="internal"))

    COMMAND_COUNTERS[result.WhichOneof("outcome") or "result"].inc()
    return result


async def _execute_traced(
    command: participant_pb2.Command, execute: CommandExecutor, kind: SpanKind
) -> Payload[bytes]:
    command.step = command.step or command.action
    validate_command(command)

    mode = MODES_FROM_PROTO[command.mode]
    operation = OPERATIONS_FROM_PROTO[command.operation]
    name = name_span(command.step, mode, operation)
    attributes: dict[str, str | int] = {
        **(RPC_ATTRIBUTES if kind is SpanKind.SERVER else {}),
        names.TRANSACTION_ID: command.transaction_id,
        names.ATTEMPT: command.attempt,
    }

    with (
        serve_request(_request_metadata(command)),
        use_context(_trace_context(command)),
        child_span(name, kind=kind, attributes=attributes),
    ):
        return await execute(command)


def _trace_context(command: participant_pb2.Command) -> Context:
    """Return the trace context that a saga command carries, or that of the gRPC call if it carries none."""
    if not command.traceparent:
        return get_current()
    return restore_context(command.traceparent, command.tracestate, command.baggage)


def _request_metadata(command: participant_pb2.Command) -> RequestMetadata:
    """Build the request metadata (priority, deadline and attempt number) under which one saga command runs.

    Confirms and compensations have critical priority and no deadline, because they must run however late they are.
    """
    attempt = max(command.attempt, 1)
    if command.operation != participant_pb2.OPERATION_DO:
        return RequestMetadata(priority=Priority.CRITICAL, attempt=attempt)

    seconds = command.time_left_ms / 1000 if command.time_left_ms else math.inf
    return RequestMetadata(MONOTONIC() + seconds, attempt=attempt, step_timeout_seconds=seconds)


def validate_command(command: participant_pb2.Command) -> None:
    """Validate a command's fields, except for the contents of its request.

    Raises:
        InvalidRequestError: If a field is missing or out of range.
    """
    validate_message(command)
    for name, value in (("transaction_id", command.transaction_id), ("action", command.action)):
        if not 1 <= len(value) <= MAX_ID_LENGTH:
            raise InvalidRequestError(
                f"a command's {name} must have 1 to {MAX_ID_LENGTH} characters"
            )

    if command.operation not in OPERATIONS_FROM_PROTO:
        raise InvalidRequestError("a command's operation must be do, undo or confirm")
    if command.request and command.operation != participant_pb2.OPERATION_DO:
        raise InvalidRequestError("a confirm or undo command must have no request")
    if command.mode not in MODES_FROM_PROTO:
        raise InvalidRequestError(
            "a command's mode must be unspecified (immediate), reserve or prepare"
        )

    if not 0 <= command.hold_timeout_ms <= MAX_HOLD_TIMEOUT_MS:
        raise InvalidRequestError(f"a command's hold_timeout_ms must be 0 to {MAX_HOLD_TIMEOUT_MS}")
    if command.time_left_ms < 0:
        raise InvalidRequestError("a command's time_left_ms must not be negative")
    check_size(command.request, f"the request of {command.action}")


def _success_result(
    command: participant_pb2.Command, payload: Payload[bytes]
) -> participant_pb2.Result:
    """Wrap an action's encoded result. One that is too large is in doubt, not rejected: the action has taken effect."""
    data, note = split_note(payload)
    try:
        check_size(data, f"the result of {command.action}")
        return participant_pb2.Result(result=data, result_note=note)
    except PayloadTooLargeError as error:
        extra = {"transaction_id": command.transaction_id, "action": command.action}
        log.exception("participant cannot send the result of a command", extra=extra)
        return _error_result(InDoubtError(error.message, code=error.code))


def _error_result(error: DockyardError) -> participant_pb2.Result:
    """Convert a command's exception to the protobuf rejection or fault that the coordinator receives.

    A rejection or an unavailable fault means that this attempt had no effect. Only a stored rejection also says that of
    all other attempts. The error's text comes from application code, so it is shortened and escaped.
    """
    match error:
        case UnavailableError():
            return _fault_result(participant_pb2.FAULT_KIND_UNAVAILABLE, error)
        case InDoubtError() | RequestInProgressError():
            return _fault_result(participant_pb2.FAULT_KIND_IN_DOUBT, error)
        case _:
            details = islice(describe_details(error).items(), MAX_DETAILS)
            rejection = participant_pb2.Rejection(
                code=describe_code(error),
                message=describe_message(error),
                details=dict(details),
            )
            rejection.stored = isinstance(error, RejectedError) and error.is_stored
            return participant_pb2.Result(rejection=rejection)


def _pending_result(pending: PendingError) -> participant_pb2.Result:
    result = _fault_result(participant_pb2.FAULT_KIND_IN_DOUBT, pending)
    time_left_ms = math.ceil(pending.timeout.total_seconds() * 1000)
    action = participant_pb2.PendingAction(time_left_ms=time_left_ms, details=pending.details)
    result.fault.pending.CopyFrom(action)
    return result


def _fault_result(
    kind: participant_pb2.FaultKind.ValueType, error: DockyardError
) -> participant_pb2.Result:
    seconds = error.retry_after_seconds or 0
    fault = participant_pb2.Fault(
        kind=kind,
        code=describe_code(error),
        message=describe_message(error),
        retry_after_ms=ceil_ms(min(seconds, MAX_RETRY_AFTER_SECONDS)) if seconds > 0 else 0,
    )
    return participant_pb2.Result(fault=fault)
