"""Execution of gRPC commands at a participant: validation, deadlines, tracing and error mapping.

Each command in a batch has its own idempotency key, deadline, trace and outcome.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeVar

from opentelemetry.context import Context, get_current
from opentelemetry.trace import SpanKind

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
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.command_options import CommandOptions
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.clock import SystemClock
from dockyard.runtime.request_context import Priority, RequestContext, set_request_context
from dockyard.telemetry import names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import child_span, restore_context, use_context
from dockyard.v1 import participant_pb2

# The maximum number of commands in one request. Coordinators send at most 128, but other clients may send more.
COMMANDS_MAX = 500
MONOTONIC = SystemClock().monotonic
ID_LENGTH_MAX = 128
# One day. A hold with a longer lease would in effect be abandoned.
LEASE_MS_MAX = 24 * 3600 * 1000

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

log = get_logger(__name__)

R = TypeVar("R")

# Executes one protobuf command with its options, and returns its result or raises its error.
CommandExecutor = Callable[[Any, CommandOptions], Awaitable[R]]


async def execute_batch(commands: Sequence[Any], execute: CommandExecutor[R], result_type: Callable[..., R]) -> list[R]:
    """Execute a batch of gRPC commands concurrently, and return one result message for each, in order.

    `result_type` is the participant's protobuf result message. It must have the fields `rejected` and `fault`.

    Raises:
        InvalidRequestError: If there are more than `COMMANDS_MAX` commands.
    """
    if len(commands) > COMMANDS_MAX:
        raise InvalidRequestError(f"a batch may contain at most {COMMANDS_MAX} commands, not {len(commands)}")
    return await asyncio.gather(*(execute_command(command, execute, result_type) for command in commands))


async def execute_command(command: Any, execute: CommandExecutor[R], result_type: Callable[..., R]) -> R:
    """Execute one saga command received over gRPC, and return its protobuf result.

    An error is returned in the result, as a rejection (final) or a fault (retriable), and is not raised.
    """
    try:
        return await _execute_traced(command, execute)
    except Exception as error:  # noqa: BLE001  # One command's error must not fail the rest of its batch.
        failure_message = error_to_proto(error)
        return (
            result_type(rejected=failure_message)
            if isinstance(failure_message, participant_pb2.Rejection)
            else result_type(fault=failure_message)
        )


def parse_options(context: participant_pb2.CommandContext, now: float) -> CommandOptions:
    """Read a saga command's mode, lease, deadline and lock option from its protobuf context.

    `now` is the arrival time on this process's monotonic clock. Confirms and compensations get no deadline.
    """
    has_deadline = context.operation == participant_pb2.OPERATION_DO and context.time_left_ms > 0
    deadline = Deadline.after(context.time_left_ms / 1000, now) if has_deadline else None
    return CommandOptions(MODES_FROM_PROTO[context.mode], context.lease_ms, deadline, context.wait_for_locks)


async def _execute_traced(command: Any, execute: CommandExecutor[R]) -> R:
    validate_message(command)
    context = command.context
    check_context(context)
    options = parse_options(context, MONOTONIC())
    set_request_context(_request_context(context, options))
    verb = SPAN_VERBS.get((options.mode, OPERATIONS_FROM_PROTO[context.operation]), "")
    attributes = {
        names.RPC_SYSTEM: "grpc",
        names.TRANSACTION_ID: context.transaction_id,
        names.ATTEMPT: context.attempt,
    }
    with (
        use_context(_trace_context(context)),
        child_span(f"{verb} {context.step}".lstrip(), kind=SpanKind.SERVER, attributes=attributes),
    ):
        return await execute(command, options)


def _trace_context(context: participant_pb2.CommandContext) -> Context:
    """Return the trace context that a saga command carries, or that of the gRPC call if it carries none."""
    if not context.traceparent:
        return get_current()
    return restore_context(context.traceparent, context.tracestate, context.baggage)


def _request_context(context: participant_pb2.CommandContext, options: CommandOptions) -> RequestContext:
    """Build the request context (priority, deadline and attempt number) under which one saga command runs.

    Confirms and compensations have critical priority and no deadline, because they must run however late they are.
    """
    attempt = max(context.attempt, 1)
    if context.operation != participant_pb2.OPERATION_DO:
        return RequestContext(priority=Priority.CRITICAL, attempt=attempt)
    return RequestContext(options.deadline_at, attempt=attempt)


def check_context(context: participant_pb2.CommandContext) -> None:
    """Validate a command's transaction id, step, operation, execution mode, hold duration and remaining time.

    Raises:
        InvalidRequestError: If a field is missing or out of range.
    """
    for name, value in (("transaction_id", context.transaction_id), ("step", context.step)):
        if not 1 <= len(value) <= ID_LENGTH_MAX:
            raise InvalidRequestError(f"a command's {name} must have 1 to {ID_LENGTH_MAX} characters")
    if context.operation not in OPERATIONS_FROM_PROTO:
        raise InvalidRequestError("a command's operation must be do, undo or confirm")
    if context.mode not in MODES_FROM_PROTO:
        raise InvalidRequestError("a command's mode must be unspecified (immediate), reserve or prepare")
    if not 0 <= context.lease_ms <= LEASE_MS_MAX:
        raise InvalidRequestError(f"a command's lease_ms must be 0 to {LEASE_MS_MAX}")
    if context.time_left_ms < 0:
        raise InvalidRequestError("a command's time_left_ms must not be negative")


def error_to_proto(error: Exception) -> participant_pb2.Rejection | participant_pb2.Fault:
    """Convert a command's exception to the protobuf rejection or fault that the coordinator receives.

    A rejection is final, and a fault can be retried. Only an unavailable fault guarantees that the attempt had no
    effect. An unexpected exception is logged and reported as in doubt.
    """
    match error:
        case UnavailableError():
            return _to_fault(participant_pb2.FAULT_KIND_UNAVAILABLE, error)
        case InDoubtError():
            return _to_fault(participant_pb2.FAULT_KIND_IN_DOUBT, error)
        case RejectedError():
            return _to_rejection(error)
        case DockyardError():
            # Invalid, mismatched or not found: the command had no effect, and a retry would fail too.
            return _to_rejection(error)
        case _:
            log.error("participant command raised an unexpected error", exc_info=error)
            return participant_pb2.Fault(
                kind=participant_pb2.FAULT_KIND_IN_DOUBT, code="internal", message="the participant failed; see its log"
            )


def _to_fault(kind: participant_pb2.FaultKind.ValueType, error: DockyardError) -> participant_pb2.Fault:
    return participant_pb2.Fault(
        kind=kind,
        code=error.code,
        message=error.message,
        retry_after_ms=ceil_ms(error.retry_after_seconds or 0),
        waits_for=error.row if isinstance(error, LockTimeoutError) else "",
    )


def _to_rejection(error: DockyardError) -> participant_pb2.Rejection:
    return participant_pb2.Rejection(code=error.code, message=error.message, details=dict(error.details))
