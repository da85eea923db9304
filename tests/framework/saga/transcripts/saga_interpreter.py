"""Interpreter for golden file tests, which feeds scripted responses and faults to the saga state machine.

Inputs:

    saga                  Start a saga. Each following line defines a step, such as `charge attempts=3`,
                          `confirm pivot`, `notify retriable`, `hold group=g` or `check nothing-to-undo`.
    STEP RESULT           Respond to an action: `done`, `rejected CODE`, `unavailable`, `no-response` or `in-doubt`.
                          `rejected CODE unstored` is a rejection that the participant has not stored.
                          Respond to a compensation: `undone`, `unavailable` or `in-doubt`.
    cancel REASON         Request cancellation, as a customer does.
    crash                 Crash the process, which loses the responses to the commands in flight.
    take over             Continue from the durable log in another process.
    resume OPERATOR       Resume a parked saga.
    skip STEP OPERATOR    Mark a step of a parked saga as done or compensated.
    close OPERATOR        Close a parked saga without running any further step.

Outputs:

    -> STEP.do            A command is sent: `do` is the action, and `undo` is the compensation.
    == ENTRY              A log entry is written durably before the saga continues.
"""

from datetime import UTC, datetime

from dockyard.admin.timeline_entries import to_events
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.declaration.definition import NOTHING_TO_UNDO, SagaPlan, Step, StepKind
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    FaultKind,
    ForceClosed,
    Resumed,
    Skipped,
    Started,
    StepDone,
    StepFailed,
    StepRejected,
    TakenOver,
    UndoDone,
    UndoFailed,
)
from dockyard.saga.log.interface import LogRecord
from dockyard.saga.state_machine import (
    DoStepInstruction,
    SagaState,
    UndoStepInstruction,
    WriteLogInstruction,
    fold,
    next_instructions,
    skippable_steps,
    steps_in_flight,
)
from tests.framework.saga.unit.step_builders import remote, step

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)


class SagaTranscriptInterpreter:
    def __init__(self) -> None:
        self._saga = SagaPlan("none", (step("none"),))
        self._log: list[AnyLogEntry] = []
        self._pending: dict[str, DoStepInstruction | UndoStepInstruction] = {}
        self._results: list[AnyLogEntry] = []

    def __call__(self, inputs: list[str]) -> list[str]:
        if inputs[0] == "saga":
            self._saga = SagaPlan("demo", tuple(_parse_step(line) for line in inputs[1:]))
            self._log = [Started()]
            return self._advance()
        return [line for input_line in inputs for line in self._handle_input(input_line)]

    def _handle_input(self, input_line: str) -> list[str]:
        match input_line.split():
            case ["crash"]:
                self._pending, self._results = {}, []
                return []
            case ["take", "over"]:
                return self._append_durably(
                    TakenOver("another process", steps_in_flight(self._saga, self._state()))
                )
            case ["resume", operator]:
                return self._append_durably(Resumed(operator, "fixed it"))
            case ["skip", step, operator]:
                allowed = skippable_steps(self._saga, self._state())
                if step not in allowed:
                    return [f"cannot skip {step}; skippable steps: {', '.join(allowed) or 'none'}"]
                return self._append_durably(Skipped(step, operator, "done manually", "ticket 7"))
            case ["close", operator]:
                return self._append_durably(ForceClosed(operator, "cannot be fixed"))
            case ["cancel", *reason]:
                self._log.append(CancelRequested(" ".join(reason)))
                return [] if self._pending else self._advance()
            case [step, *response]:
                return self._handle_response(step, response)
        raise AssertionError(f"unknown transcript input {input_line!r}")

    def _handle_response(self, step: str, response: list[str]) -> list[str]:
        action = self._pending.pop(step)
        self._results.append(_to_entry(action, response))
        if self._pending:
            return [f"(waiting for {', '.join(self._pending)})"]
        self._log += self._results
        self._results = []
        return self._advance()

    def _append_durably(self, entry: AnyLogEntry) -> list[str]:
        self._log.append(entry)
        return [f"== {_describe_entry(entry)}", *self._advance()]

    def _advance(self) -> list[str]:
        """Write the saga's pending decisions to the log, send its next commands, and return the output lines."""
        state = self._state()
        actions = next_instructions(self._saga, state)
        if not actions:
            return []
        if isinstance(actions[0], WriteLogInstruction):
            return self._append_durably(actions[0].entry)
        self._pending = {
            action.step: action
            for action in actions
            if isinstance(action, DoStepInstruction | UndoStepInstruction)
        }
        return [_format_action(action) for action in self._pending.values()]

    def _state(self) -> SagaState:
        return fold(self._log)


def _parse_step(line: str) -> Step:
    name, *words = line.split()
    options = dict(word.split("=") for word in words if "=" in word)
    kind = next((StepKind(word) for word in words if word in set(StepKind)), StepKind.COMPENSATABLE)
    undo = NOTHING_TO_UNDO if "nothing-to-undo" in words else remote(f"undo-{name}")
    retry = RetryPolicy(max_attempts=int(options.get("attempts", 2)))
    return Step(
        name,
        remote(name),
        undo if kind is StepKind.COMPENSATABLE else None,
        kind,
        retry=retry,
        undo_retry=retry,
        group=options.get("group", ""),
    )


def _to_entry(action: DoStepInstruction | UndoStepInstruction, response: list[str]) -> AnyLogEntry:
    match action, response:
        case DoStepInstruction(step=step), ["done"]:
            return StepDone(step)
        case DoStepInstruction(step=step), ["rejected", code]:
            return StepRejected(step, code, "", is_stored=True)
        case DoStepInstruction(step=step), ["rejected", code, "unstored"]:
            return StepRejected(step, code, "")
        case DoStepInstruction(step=step, attempt=attempt), [
            ("unavailable" | "no-response" | "in-doubt") as kind
        ]:
            return StepFailed(step, attempt, FaultKind(kind), "")
        case UndoStepInstruction(step=step), ["undone"]:
            return UndoDone(step)
        case UndoStepInstruction(step=step, attempt=attempt), ["in-doubt"]:
            return UndoFailed(step, attempt, "in-doubt")
        case UndoStepInstruction(step=step, attempt=attempt), ["unavailable"]:
            return UndoFailed(step, attempt, "unavailable", FaultKind.UNAVAILABLE)
    raise AssertionError(f"{' '.join(response)!r} is not a valid response to {action}")


def _format_action(action: DoStepInstruction | UndoStepInstruction) -> str:
    operation = "do" if isinstance(action, DoStepInstruction) else "undo"
    retry_note = (
        f" (attempt {action.attempt}, after {action.delay_seconds} s)"
        if action.delay_seconds
        else ""
    )
    return f"-> {action.step}.{operation}{retry_note}"


def _describe_entry(entry: AnyLogEntry) -> str:
    if isinstance(entry, UndoDone):  # A timeline's wording depends on the step's other entries.
        return f"{entry.step} compensated"
    (event,) = to_events([LogRecord(1, NOON, entry)])
    return (
        f"{event.description}: {event.detail}"
        if event.description == "parked"
        else event.description
    )
