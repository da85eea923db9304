"""The coordinator as a participant in another process sees it."""

from collections.abc import Collection, Mapping, Sequence

from dockyard_contracts.coordination.v1 import coordination_pb2, coordination_pb2_grpc
from libs.kernel.errors import InDoubtError
from libs.participant.outcomes import Outcome
from libs.resilience.service_client import ServiceClient

RESOLVE_TIMEOUT_SECONDS = 5.0
LIST_ENDED_TIMEOUT_SECONDS = 5.0

OUTCOMES: Mapping[int, Outcome] = {
    coordination_pb2.OUTCOME_CONFIRM: Outcome.CONFIRM,
    coordination_pb2.OUTCOME_CANCEL: Outcome.CANCEL,
    coordination_pb2.OUTCOME_UNDECIDED: Outcome.UNDECIDED,
}


class CoordinatorClient:
    """Raises Unavailable or InDoubt when it does not answer."""

    def __init__(self, peer: ServiceClient) -> None:
        self._peer = peer
        self._stub = peer.stub(coordination_pb2_grpc.CoordinatorServiceStub)

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[Outcome]:
        """It ends what others wait for: no breaker refuses it, and who asks takes his time by himself."""
        request = coordination_pb2.ResolveRequest(transaction_ids=transaction_ids)
        response = await self._peer.send(self._stub.Resolve, request, RESOLVE_TIMEOUT_SECONDS)
        if len(response.outcomes) != len(transaction_ids):
            raise InDoubtError(f"asked about {len(transaction_ids)} transactions, heard of {len(response.outcomes)}")
        return [parse_outcome(value) for value in response.outcomes]

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        request = coordination_pb2.ListEndedRequest(transaction_ids=transaction_ids)
        response = await self._peer.read(self._stub.ListEnded, request, LIST_ENDED_TIMEOUT_SECONDS)
        return tuple(response.transaction_ids)


def parse_outcome(value: int) -> Outcome:
    """An answer that is not known here, as one of a newer coordinator, means: not decided."""
    return OUTCOMES.get(value, Outcome.UNDECIDED)
