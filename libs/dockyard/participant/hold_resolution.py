"""Finding a service's expired holds, and resolving each with the coordinator that created it."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from sqlalchemy import text

from dockyard.core.context import ServiceContext
from dockyard.core.execution_mode import ExecutionMode
from dockyard.errors import UnavailableError
from dockyard.participant.action import Action
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.barrier import Operation
from dockyard.participant.coordinators import CoordinatorDirectory
from dockyard.participant.hold_resolver import ExpiredHoldResolver
from dockyard.participant.transaction_outcome import TransactionOutcome

# A hold without a coordinator is left to the client that created it.
SELECT_GROUPS = text("SELECT DISTINCT coordinator, mode FROM holds WHERE expires_at < now() AND coordinator <> ''")
SELECT_EXPIRED = text(
    """
    SELECT transaction_id FROM holds WHERE expires_at < now() AND coordinator = :coordinator AND mode = :mode
     ORDER BY expires_at LIMIT :limit
    """
)
SELECT_STEPS = text(
    "SELECT action, step FROM holds WHERE transaction_id = :transaction_id AND coordinator = :coordinator"
    " AND mode = :mode ORDER BY step"
)


class HoldResolution:
    """A background task that runs one `ExpiredHoldResolver` for each coordinator and mode that has expired holds.

    A coordinator that is down therefore delays only its own holds. A reservation that waits for a row of a prepared
    transaction does not delay the resolution of that transaction.
    """

    def __init__(
        self,
        context: ServiceContext,
        get_action: Callable[[str], Action[Any, Any]],
        execute: Callable[[ActionCommand], Awaitable[object]],
    ) -> None:
        self._context = context
        self._get_action = get_action
        self._execute = execute

    async def run(self) -> None:
        """Resolve expired holds until cancelled."""
        started: set[tuple[str, str]] = set()
        async with asyncio.TaskGroup() as resolvers:
            while True:
                # An outage is not logged here: the components that need the database already report it.
                with suppress(UnavailableError):
                    for coordinator, mode in await self._list_groups() - started:
                        started.add((coordinator, mode))
                        resolvers.create_task(self.create_resolver(coordinator, ExecutionMode(mode)).run())
                await self._context.clock.sleep(self._context.settings.hold_resolve_interval_seconds)

    def create_resolver(self, coordinator: str, mode: ExecutionMode) -> ExpiredHoldResolver:
        """Create the resolver of one coordinator's reservations or prepared transactions."""
        return ExpiredHoldResolver(
            partial(self._list_expired, coordinator, mode),
            partial(self._apply_outcome, coordinator, mode),
            _NamedCoordinator(self._context.get(CoordinatorDirectory), coordinator),
            self._context.clock,
            self._context.settings.hold_resolve_interval_seconds,
        )

    async def _list_groups(self) -> set[tuple[str, str]]:
        async with self._context.database.read() as connection:
            return {(coordinator, mode) for coordinator, mode in await connection.execute(SELECT_GROUPS)}

    async def _list_expired(self, coordinator: str, mode: ExecutionMode, limit: int) -> Sequence[str]:
        async with self._context.database.read() as connection:
            rows = await connection.execute(
                SELECT_EXPIRED, {"coordinator": coordinator, "mode": mode.value, "limit": limit}
            )
        return list(dict.fromkeys(rows.column()))

    async def _apply_outcome(
        self, coordinator: str, mode: ExecutionMode, transaction_id: str, outcome: TransactionOutcome
    ) -> None:
        """Confirm or cancel all holds of a transaction. The coordinator's own commands are then duplicates."""
        operation = Operation.CONFIRM if outcome is TransactionOutcome.CONFIRM else Operation.UNDO
        async with self._context.database.read() as connection:
            steps = await connection.execute(
                SELECT_STEPS, {"transaction_id": transaction_id, "coordinator": coordinator, "mode": mode.value}
            )
        for name, step in steps:
            action = self._get_action(name)
            await self._execute(
                ActionCommand(action, transaction_id, operation, step=step, mode=mode, coordinator=coordinator)
            )


class _NamedCoordinator:
    """A coordinator that is looked up on each call, so that a missing address is reported like an outage."""

    def __init__(self, directory: CoordinatorDirectory, name: str) -> None:
        self._directory = directory
        self._name = name

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        return await self._directory.get(self._name).resolve(transaction_ids)
