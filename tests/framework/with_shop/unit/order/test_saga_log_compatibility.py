"""Tests that the shop can resume recorded saga logs.

They cover the format of the entries and of the input. `dockyard check` finds steps that change without a new version.
`recorded_logs.jsonl` has one saga per line, copied from the tables `sagas` and `saga_log`. Once a version is
released, do not change its lines.
"""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from dockyard.saga.declaration.definition import RemoteActivity
from dockyard.saga.log.entries import AnyLogEntry
from dockyard.saga.state_machine import (
    DoStepInstruction,
    UndoStepInstruction,
    fold,
    next_instructions,
)
from order.checkout.coordinator import sagas

LOG_FILES = sorted(Path(__file__).parent.rglob("recorded_logs.jsonl"))
RECORDED_LOGS = [line for path in LOG_FILES for line in path.read_text().splitlines()]


class RecordedSagaLog(msgspec.Struct):
    saga: str
    version: int
    outcome: str
    input: Any
    entries: list[AnyLogEntry]


@pytest.mark.parametrize("line", RECORDED_LOGS, ids=range(len(RECORDED_LOGS)))
def test_recorded_saga_can_resume_from_every_entry(line: str) -> None:
    recorded = msgspec.json.decode(line, type=RecordedSagaLog)
    saga = sagas._sagas[recorded.saga, recorded.version].plan
    for length in range(len(recorded.entries)):
        state = fold(recorded.entries[:length])
        instructions = next_instructions(saga, state)
        assert instructions or state.is_waiting, (
            f"the saga has no next instruction after {recorded.entries[:length]}"
        )
        for instruction in instructions:
            if isinstance(instruction, DoStepInstruction | UndoStepInstruction):
                activity = saga.step(instruction.step).activity_for(
                    "do" if isinstance(instruction, DoStepInstruction) else "undo"
                )
                if isinstance(activity, RemoteActivity) and activity.build_request:
                    assert activity.build_request(
                        saga.new_run("ord_1", recorded.input, state.results)
                    )
    final_state = fold(recorded.entries)
    assert (final_state.outcome, list(next_instructions(saga, final_state))) == (
        recorded.outcome,
        [],
    )


def test_every_definition_has_recorded_logs() -> None:
    covered = {
        (recorded.saga, recorded.version)
        for recorded in (msgspec.json.decode(line, type=RecordedSagaLog) for line in RECORDED_LOGS)
    }
    assert covered >= sagas._sagas.keys()
