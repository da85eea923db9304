"""The gRPC API through which participants ask the order service for a checkout's outcome, or if it has ended."""

from collections.abc import Mapping, Sequence
from typing import Any

import grpc

from dockyard.errors import InvalidRequestError
from dockyard.participant.transaction_outcome import FinishedTransactionLookup, OutcomeResolver, TransactionOutcome
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc

# Participants send up to 100 ids per `Resolve` call and up to 1,000 per `ListEnded` call.
TRANSACTIONS_MAX = 1000

OUTCOME_TO_PROTO: Mapping[TransactionOutcome, coordination_pb2.Outcome.ValueType] = {
    TransactionOutcome.CONFIRM: coordination_pb2.OUTCOME_CONFIRM,
    TransactionOutcome.CANCEL: coordination_pb2.OUTCOME_CANCEL,
    TransactionOutcome.UNDECIDED: coordination_pb2.OUTCOME_UNDECIDED,
}

Context = grpc.aio.ServicerContext[Any, Any]


class TransactionOutcomeServicer(coordination_pb2_grpc.CoordinatorServiceServicer):
    def __init__(self, coordinator: OutcomeResolver, finished_transactions: FinishedTransactionLookup) -> None:
        self._coordinator = coordinator
        self._finished_transactions = finished_transactions

    async def Resolve(
        self, request: coordination_pb2.ResolveRequest, context: Context
    ) -> coordination_pb2.ResolveResponse:
        outcomes = await self._coordinator.resolve(_validate_ids(request.transaction_ids))
        return coordination_pb2.ResolveResponse(outcomes=[OUTCOME_TO_PROTO[outcome] for outcome in outcomes])

    async def ListEnded(
        self, request: coordination_pb2.ListEndedRequest, context: Context
    ) -> coordination_pb2.ListEndedResponse:
        finished_ids = await self._finished_transactions.list_ended(_validate_ids(request.transaction_ids))
        return coordination_pb2.ListEndedResponse(transaction_ids=finished_ids)


def _validate_ids(transaction_ids: Sequence[str]) -> list[str]:
    if len(transaction_ids) > TRANSACTIONS_MAX:
        raise InvalidRequestError(
            f"a request may have at most {TRANSACTIONS_MAX} transactions, not {len(transaction_ids)}"
        )
    return list(transaction_ids)
