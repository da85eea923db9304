"""What a command says besides what it is about."""

import math

import pytest

from dockyard_contracts.participant.v1 import participant_pb2
from libs.kernel.errors import Invalid
from libs.participant.barrier import ExecutionMode
from libs.participant.terms import AT_ONCE, Terms
from libs.participant.wire import check_context, terms_of
from libs.resilience.deadline import Deadline

DO, UNDO, CONFIRM = (
    participant_pb2.OPERATION_DO,
    participant_pb2.OPERATION_UNDO,
    participant_pb2.OPERATION_CONFIRM,
)


def test_the_time_left_is_counted_from_when_the_command_arrives_by_our_own_clock() -> None:
    context = participant_pb2.CommandContext(operation=DO, time_left_ms=2500, wait_for_locks=True, lease_ms=7)
    assert terms_of(context, now=100.0) == Terms(ExecutionMode.IMMEDIATE, 7, Deadline(102.5))


@pytest.mark.parametrize("operation", [UNDO, CONFIRM])
def test_what_ends_an_effect_does_not_become_unnecessary_by_being_late(operation: int) -> None:
    context = participant_pb2.CommandContext(time_left_ms=1)
    context.operation = operation  # type: ignore[assignment]
    assert terms_of(context, now=100.0).until == math.inf


def test_who_says_nothing_waits_for_ever_but_for_no_lock() -> None:
    terms = terms_of(participant_pb2.CommandContext(operation=DO), now=100.0)
    assert (terms.until, terms.waits, AT_ONCE.waits) == (math.inf, False, True)


def test_an_unknown_manner_is_refused() -> None:
    context = participant_pb2.CommandContext(transaction_id="t1", step="first", operation=DO)
    context.mode = 99  # type: ignore[assignment]
    with pytest.raises(Invalid):
        check_context(context)


def test_a_command_names_no_moment_that_another_machine_would_have_to_judge() -> None:
    fields = participant_pb2.CommandContext.DESCRIPTOR.fields_by_name
    assert not [name for name in fields if "unix" in name or name.endswith("_at")]
