"""The participant runtime of a running service, which routes commands to its actions."""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.backlog_monitor import PREPARED_TRANSACTIONS_BACKLOG, BacklogMonitor
from dockyard.errors import InvalidRequestError
from dockyard.participant.action import Action
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.audit_trail import AuditTrail, read_trail
from dockyard.participant.holds import HOLDS_BACKLOG
from dockyard.participant.retention import start_key_purge, start_transaction_purge
from dockyard.participant.termination import HoldResolver
from dockyard.participant.two_phase import gid_prefix

if TYPE_CHECKING:
    from dockyard.participant.registered_action import RegisteredAction


class ParticipantRuntime:
    """The actions of one run of a service, with the tasks that resolve their holds and purge their records.

    Get it with `context.get(ParticipantRuntime)`, for the first time at startup.

    Attributes:
        context: The running service.
        holds: Resolves expired holds and prepared transactions.
    """

    def __init__(self, context: ServiceContext) -> None:
        self.context = context
        self._actions: dict[str, RegisteredAction[Any, Any]] = {}
        self.holds = HoldResolver(context, self.get_action, self.execute)
        context.add_task(self.holds.run)
        backlog = (HOLDS_BACKLOG, PREPARED_TRANSACTIONS_BACKLOG)
        context.add_task(BacklogMonitor(context.database, backlog, context.clock).run)
        context.get(start_key_purge)
        context.get(start_transaction_purge)

    def add_action(self, registered: "RegisteredAction[Any, Any]") -> None:
        """Make an action available under its name."""
        self._actions[registered.action.name] = registered

    def get_action(self, name: str) -> Action[Any, Any]:
        """Return the contract of an action. Raises `InvalidRequestError` if the service does not implement it."""
        return self._get(name).action

    def require_compensation(self, name: str) -> None:
        """Raise `InvalidRequestError` if an action has no compensation."""
        if decorator := self._get(name).missing_compensation:
            raise InvalidRequestError(
                f"the saga may have to compensate {name}, but {self.context.name} has no compensation for it:"
                f" declare one with {decorator}, or pass `compensate=False` to the saga's step"
            )

    async def execute(self, command: ActionCommand, deadline_at: float = math.inf) -> Any:
        """Execute a command at most once, and return the action's result. A duplicate gets the same outcome.

        A confirm or a compensation returns None if the action was not in effect.

        Raises:
            RejectedError: If the command is rejected.
            UnavailableError: If the command had no effect and can be retried.
            InDoubtError: If the command may have taken effect. It is safe to retry.
        """
        return await self._get(command.action.name).execute(self.context, command, deadline_at)

    async def execute_in_unit(self, unit: UnitOfWork, commands: Sequence[ActionCommand]) -> list[Any]:
        """Execute commands at most once in the caller's unit of work, and return each result or exception, in order.

        There may be one command for each transaction and step, and none may be a prepare.
        """
        outcomes: dict[ActionCommand, Any] = {}
        for name, group in group_by_action(commands):
            outcomes.update(zip(group, await self._get(name).execute_in_unit(unit, group), strict=True))
        return [outcomes[command] for command in commands]

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return what this service did for a distributed transaction. The trail of an unknown id is empty."""
        labels = {name: registered.labels for name, registered in self._actions.items()}
        async with self.context.database.read() as connection:
            return await read_trail(connection, transaction_id, labels, gid_prefix(self.context.name))

    def _get(self, name: str) -> "RegisteredAction[Any, Any]":
        if name not in self._actions:
            known = ", ".join(sorted(self._actions)) or "none"
            raise InvalidRequestError(f"{self.context.name} has no action {name}; its actions are: {known}")
        return self._actions[name]


def group_by_action(commands: Sequence[ActionCommand]) -> list[tuple[str, list[ActionCommand]]]:
    """Group commands by their action's name. The groups are sorted, so that all batches take locks in one order."""
    groups: dict[str, list[ActionCommand]] = {}
    for command in commands:
        groups.setdefault(command.action.name, []).append(command)
    return sorted(groups.items())
