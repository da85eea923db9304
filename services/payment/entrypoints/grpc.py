"""The gRPC API of the payment service: the REST operations, plus command batches for coordinators."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard.errors import InDoubtError, InvalidRequestError
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import resolve_page_size
from dockyard.participant.audit_trail_responses import trail_to_proto
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import execute_batch
from dockyard.participant.grpc_command_stream import CommandStreamHandler
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2
from dockyard.validation import IDEMPOTENCY_KEY
from payment.application import PaymentApplicationService
from shop.money import Money
from shop.payment.v1 import payment_pb2, payment_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class PaymentServicer(payment_pb2_grpc.PaymentServiceServicer):
    """The gRPC servicer that maps protobuf requests to the payment use cases.

    A slow provider call delays the other commands of its batch by at most `response_timeout_seconds`. On a stream, the
    slow result is sent later. In a unary batch, the command fails with `request-in-progress`; the call continues, and a
    retry joins it.
    """

    def __init__(self, application: PaymentApplicationService, clock: Clock, response_timeout_seconds: float) -> None:
        self._application = application
        self._clock = clock
        self._command_stream = CommandStreamHandler(
            self._execute, payment_pb2.Result, payment_pb2.ExecuteResponse, clock, response_timeout_seconds
        )
        self._response_timeout_seconds = response_timeout_seconds

    async def OpenAccount(
        self, request: payment_pb2.OpenAccountRequest, context: Context
    ) -> payment_pb2.OpenAccountResponse:
        key = IDEMPOTENCY_KEY.check("idempotency_key", request.idempotency_key)
        account = await self._application.open_account(key, request.account_id, request.name)
        return to_message(payment_pb2.OpenAccountResponse, account=account)

    async def GetAccount(
        self, request: payment_pb2.GetAccountRequest, context: Context
    ) -> payment_pb2.GetAccountResponse:
        return to_message(
            payment_pb2.GetAccountResponse, account=await self._application.get_account(request.account_id)
        )

    async def ListPostings(
        self, request: payment_pb2.ListPostingsRequest, context: Context
    ) -> payment_pb2.ListPostingsResponse:
        limit = resolve_page_size(request.page_size)
        page, next_page_token = await self._application.list_postings(request.account_id, request.page_token, limit)
        postings = [to_message(payment_pb2.Posting, posting, account_id=posting.account) for posting in page]
        return payment_pb2.ListPostingsResponse(postings=postings, next_page_token=next_page_token)

    async def GetPayment(
        self, request: payment_pb2.GetPaymentRequest, context: Context
    ) -> payment_pb2.GetPaymentResponse:
        payment = await self._application.get_payment(request.payment_id)
        return to_message(payment_pb2.GetPaymentResponse, payment=payment)

    async def Charge(self, request: payment_pb2.ChargeRequest, context: Context) -> payment_pb2.ChargeResponse:
        amount = Money(request.amount.minor_units, request.amount.currency)
        result = await self._application.charge(request.transaction_id, request.account_id, amount, request.card_token)
        return to_message(payment_pb2.ChargeResponse, charged=result)

    async def Refund(self, request: payment_pb2.RefundRequest, context: Context) -> payment_pb2.RefundResponse:
        return to_message(payment_pb2.RefundResponse, refunded=await self._application.refund(request.transaction_id))

    async def GetTrail(self, request: payment_pb2.GetTrailRequest, context: Context) -> payment_pb2.GetTrailResponse:
        return payment_pb2.GetTrailResponse(
            trail=trail_to_proto(await self._application.get_trail(request.transaction_id))
        )

    async def ExecuteBatch(
        self, request: payment_pb2.ExecuteBatchRequest, context: Context
    ) -> payment_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute_with_timeout, payment_pb2.Result)
        return payment_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[payment_pb2.ExecuteRequest], context: Context) -> Any:
        return self._command_stream.serve(requests, context)

    async def _execute_with_timeout(self, command: payment_pb2.Command, options: CommandOptions) -> payment_pb2.Result:
        try:
            async with asyncio.timeout(self._response_timeout_seconds):
                return await self._execute(command, options)
        except TimeoutError:
            timeout_seconds = self._response_timeout_seconds
            raise InDoubtError(
                "the payment provider has not responded yet; retry the same command",
                code="request-in-progress",
                retry_after_seconds=timeout_seconds,
            ) from None

    async def _execute(self, command: payment_pb2.Command, options: CommandOptions) -> payment_pb2.Result:
        key = command.context
        match command.WhichOneof("command"), key.operation:
            case "charge", participant_pb2.OPERATION_DO:
                charge = command.charge
                amount = Money(charge.amount.minor_units, charge.amount.currency)
                result = await self._application.charge(
                    key.transaction_id, charge.account_id, amount, charge.card, key.step, options
                )
                return to_message(payment_pb2.Result, charged=result)
            case "capture", participant_pb2.OPERATION_CONFIRM:
                result = await self._application.confirm(key.transaction_id, key.step, options)
                return to_message(payment_pb2.Result, captured=result)
            case "refund", participant_pb2.OPERATION_UNDO:
                result = await self._application.refund(key.transaction_id, key.step, options)
                return to_message(payment_pb2.Result, refunded=result)
            case _:
                raise InvalidRequestError("command must be charge (do), capture (confirm) or refund (undo)")
