"""Tests of parsing the options of a gRPC command: deadline, execution mode and waiting for locks."""

import math

import pytest

from dockyard import ExecutionMode
from dockyard.errors import InvalidRequestError
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.grpc_command_execution import parse_options, validate_command
from dockyard.resilience.deadline import Deadline
from dockyard.v1 import participant_pb2

DO, UNDO, CONFIRM = (
    participant_pb2.OPERATION_DO,
    participant_pb2.OPERATION_UNDO,
    participant_pb2.OPERATION_CONFIRM,
)


def test_deadline_is_measured_from_arrival_on_the_local_clock() -> None:
    command = participant_pb2.Command(
        operation=DO, time_left_ms=2500, wait_for_locks=True, hold_timeout_ms=7, coordinator="trips"
    )
    assert parse_options(command, now=100.0) == CommandOptions(
        ExecutionMode.IMMEDIATE, 7, Deadline(102.5), coordinator="trips"
    )


@pytest.mark.parametrize("operation", [UNDO, CONFIRM])
def test_undo_and_confirm_have_no_deadline(operation: int) -> None:
    command = participant_pb2.Command(time_left_ms=1)
    command.operation = operation  # type: ignore[assignment]
    assert parse_options(command, now=100.0).deadline_at == math.inf


def test_default_command_has_no_deadline_and_no_lock_wait() -> None:
    options = parse_options(participant_pb2.Command(operation=DO), now=100.0)
    assert (options.deadline_at, options.wait_for_locks, DEFAULT_OPTIONS.wait_for_locks) == (math.inf, False, True)


def test_unknown_execution_mode_is_rejected() -> None:
    command = participant_pb2.Command(transaction_id="t1", action="first", operation=DO)
    command.mode = 99  # type: ignore[assignment]
    with pytest.raises(InvalidRequestError):
        validate_command(command)
