"""Each command of a batch has an answer of its own, and an error that says whether anything can have happened."""

from typing import Any

import pytest

from dockyard_contracts.inventory.v1 import inventory_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from libs.kernel.errors import InDoubt, Locked, Mismatch, Refused, Unavailable
from libs.participant.terms import Terms
from libs.participant.wire import execute_batch
from libs.runtime.clock import SystemClock
from libs.runtime.request_context import Priority, RequestContext, current_request, serving
from libs.telemetry.tracing import save_context

NOTHING_HAPPENED, OPEN = "FAULT_KIND_UNAVAILABLE", "FAULT_KIND_IN_DOUBT"
# What each of these commands runs into, and what its coordinator hears.
TROUBLES: dict[str, tuple[Exception, str]] = {
    "away": (Unavailable("come back later"), NOTHING_HAPPENED),
    "locked": (Locked.by("lamp"), NOTHING_HAPPENED),
    "lost": (InDoubt("no answer"), OPEN),
    "broken": (ValueError("a bug"), OPEN),
    "declined": (Refused("no"), "rejected"),
    "another's": (Mismatch("a new key, please"), "rejected"),
}


async def execute(command: Any, _: Terms) -> str:
    step = command.context.step
    if step in TROUBLES:
        raise TROUBLES[step][0]
    return f"{step} done"


def heard(rejected: participant_pb2.Rejection | None = None, fault: participant_pb2.Fault | None = None) -> str:
    assert (rejected is None) != (fault is None)
    return participant_pb2.FaultKind.Name(fault.kind) if fault else "rejected"


async def test_each_command_hears_what_became_of_it_and_nothing_of_its_neighbours() -> None:
    contexts = [
        participant_pb2.CommandContext(transaction_id="t1", step=step, operation=participant_pb2.OPERATION_DO)
        for step in ("first", *TROUBLES, "last")
    ]
    results = await execute_batch([inventory_pb2.Command(context=context) for context in contexts], execute, heard)
    assert results == ["first done", *(told for _, told in TROUBLES.values()), "last done"]


async def test_to_come_back_in_a_moment_is_not_the_same_as_not_to_come_back() -> None:
    async def busy(_: Any, __: Terms) -> str:
        raise InDoubt("others are asked", retry_after_seconds=0.0004)

    def when(fault: participant_pb2.Fault) -> str:
        return f"in {fault.retry_after_ms} ms"

    context = participant_pb2.CommandContext(transaction_id="t1", step="take", operation=participant_pb2.OPERATION_DO)
    assert await execute_batch([inventory_pb2.Command(context=context)], busy, when) == ["in 1 ms"]


async def test_each_command_is_executed_in_the_trace_that_it_brought_although_nobody_collects() -> None:
    async def seen(_: object, __: Terms) -> dict[str, str]:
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
    results = await execute_batch([inventory_pb2.Command(context=one) for one in contexts], seen, lambda **_: {})
    assert results == [
        {"traceparent": one.traceparent, "tracestate": one.tracestate, "baggage": one.baggage} for one in contexts
    ]


async def test_what_takes_something_has_its_time_and_what_ends_it_is_never_too_late() -> None:
    async def seen(_: object, __: Terms) -> RequestContext:
        return current_request()

    now = SystemClock().monotonic()
    contexts = [
        participant_pb2.CommandContext(
            transaction_id="t1", step="first", operation=operation, attempt=attempt, time_left_ms=5_000
        )
        for operation, attempt in ((participant_pb2.OPERATION_DO, 2), (participant_pb2.OPERATION_UNDO, 1))
    ]
    with serving(RequestContext(until=now - 1)):
        commands = [inventory_pb2.Command(context=one) for one in contexts]
        do, undo = await execute_batch(commands, seen, lambda **_: RequestContext())
    assert (do.until == pytest.approx(now + 5, abs=1), do.priority, do.attempt) == (True, Priority.NORMAL, 2)
    assert undo == RequestContext(priority=Priority.CRITICAL)
