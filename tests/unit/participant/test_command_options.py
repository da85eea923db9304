"""Tests of parsing the options of a gRPC checkout command: deadline, execution mode and waiting for locks."""

import math

import pytest

from dockyard.errors import InvalidRequestError
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.grpc_command_execution import check_context, parse_options
from dockyard.resilience.deadline import Deadline
from dockyard.v1 import participant_pb2

DO, UNDO, CONFIRM = (
    participant_pb2.OPERATION_DO,
    participant_pb2.OPERATION_UNDO,
    participant_pb2.OPERATION_CONFIRM,
)


def test_deadline_is_measured_from_arrival_on_the_local_clock() -> None:
    context = participant_pb2.CommandContext(operation=DO, time_left_ms=2500, wait_for_locks=True, lease_ms=7)
    assert parse_options(context, now=100.0) == CommandOptions(ExecutionMode.IMMEDIATE, 7, Deadline(102.5))


@pytest.mark.parametrize("operation", [UNDO, CONFIRM])
def test_undo_and_confirm_have_no_deadline(operation: int) -> None:
    context = participant_pb2.CommandContext(time_left_ms=1)
    context.operation = operation  # type: ignore[assignment]
    assert parse_options(context, now=100.0).deadline_at == math.inf


def test_default_context_has_no_deadline_and_no_lock_wait() -> None:
    options = parse_options(participant_pb2.CommandContext(operation=DO), now=100.0)
    assert (options.deadline_at, options.wait_for_locks, DEFAULT_OPTIONS.wait_for_locks) == (math.inf, False, True)


def test_unknown_execution_mode_is_rejected() -> None:
    context = participant_pb2.CommandContext(transaction_id="t1", step="first", operation=DO)
    context.mode = 99  # type: ignore[assignment]
    with pytest.raises(InvalidRequestError):
        check_context(context)


def test_command_context_has_no_absolute_timestamps() -> None:
    fields = participant_pb2.CommandContext.DESCRIPTOR.fields_by_name
    assert not [name for name in fields if "unix" in name or name.endswith("_at")]
