"""An effect that sagas want of another service: named once, however it is had."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from libs.participant.barrier import ExecutionMode, Operation
from libs.saga.definition import Command, MakeCommand


@dataclass(frozen=True, slots=True)
class Effect:
    """`name` is what the participant calls it, `subject` what it is about, for the names of steps.

    Of a saga's input `wanted` makes what is to be had, and `transaction_of` the name under which that happens once.
    """

    name: str
    subject: str
    participant: str
    wanted: Callable[[Any], Any]
    transaction_of: Callable[[Any], str]

    def do(self, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> MakeCommand:
        def make(given: Any, _: Mapping[str, Any]) -> Command:
            return Command(self.participant, self.name, self.transaction_of(given), self.wanted(given), mode=mode)

        return make

    def confirm(self, mode: ExecutionMode) -> MakeCommand:
        return self._end(Operation.CONFIRM, mode)

    def undo(self, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> MakeCommand:
        return self._end(Operation.UNDO, mode)

    def _end(self, operation: Operation, mode: ExecutionMode) -> MakeCommand:
        return lambda given, _: Command(
            self.participant, self.name, self.transaction_of(given), operation=operation, mode=mode
        )
