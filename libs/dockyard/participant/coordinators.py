"""The coordinators that a participant asks about its transactions, by name."""

from typing import Protocol

from dockyard.core.context import ServiceContext
from dockyard.errors import UnavailableError
from dockyard.participant.coordinator_client import CoordinatorClient
from dockyard.participant.transaction_outcome import FinishedTransactionLookup, OutcomeResolver


class Coordinator(OutcomeResolver, FinishedTransactionLookup, Protocol):
    """The interface through which a participant asks for the outcomes of transactions, and whether they have ended."""


class CoordinatorDirectory:
    """The coordinators of one run of a service: its peers, and itself if it coordinates transactions."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._coordinators: dict[str, Coordinator] = {}

    def add(self, name: str, coordinator: Coordinator) -> None:
        """Use `coordinator` instead of a gRPC client for the peer `name`."""
        self._coordinators[name] = coordinator

    def get(self, name: str) -> Coordinator:
        """Return a coordinator. Raises `UnavailableError` if the settings have no address for it."""
        if name not in self._coordinators:
            if name not in self._context.settings.peers:
                raise UnavailableError(
                    f"the address of the coordinator {name} is unknown: add it to the peers of {self._context.name}"
                )
            self._coordinators[name] = CoordinatorClient(self._context.grpc_client(name))
        return self._coordinators[name]
