"""The termination protocol: a participant asks the coordinator about its expired holds and prepared transactions.

A participant never decides alone. Releasing a hold is unsafe while a confirm may still arrive, and keeping it forever
after a coordinator crash blocks the resource. The hold therefore stays until any replica of the coordinator returns the
outcome, which it has committed first. `dockyard.participant.expired_holds` asks, and
`dockyard.saga.coordinator.outcome_service` answers. See docs/explanation/coordination.md.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from enum import StrEnum
from typing import Any, Protocol

from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.request.metadata import Priority, RequestMetadata, use_request_metadata
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc

COORDINATOR_TIMEOUT_SECONDS = 5.0


class CoordinatorOutcome(StrEnum):
    """The coordinator's decision about a distributed transaction: confirm, cancel or not yet decided."""

    CONFIRM = "confirm"
    CANCEL = "cancel"
    UNDECIDED = "undecided"


OUTCOME_TO_PROTO: Mapping[CoordinatorOutcome, coordination_pb2.Outcome.ValueType] = {
    CoordinatorOutcome.CONFIRM: coordination_pb2.OUTCOME_CONFIRM,
    CoordinatorOutcome.CANCEL: coordination_pb2.OUTCOME_CANCEL,
    CoordinatorOutcome.UNDECIDED: coordination_pb2.OUTCOME_UNDECIDED,
}


def parse_outcome(value: int) -> CoordinatorOutcome:
    """Convert a protobuf outcome to `CoordinatorOutcome`. A newer coordinator's unknown value is `UNDECIDED`."""
    for outcome, proto_value in OUTCOME_TO_PROTO.items():
        if proto_value == value:
            return outcome
    return CoordinatorOutcome.UNDECIDED


# Tries to abort the sagas with the given ids, and returns the outcomes that are then stored.
AbortSagas = Callable[[Sequence[str]], Awaitable[Mapping[str, CoordinatorOutcome]]]


async def cancel_durably(
    abort: AbortSagas, transaction_ids: Sequence[str]
) -> Mapping[str, CoordinatorOutcome]:
    """Decide undecided distributed transactions by aborting them. An experiment replaces this safeguard."""
    return await abort(transaction_ids)


class OutcomeSource(Protocol):
    """A coordinator as a participant sees it, in another service or in its own.

    The methods raise `UnavailableError` or `InDoubtError` if the coordinator does not respond.
    """

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        """Return the outcome of each distributed transaction in order. The coordinator tries to cancel undecided ones.

        A decision is durable before it is returned. `UNDECIDED` means that no decision could be made now.
        """
        ...

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Return those of the distributed transactions whose records may be purged. This changes nothing."""
        ...

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        """Return the first ids above `after` and up to `upto` whose records may not be purged, in ascending order."""
        ...

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        """Durably tell the coordinator that pending actions of these distributed transactions have their results."""
        ...


class CoordinatorClient:
    """The `OutcomeSource` that calls another service through gRPC."""

    def __init__(self, peer: GrpcServiceClient) -> None:
        self._peer = peer
        self._stub = peer.stub(coordination_pb2_grpc.CoordinatorServiceStub)

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        """Request the outcomes."""
        request = coordination_pb2.ResolveRequest(transaction_ids=transaction_ids)
        response = await self._send_critical(self._stub.Resolve, request)

        if len(response.outcomes) != len(transaction_ids):
            raise InDoubtError(
                f"the coordinator returned {len(response.outcomes)} outcomes for {len(transaction_ids)} transactions"
            )
        return [parse_outcome(value) for value in response.outcomes]

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Request the ids of those transactions that have ended."""
        request = coordination_pb2.ListEndedRequest(transaction_ids=transaction_ids)
        response = await self._peer.read(self._stub.ListEnded, request, COORDINATOR_TIMEOUT_SECONDS)
        return tuple(response.transaction_ids)

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        """Request one page of the transactions in a range whose records may not be purged."""
        request = coordination_pb2.ListRetainedRequest(after=after, upto=upto)
        response = await self._peer.read(
            self._stub.ListRetained, request, COORDINATOR_TIMEOUT_SECONDS
        )
        return tuple(response.transaction_ids)

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        """Ask the coordinator to repeat the transactions' pending commands."""
        request = coordination_pb2.WakeRequest(transaction_ids=transaction_ids)
        await self._send_critical(self._stub.Wake, request)

    async def _send_critical(self, method: Any, request: Any) -> Any:
        """Make a call that bypasses the circuit breaker and the bulkhead, because it releases locks, holds or sagas."""
        with use_request_metadata(RequestMetadata(priority=Priority.CRITICAL)):
            return await self._peer.send(method, request, COORDINATOR_TIMEOUT_SECONDS)


class CoordinatorDirectory:
    """The coordinators of a running service: its peers, and itself if it coordinates distributed transactions."""

    def __init__(self, context: FrameworkContext) -> None:
        self._context = context
        self._coordinators: dict[str, OutcomeSource] = {}

    def add(self, name: str, coordinator: OutcomeSource) -> None:
        """Use `coordinator` instead of a gRPC client for the peer `name`."""
        self._coordinators[name] = coordinator

    def get(self, name: str) -> OutcomeSource:
        """Return a coordinator. Raises `UnavailableError` if the settings have no address for it."""
        if name not in self._coordinators:
            if name not in self._context.settings.peers:
                raise UnavailableError(
                    f"the address of the coordinator {name} is unknown: add it to the peers of {self._context.name}"
                )
            self._coordinators[name] = CoordinatorClient(self._context.grpc_client(name))
        return self._coordinators[name]
