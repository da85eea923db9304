"""Operators' view of transactions, and their verbs, over gRPC: the same as over REST."""

from typing import Any

import grpc

from dockyard_contracts.order.v1 import admin_pb2, admin_pb2_grpc
from libs.edge.page_tokens import PAGE_SIZE, decode_page_token, encode_page_token, page_size
from libs.kernel.fields import check
from libs.runtime.messages import message_of
from services.order.operations import ActionType, Intervened, Intervention, Interventions, Operations

Context = grpc.aio.ServicerContext[Any, Any]
Verbed = (
    admin_pb2.RetryTransactionRequest
    | admin_pb2.SkipStepRequest
    | admin_pb2.CompensateTransactionRequest
    | admin_pb2.CloseTransactionRequest
)


class TransactionServicer(admin_pb2_grpc.TransactionServiceServicer):
    """Translates messages to and from what operators see and do."""

    def __init__(self, operations: Operations, interventions: Interventions) -> None:
        self._operations = operations
        self._interventions = interventions

    async def ListTransactions(
        self, request: admin_pb2.ListTransactionsRequest, context: Context
    ) -> admin_pb2.ListTransactionsResponse:
        after = decode_page_token(request.page_token, "transactions", request.state)
        page = await self._operations.page(request.state, page_size(request.page_size), after)
        return message_of(
            admin_pb2.ListTransactionsResponse,
            transactions=page.transactions,
            next_page_token=encode_page_token(page.next_after, "transactions", request.state),
        )

    async def GetTransaction(
        self, request: admin_pb2.GetTransactionRequest, context: Context
    ) -> admin_pb2.GetTransactionResponse:
        transaction_id = check("transaction_id", request.transaction_id)
        transaction = await self._operations.get(transaction_id)
        page = await self._operations.actions(transaction_id, PAGE_SIZE, "")
        return message_of(admin_pb2.GetTransactionResponse, transaction=transaction, actions=page.actions)

    async def RetryTransaction(
        self, request: admin_pb2.RetryTransactionRequest, context: Context
    ) -> admin_pb2.RetryTransactionResponse:
        done = await self._intervene(request, ActionType.RETRY)
        return message_of(admin_pb2.RetryTransactionResponse, done)

    async def SkipStep(self, request: admin_pb2.SkipStepRequest, context: Context) -> admin_pb2.SkipStepResponse:
        done = await self._intervene(request, ActionType.SKIP, request.step, request.evidence, force=request.force)
        return message_of(admin_pb2.SkipStepResponse, done)

    async def CompensateTransaction(
        self, request: admin_pb2.CompensateTransactionRequest, context: Context
    ) -> admin_pb2.CompensateTransactionResponse:
        done = await self._intervene(request, ActionType.COMPENSATE)
        return message_of(admin_pb2.CompensateTransactionResponse, done)

    async def CloseTransaction(
        self, request: admin_pb2.CloseTransactionRequest, context: Context
    ) -> admin_pb2.CloseTransactionResponse:
        done = await self._intervene(request, ActionType.CLOSE, evidence=request.evidence, force=request.force)
        return message_of(admin_pb2.CloseTransactionResponse, done)

    async def ListOperatorActions(
        self, request: admin_pb2.ListOperatorActionsRequest, context: Context
    ) -> admin_pb2.ListOperatorActionsResponse:
        before = decode_page_token(request.page_token, "actions", request.transaction_id)
        page = await self._operations.actions(request.transaction_id, page_size(request.page_size), before)
        return message_of(
            admin_pb2.ListOperatorActionsResponse,
            actions=page.actions,
            next_page_token=encode_page_token(page.next_before, "actions", request.transaction_id),
        )

    async def _intervene(
        self, request: Verbed, action_type: ActionType, step: str = "", evidence: str = "", *, force: bool = False
    ) -> Intervened:
        key = _key(request.idempotency_key)
        one = Intervention(
            key, action_type, request.transaction_id, request.operator, request.justification, step, evidence, force
        )
        return await self._interventions.intervene(one)


def _key(key: str) -> str:
    return check("idempotency_key", key)
