"""Tests of gRPC command batches: each command gets its own result, error classification and request context."""

from typing import Any

import pytest

from dockyard.errors import (
    IdempotencyKeyReusedError,
    InDoubtError,
    LockTimeoutError,
    RejectedError,
    UnavailableError,
)
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import execute_batch
from dockyard.runtime.clock import SystemClock
from dockyard.runtime.request_context import Priority, RequestContext, current_request, use_request_context
from dockyard.telemetry.tracing import save_context
from dockyard.v1 import participant_pb2
from shop.inventory.v1 import inventory_pb2

UNAVAILABLE, IN_DOUBT = "FAULT_KIND_UNAVAILABLE", "FAULT_KIND_IN_DOUBT"
# By step name: the error that the command raises, and the result that the coordinator receives.
ERROR_CASES: dict[str, tuple[Exception, str]] = {
    "unavailable": (UnavailableError("retry later"), UNAVAILABLE),
    "locked": (LockTimeoutError.for_row("lamp"), UNAVAILABLE),
    "lost": (InDoubtError("no response"), IN_DOUBT),
    "broken": (ValueError("a bug"), IN_DOUBT),
    "declined": (RejectedError("no"), "rejected"),
    "key-reused": (IdempotencyKeyReusedError("use a new key"), "rejected"),
}


async def execute(command: Any, _: CommandOptions) -> str:
    step = command.context.step
    if step in ERROR_CASES:
        raise ERROR_CASES[step][0]
    return f"{step} done"


def describe_failure(
    rejected: participant_pb2.Rejection | None = None, fault: participant_pb2.Fault | None = None
) -> str:
    assert (rejected is None) != (fault is None)
    return participant_pb2.FaultKind.Name(fault.kind) if fault else "rejected"


async def test_each_command_in_a_batch_gets_its_own_result() -> None:
    contexts = [
        participant_pb2.CommandContext(transaction_id="t1", step=step, operation=participant_pb2.OPERATION_DO)
        for step in ("first", *ERROR_CASES, "last")
    ]
    results = await execute_batch(
        [inventory_pb2.Command(context=context) for context in contexts], execute, describe_failure
    )
    assert results == ["first done", *(expected for _, expected in ERROR_CASES.values()), "last done"]


async def test_sub_millisecond_retry_after_is_rounded_up() -> None:
    async def busy(_: Any, __: CommandOptions) -> str:
        raise InDoubtError("the provider is busy", retry_after_seconds=0.0004)

    def describe_retry_after(fault: participant_pb2.Fault) -> str:
        return f"in {fault.retry_after_ms} ms"

    context = participant_pb2.CommandContext(transaction_id="t1", step="deduct", operation=participant_pb2.OPERATION_DO)
    assert await execute_batch([inventory_pb2.Command(context=context)], busy, describe_retry_after) == ["in 1 ms"]


async def test_trace_context_is_propagated_per_command_without_an_exporter() -> None:
    async def capture_context(_: object, __: CommandOptions) -> dict[str, str]:
        return save_context()

    contexts = [
        participant_pb2.CommandContext(
            transaction_id="t1",
            step="first",
            operation=participant_pb2.OPERATION_DO,
            traceparent=f"00-{letter * 32}-{'b' * 16}-00",
            tracestate=f"{letter}=1",
            baggage=f"{letter}=2",
        )
        for letter in ("a", "c")
    ]
    results = await execute_batch(
        [inventory_pb2.Command(context=context) for context in contexts], capture_context, lambda **_: {}
    )
    assert results == [
        {"traceparent": context.traceparent, "tracestate": context.tracestate, "baggage": context.baggage}
        for context in contexts
    ]


async def test_action_has_a_deadline_and_compensation_has_critical_priority() -> None:
    async def capture_context(_: object, __: CommandOptions) -> RequestContext:
        return current_request()

    now = SystemClock().monotonic()
    contexts = [
        participant_pb2.CommandContext(
            transaction_id="t1", step="first", operation=operation, attempt=attempt, time_left_ms=5_000
        )
        for operation, attempt in ((participant_pb2.OPERATION_DO, 2), (participant_pb2.OPERATION_UNDO, 1))
    ]
    with use_request_context(RequestContext(deadline=now - 1)):
        commands = [inventory_pb2.Command(context=context) for context in contexts]
        do, undo = await execute_batch(commands, capture_context, lambda **_: RequestContext())
    assert (do.deadline == pytest.approx(now + 5, abs=1), do.priority, do.attempt) == (True, Priority.NORMAL, 2)
    assert undo == RequestContext(priority=Priority.CRITICAL)
