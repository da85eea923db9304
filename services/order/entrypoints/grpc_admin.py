"""The admin gRPC API for inspecting and repairing checkouts and cancellations, equivalent to the admin REST API."""

from typing import Any

import grpc

from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import PAGE_SIZE, decode_page_token, encode_page_token, resolve_page_size
from dockyard.validation import IDEMPOTENCY_KEY, TRANSACTION_ID
from order.admin_ports import (
    AdminActionRequest,
    AdminActionResult,
    AdminActionService,
    AdminActionType,
    AdminQueries,
)
from shop.order.v1 import admin_pb2, admin_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]
ActionRequestMessage = (
    admin_pb2.RetryTransactionRequest
    | admin_pb2.SkipStepRequest
    | admin_pb2.CompensateTransactionRequest
    | admin_pb2.CloseTransactionRequest
)


class TransactionAdminServicer(admin_pb2_grpc.TransactionServiceServicer):
    """gRPC servicer with which operators inspect and repair unfinished checkouts and cancellations."""

    def __init__(self, queries: AdminQueries, action_service: AdminActionService) -> None:
        self._queries = queries
        self._action_service = action_service

    async def ListTransactions(
        self, request: admin_pb2.ListTransactionsRequest, context: Context
    ) -> admin_pb2.ListTransactionsResponse:
        after = decode_page_token(request.page_token, "transactions", request.state)
        page = await self._queries.list_unfinished(request.state, resolve_page_size(request.page_size), after)
        return to_message(
            admin_pb2.ListTransactionsResponse,
            transactions=page.transactions,
            next_page_token=encode_page_token(page.next_after, "transactions", request.state),
        )

    async def GetTransaction(
        self, request: admin_pb2.GetTransactionRequest, context: Context
    ) -> admin_pb2.GetTransactionResponse:
        transaction_id = TRANSACTION_ID.check("transaction_id", request.transaction_id)
        transaction = await self._queries.get(transaction_id)
        page = await self._queries.list_actions(transaction_id, PAGE_SIZE, "")
        return to_message(admin_pb2.GetTransactionResponse, transaction=transaction, actions=page.actions)

    async def RetryTransaction(
        self, request: admin_pb2.RetryTransactionRequest, context: Context
    ) -> admin_pb2.RetryTransactionResponse:
        result = await self._execute_action(request, AdminActionType.RETRY)
        return to_message(admin_pb2.RetryTransactionResponse, result)

    async def SkipStep(self, request: admin_pb2.SkipStepRequest, context: Context) -> admin_pb2.SkipStepResponse:
        result = await self._execute_action(
            request, AdminActionType.SKIP, request.step, request.evidence, force=request.force
        )
        return to_message(admin_pb2.SkipStepResponse, result)

    async def CompensateTransaction(
        self, request: admin_pb2.CompensateTransactionRequest, context: Context
    ) -> admin_pb2.CompensateTransactionResponse:
        result = await self._execute_action(request, AdminActionType.COMPENSATE)
        return to_message(admin_pb2.CompensateTransactionResponse, result)

    async def CloseTransaction(
        self, request: admin_pb2.CloseTransactionRequest, context: Context
    ) -> admin_pb2.CloseTransactionResponse:
        result = await self._execute_action(
            request, AdminActionType.CLOSE, evidence=request.evidence, force=request.force
        )
        return to_message(admin_pb2.CloseTransactionResponse, result)

    async def ListOperatorActions(
        self, request: admin_pb2.ListOperatorActionsRequest, context: Context
    ) -> admin_pb2.ListOperatorActionsResponse:
        before = decode_page_token(request.page_token, "actions", request.transaction_id)
        page = await self._queries.list_actions(request.transaction_id, resolve_page_size(request.page_size), before)
        return to_message(
            admin_pb2.ListOperatorActionsResponse,
            actions=page.actions,
            next_page_token=encode_page_token(page.next_before, "actions", request.transaction_id),
        )

    async def _execute_action(
        self,
        request: ActionRequestMessage,
        action_type: AdminActionType,
        step: str = "",
        evidence: str = "",
        *,
        force: bool = False,
    ) -> AdminActionResult:
        key = _validate_key(request.idempotency_key)
        action_request = AdminActionRequest(
            key, action_type, request.transaction_id, request.operator, request.justification, step, evidence, force
        )
        return await self._action_service.execute(action_request)


def _validate_key(key: str) -> str:
    return IDEMPOTENCY_KEY.check("idempotency_key", key)
