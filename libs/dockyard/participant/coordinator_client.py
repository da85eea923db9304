"""The gRPC client with which a participant queries the transaction coordinator."""

from collections.abc import Collection, Mapping, Sequence

from dockyard.errors import InDoubtError
from dockyard.participant.transaction_outcome import TransactionOutcome
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc

RESOLVE_TIMEOUT_SECONDS = 5.0
LIST_ENDED_TIMEOUT_SECONDS = 5.0

OUTCOMES: Mapping[int, TransactionOutcome] = {
    coordination_pb2.OUTCOME_CONFIRM: TransactionOutcome.CONFIRM,
    coordination_pb2.OUTCOME_CANCEL: TransactionOutcome.CANCEL,
    coordination_pb2.OUTCOME_UNDECIDED: TransactionOutcome.UNDECIDED,
}


class CoordinatorClient:
    """A gRPC client that queries the coordinator for the outcomes of transactions.

    Its methods raise `UnavailableError` or `InDoubtError` if the coordinator does not respond.
    """

    def __init__(self, peer: GrpcServiceClient) -> None:
        self._peer = peer
        self._stub = peer.stub(coordination_pb2_grpc.CoordinatorServiceStub)

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        """Request each transaction's outcome, in order, from the coordinator, which tries to abort any that is open.

        `UNDECIDED` means that no decision could be made now. The call bypasses the circuit breaker, because its result
        releases locks and holds. The caller does its own backoff.
        """
        request = coordination_pb2.ResolveRequest(transaction_ids=transaction_ids)
        response = await self._peer.send(self._stub.Resolve, request, RESOLVE_TIMEOUT_SECONDS)
        if len(response.outcomes) != len(transaction_ids):
            raise InDoubtError(
                f"the coordinator returned {len(response.outcomes)} outcomes for {len(transaction_ids)} transactions"
            )
        return [parse_outcome(value) for value in response.outcomes]

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Ask the coordinator which of a list of distributed transactions have finished, and return their ids."""
        request = coordination_pb2.ListEndedRequest(transaction_ids=transaction_ids)
        response = await self._peer.read(self._stub.ListEnded, request, LIST_ENDED_TIMEOUT_SECONDS)
        return tuple(response.transaction_ids)


def parse_outcome(value: int) -> TransactionOutcome:
    """Convert a protobuf outcome to `TransactionOutcome`. A newer coordinator's unknown value is `UNDECIDED`."""
    return OUTCOMES.get(value, TransactionOutcome.UNDECIDED)
