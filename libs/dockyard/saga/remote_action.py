"""Declaration of a remote service's action for use in a saga, TCC or two-phase commit."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from dockyard.participant.action import Action
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.saga.definition import CommandFactory, SagaCommand


@dataclass(frozen=True, slots=True)
class RemoteAction:
    """An action of another service, from which saga steps build their do, confirm and undo commands.

    Attributes:
        action: The contract of the action.
        build_body: Builds the action's arguments from the saga's input.
        get_transaction_id: Returns, from the saga's input, the id under which the action is applied at most once.
    """

    action: Action[Any, Any]
    build_body: Callable[[Any], Any]
    get_transaction_id: Callable[[Any], str]

    @property
    def name(self) -> str:
        """The name of the action."""
        return self.action.name

    @property
    def resource(self) -> str:
        """The noun in generated step names."""
        return self.action.resource

    @property
    def participant(self) -> str:
        """The name of the service that performs the action."""
        return self.action.participant

    def do(self, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> CommandFactory:
        """Return a factory for the saga command that asks a service to apply, reserve or prepare its action."""

        def make_command(_id: str, saga_input: Any, _: Mapping[str, Any]) -> SagaCommand:
            return SagaCommand(
                self.participant,
                self.name,
                self.get_transaction_id(saga_input),
                self.build_body(saga_input),
                mode=mode,
                action=self.action,
            )

        return make_command

    def confirm(self, mode: ExecutionMode) -> CommandFactory:
        """Return a factory for the saga command that asks a service to make its reserved or prepared action final."""
        return self._finalise(Operation.CONFIRM, mode)

    def undo(self, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> CommandFactory:
        """Return a factory for the saga command that asks a service to undo its action.

        Depending on `mode`, the command compensates the action, cancels its reservation or rolls back its prepared
        transaction.
        """
        return self._finalise(Operation.UNDO, mode)

    def _finalise(self, operation: Operation, mode: ExecutionMode) -> CommandFactory:
        return lambda _id, saga_input, _: SagaCommand(
            self.participant,
            self.name,
            self.get_transaction_id(saga_input),
            operation=operation,
            mode=mode,
            action=self.action,
        )
