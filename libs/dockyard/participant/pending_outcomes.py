"""The outcomes of commands that a later transaction records, because they depend on an outside system."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.execution.barrier import BarrierKey

# Commands with their outcomes: the action's result, None, or a `RejectedError`.
RecordedOutcomes = Sequence[tuple[BarrierKey, Any]]
OutcomeListener = Callable[[UnitOfWork, RecordedOutcomes], Awaitable[None]]


class Pending:
    """The outcome of a command that was accepted, and whose result `OutcomeListeners` will receive."""


class OutcomeListeners:
    """The functions that run in each transaction that records outcomes of a service's external actions."""

    def __init__(self, context: ServiceContext) -> None:
        self._listeners: list[OutcomeListener] = []

    def add(self, listener: OutcomeListener) -> None:
        """Register a listener at startup."""
        self._listeners.append(listener)

    async def notify(self, unit: UnitOfWork, outcomes: RecordedOutcomes) -> None:
        """Run the listeners in the unit of work that records `outcomes`."""
        for listener in self._listeners:
            await listener(unit, outcomes)
