"""The participant's side of a batch of commands: each keeps its own key, deadline, trace and outcome."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, TypeVar

from opentelemetry.context import Context, get_current
from opentelemetry.trace import SpanKind

from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.grpc_validation import validate_message
from libs.kernel.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    LockTimeoutError,
    RejectedError,
    UnavailableError,
    ceil_ms,
)
from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.command_options import CommandOptions
from libs.resilience.deadline import Deadline
from libs.runtime.clock import SystemClock
from libs.runtime.request_context import Priority, RequestContext, set_request_context
from libs.telemetry import names
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import child_span, restore_context, use_context

# Coordinators send at most 128 at a time; people may try more.
COMMANDS_MAX = 500
MONOTONIC = SystemClock().monotonic
ID_LENGTH_MAX = 128
# A hold that would not ask for longer than a day has been forgotten.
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

# Executes one command on its terms; it may raise.
CommandExecutor = Callable[[Any, CommandOptions], Awaitable[R]]


async def execute_batch(commands: Sequence[Any], execute: CommandExecutor[R], result_type: Callable[..., R]) -> list[R]:
    """Executes the commands together and answers each by itself, in order. Raises Invalid when there are too many.

    `result` is the participant's own message: it has a field `refused` and a field `fault`.
    """
    if len(commands) > COMMANDS_MAX:
        raise InvalidRequestError(f"a batch has at most {COMMANDS_MAX} commands, not {len(commands)}")
    return await asyncio.gather(*(execute_command(command, execute, result_type) for command in commands))


async def execute_command(command: Any, execute: CommandExecutor[R], result_type: Callable[..., R]) -> R:
    """What the command's caller is told; also when it fails."""
    try:
        return await _execute_traced(command, execute)
    except Exception as error:  # noqa: BLE001  (the outermost loop of a command: its neighbours are not concerned)
        failure_message = error_to_proto(error)
        return (
            result_type(rejected=failure_message)
            if isinstance(failure_message, participant_pb2.Rejection)
            else result_type(fault=failure_message)
        )


def parse_options(context: participant_pb2.CommandContext, now: float) -> CommandOptions:
    """The terms of a command that arrived `now`, by our own monotonic clock. Only a do has a deadline."""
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
    """Return the command's own trace context, or that of the call if the command has none."""
    if not context.traceparent:
        return get_current()
    return restore_context(context.traceparent, context.tracestate, context.baggage)


def _request_context(context: participant_pb2.CommandContext, options: CommandOptions) -> RequestContext:
    """Each command's own: what ends an effect is done however late it is."""
    attempt = max(context.attempt, 1)
    if context.operation != participant_pb2.OPERATION_DO:
        return RequestContext(priority=Priority.CRITICAL, attempt=attempt)
    return RequestContext(options.deadline_at, attempt=attempt)


def check_context(context: participant_pb2.CommandContext) -> None:
    """Raises Invalid when a command does not say which effect it is about."""
    for name, value in (("transaction_id", context.transaction_id), ("step", context.step)):
        if not 1 <= len(value) <= ID_LENGTH_MAX:
            raise InvalidRequestError(f"a command's {name} has 1 to {ID_LENGTH_MAX} characters")
    if context.operation not in OPERATIONS_FROM_PROTO:
        raise InvalidRequestError("a command's operation is do, undo or confirm")
    if context.mode not in MODES_FROM_PROTO:
        raise InvalidRequestError("a command's mode is at once, hold or prepare")
    if not 0 <= context.lease_ms <= LEASE_MS_MAX:
        raise InvalidRequestError(f"a command's lease_ms is 0 to {LEASE_MS_MAX}")
    if context.time_left_ms < 0:
        raise InvalidRequestError("a command's time_left_ms is not negative")


def error_to_proto(error: Exception) -> participant_pb2.Rejection | participant_pb2.Fault:
    """An error as the coordinator hears of it: only Unavailable promises that nothing happened."""
    match error:
        case UnavailableError():
            return _to_fault(participant_pb2.FAULT_KIND_UNAVAILABLE, error)
        case InDoubtError():
            return _to_fault(participant_pb2.FAULT_KIND_IN_DOUBT, error)
        case RejectedError():
            return _to_rejection(error)
        case DockyardError():
            # Malformed, mismatched, not found: nothing happened and never will under this key.
            return _to_rejection(error)
        case _:
            log.error("command failed", exc_info=error)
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
