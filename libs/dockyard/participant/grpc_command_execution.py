"""Execution of gRPC commands at a participant: validation, deadlines, tracing and error mapping.

Each command in a batch has its own idempotency key, deadline, trace and outcome.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence

from opentelemetry.context import Context, get_current
from opentelemetry.trace import SpanKind

from dockyard.core.execution_mode import ExecutionMode
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    LockTimeoutError,
    RejectedError,
    UnavailableError,
    ceil_ms,
)
from dockyard.grpc.validation import validate_message
from dockyard.participant.barrier import Operation
from dockyard.participant.command_options import CommandOptions
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.clock import SystemClock
from dockyard.runtime.request_context import Priority, RequestContext, set_request_context
from dockyard.telemetry import metrics, names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, restore_context, use_context
from dockyard.v1 import participant_pb2

# The maximum number of commands in one request. Coordinators send at most 128, but other clients may send more.
COMMANDS_MAX = 500
MONOTONIC = SystemClock().monotonic
ID_LENGTH_MAX = 128
# One day. A hold with a longer timeout would in effect be abandoned.
HOLD_TIMEOUT_MS_MAX = 24 * 3600 * 1000

OPERATIONS_FROM_PROTO: Mapping[participant_pb2.Operation.ValueType, Operation] = {
    participant_pb2.OPERATION_DO: Operation.DO,
    participant_pb2.OPERATION_UNDO: Operation.UNDO,
    participant_pb2.OPERATION_CONFIRM: Operation.CONFIRM,
}
MODES_FROM_PROTO: Mapping[participant_pb2.ExecutionMode.ValueType, ExecutionMode] = {
    participant_pb2.EXECUTION_MODE_UNSPECIFIED: ExecutionMode.IMMEDIATE,
    participant_pb2.EXECUTION_MODE_RESERVE: ExecutionMode.RESERVE,
    participant_pb2.EXECUTION_MODE_PREPARE: ExecutionMode.PREPARE,
}
# A command's span is named after its step, with one of these verbs in front.
SPAN_VERBS = {
    (ExecutionMode.IMMEDIATE, Operation.CONFIRM): "confirm",
    (ExecutionMode.IMMEDIATE, Operation.UNDO): "compensate",
    (ExecutionMode.RESERVE, Operation.DO): "try",
    (ExecutionMode.RESERVE, Operation.CONFIRM): "confirm",
    (ExecutionMode.RESERVE, Operation.UNDO): "cancel",
    (ExecutionMode.PREPARE, Operation.DO): "prepare",
    (ExecutionMode.PREPARE, Operation.CONFIRM): "commit",
    (ExecutionMode.PREPARE, Operation.UNDO): "roll back",
}
# By the field that is set in a command's result.
COMMAND_COUNTERS = {
    field: metrics.COMMANDS.labels(outcome)
    for field, outcome in (("result", "done"), ("rejection", "rejected"), ("fault", "failed"))
}

log = get_logger(__name__)

# Executes one command with its options, and returns its encoded result or raises its error.
CommandExecutor = Callable[[participant_pb2.Command, CommandOptions], Awaitable[bytes]]


async def execute_batch(
    commands: Sequence[participant_pb2.Command], execute: CommandExecutor
) -> list[participant_pb2.Result]:
    """Execute a batch of gRPC commands concurrently, and return one result message for each, in order.

    Raises:
        InvalidRequestError: If there are more than `COMMANDS_MAX` commands.
    """
    if len(commands) > COMMANDS_MAX:
        raise InvalidRequestError(f"a batch may contain at most {COMMANDS_MAX} commands, not {len(commands)}")
    return await asyncio.gather(*(execute_command(command, execute) for command in commands))


async def execute_command(command: participant_pb2.Command, execute: CommandExecutor) -> participant_pb2.Result:
    """Execute one saga command received over gRPC, and return its protobuf result.

    An error is returned in the result, as a rejection (final) or a fault (retriable), and is not raised. An unexpected
    exception is logged and reported as in doubt.
    """
    try:
        result = participant_pb2.Result(result=await _execute_traced(command, execute))
    except DockyardError as error:
        result = _error_result(error)
    except Exception:  # One command's error must not fail the rest of its batch.
        extra = {"transaction_id": command.transaction_id, "action": command.action, "step": command.step}
        with use_context(_trace_context(command)):
            log.exception("participant command raised an unexpected error", extra=extra)
        result = _error_result(InDoubtError("the participant failed; see its log", code="internal"))
    COMMAND_COUNTERS[result.WhichOneof("outcome") or "result"].inc()
    return result


def parse_options(command: participant_pb2.Command, now: float) -> CommandOptions:
    """Read a saga command's options from its protobuf message.

    `now` is the arrival time on this process's monotonic clock. Confirms and compensations get no deadline.
    """
    has_deadline = command.operation == participant_pb2.OPERATION_DO and command.time_left_ms > 0
    deadline = Deadline.after(command.time_left_ms / 1000, now) if has_deadline else None
    return CommandOptions(
        MODES_FROM_PROTO[command.mode], command.hold_timeout_ms, deadline, command.wait_for_locks, command.coordinator
    )


async def _execute_traced(command: participant_pb2.Command, execute: CommandExecutor) -> bytes:
    command.step = command.step or command.action
    validate_command(command)
    options = parse_options(command, MONOTONIC())
    set_request_context(_request_context(command, options))
    verb = SPAN_VERBS.get((options.mode, OPERATIONS_FROM_PROTO[command.operation]), "")
    attributes: dict[str, str | int] = {
        names.RPC_SYSTEM: "grpc",
        names.TRANSACTION_ID: command.transaction_id,
        names.ATTEMPT: command.attempt,
    }
    with (
        use_context(_trace_context(command)),
        child_span(f"{verb} {command.step}".lstrip(), kind=SpanKind.SERVER, attributes=attributes),
    ):
        return await execute(command, options)


def _trace_context(command: participant_pb2.Command) -> Context:
    """Return the trace context that a saga command carries, or that of the gRPC call if it carries none."""
    if not command.traceparent:
        return get_current()
    return restore_context(command.traceparent, command.tracestate, command.baggage)


def _request_context(command: participant_pb2.Command, options: CommandOptions) -> RequestContext:
    """Build the request context (priority, deadline and attempt number) under which one saga command runs.

    Confirms and compensations have critical priority and no deadline, because they must run however late they are.
    """
    attempt = max(command.attempt, 1)
    if command.operation != participant_pb2.OPERATION_DO:
        return RequestContext(priority=Priority.CRITICAL, attempt=attempt)
    return RequestContext(options.deadline_at, attempt=attempt)


def validate_command(command: participant_pb2.Command) -> None:
    """Validate a command's fields, except for the contents of its request.

    Raises:
        InvalidRequestError: If a field is missing or out of range.
    """
    validate_message(command)
    for name, value in (("transaction_id", command.transaction_id), ("action", command.action)):
        if not 1 <= len(value) <= ID_LENGTH_MAX:
            raise InvalidRequestError(f"a command's {name} must have 1 to {ID_LENGTH_MAX} characters")
    if command.operation not in OPERATIONS_FROM_PROTO:
        raise InvalidRequestError("a command's operation must be do, undo or confirm")
    if command.request and command.operation != participant_pb2.OPERATION_DO:
        raise InvalidRequestError("a confirm or undo command must have no request")
    if command.mode not in MODES_FROM_PROTO:
        raise InvalidRequestError("a command's mode must be unspecified (immediate), reserve or prepare")
    if not 0 <= command.hold_timeout_ms <= HOLD_TIMEOUT_MS_MAX:
        raise InvalidRequestError(f"a command's hold_timeout_ms must be 0 to {HOLD_TIMEOUT_MS_MAX}")
    if command.time_left_ms < 0:
        raise InvalidRequestError("a command's time_left_ms must not be negative")


def _error_result(error: DockyardError) -> participant_pb2.Result:
    """Convert a command's exception to the protobuf rejection or fault that the coordinator receives.

    A rejection or an unavailable fault means that this attempt had no effect. Only a stored rejection also says that of
    all other attempts.
    """
    match error:
        case UnavailableError():
            return _fault_result(participant_pb2.FAULT_KIND_UNAVAILABLE, error)
        case InDoubtError():
            return _fault_result(participant_pb2.FAULT_KIND_IN_DOUBT, error)
        case _:
            rejection = participant_pb2.Rejection(code=error.code, message=error.message, details=dict(error.details))
            rejection.stored = isinstance(error, RejectedError) and error.is_stored
            return participant_pb2.Result(rejection=rejection)


def _fault_result(kind: participant_pb2.FaultKind.ValueType, error: DockyardError) -> participant_pb2.Result:
    fault = participant_pb2.Fault(
        kind=kind,
        code=error.code,
        message=error.message,
        retry_after_ms=ceil_ms(error.retry_after_seconds or 0),
        waits_for=error.row if isinstance(error, LockTimeoutError) else "",
    )
    return participant_pb2.Result(fault=fault)
