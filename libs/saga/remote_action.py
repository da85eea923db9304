"""An effect that sagas want of another service: named once, however it is had."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from libs.participant.barrier import ExecutionMode, Operation
from libs.saga.definition import Command, CommandFactory


@dataclass(frozen=True, slots=True)
class RemoteAction:
    """`name` is what the participant calls it, `subject` what it is about, for the names of steps.

    Of a saga's input `wanted` makes what is to be had, and `get_transaction_id` the name under which that happens once.
    """

    name: str
    resource: str
    participant: str
    build_body: Callable[[Any], Any]
    get_transaction_id: Callable[[Any], str]

    def do(self, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> CommandFactory:
        def make_command(saga_input: Any, _: Mapping[str, Any]) -> Command:
            return Command(
                self.participant, self.name, self.get_transaction_id(saga_input), self.build_body(saga_input), mode=mode
            )

        return make_command

    def confirm(self, mode: ExecutionMode) -> CommandFactory:
        return self._finalise(Operation.CONFIRM, mode)

    def undo(self, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> CommandFactory:
        return self._finalise(Operation.UNDO, mode)

    def _finalise(self, operation: Operation, mode: ExecutionMode) -> CommandFactory:
        return lambda saga_input, _: Command(
            self.participant, self.name, self.get_transaction_id(saga_input), operation=operation, mode=mode
        )
