"""The three kinds of call that a compiled saga makes. Each is the `CommandFactory` of an action or a compensation."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from dockyard.core.execution_mode import ExecutionMode
from dockyard.participant.action import Action
from dockyard.participant.barrier import Operation
from dockyard.saga.definition import SagaCommand
from dockyard.saga.run import SagaRun, transaction_id_of
from dockyard.transaction import Transaction

# The participants inside the coordinator's process. No service can have these names.
LOCAL = "(local)"
EXTERNAL = "(external)"

# Creates a run from a saga's id, its stored input and its stored results.
RunFactory = Callable[[str, Any, Mapping[str, Any]], SagaRun[Any]]
# Also takes the stored result of the action that it compensates, if any. Returns its own result as built-in types.
LocalHandler = Callable[[Transaction, SagaRun[Any], Any], Awaitable[Any]]
Prefetch = Callable[[Transaction, Sequence[SagaRun[Any]]], Awaitable[object]]


class Decision(StrEnum):
    """The decision in a saga's row. A committed `COMMIT` or `ABORT` never changes."""

    OPEN = ""
    COMMIT = "commit"
    ABORT = "abort"


@dataclass(frozen=True, slots=True)
class RemoteCall:
    """A command to a participant. `key` identifies the call in the participant's idempotency records."""

    new_run: RunFactory
    action: Action[Any, Any]
    key: str
    operation: Operation
    mode: ExecutionMode
    build_request: Callable[[SagaRun[Any]], Any] | None = None
    needs_compensation: bool = False

    def __call__(self, saga_id: str, stored_input: Any, results: Mapping[str, Any]) -> SagaCommand:
        """Build the command for one saga."""
        request = self.build_request and self.build_request(self.new_run(saga_id, stored_input, results))
        participant, transaction_id = self.action.participant, transaction_id_of(saga_id)
        return SagaCommand(
            participant,
            self.key,
            transaction_id,
            request,
            self.operation,
            self.mode,
            self.action,
            self.needs_compensation,
        )


@dataclass(frozen=True, slots=True)
class LocalCall:
    """Work in the coordinator's own database.

    Attributes:
        new_run: Creates the run that the handler receives.
        key: Identifies the call in the idempotency records.
        handler: The application's function, if there is one.
        operation: `UNDO` if the handler compensates the call with the same key.
        decision: The decision to record in the same transaction. A call that loses `COMMIT` to an abort is rejected.
        prefetch: Loads what the handlers of a batch need.
        timeout_seconds: How long the handler may run. The rest of its batch waits for it.
        must_succeed: True for a step after the pivot. Its rejection is not stored, so that an operator can retry it.
    """

    new_run: RunFactory
    key: str
    handler: LocalHandler | None = None
    operation: Operation = Operation.DO
    decision: Decision = Decision.OPEN
    prefetch: Prefetch | None = None
    timeout_seconds: float = 5.0
    must_succeed: bool = False

    def __call__(self, saga_id: str, stored_input: Any, results: Mapping[str, Any]) -> SagaCommand:
        """Build the command for one saga."""
        body = (self, self.new_run(saga_id, stored_input, results))
        return SagaCommand(LOCAL, self.key, transaction_id_of(saga_id), body, self.operation)


@dataclass(frozen=True, slots=True)
class ExternalCall:
    """A function that runs outside any transaction, and returns its result as built-in types."""

    new_run: RunFactory
    key: str
    handler: Callable[[SagaRun[Any]], Awaitable[Any]]

    def __call__(self, saga_id: str, stored_input: Any, results: Mapping[str, Any]) -> SagaCommand:
        """Build the command for one saga."""
        body = (self, self.new_run(saga_id, stored_input, results))
        return SagaCommand(EXTERNAL, self.key, transaction_id_of(saga_id), body)
