"""The gRPC API of the payment service: the REST operations, plus command batches for coordinators."""

from typing import Any

import grpc

from dockyard.errors import InvalidRequestError
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import resolve_page_size
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.servicer import ParticipantServicer, decode_request
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2
from dockyard.validation import IDEMPOTENCY_KEY
from payment.application import PaymentApplicationService
from shop.actions import CHARGE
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
        self.participant = ParticipantServicer(self._execute, application.get_trail, clock, response_timeout_seconds)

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

    async def _execute(self, command: participant_pb2.Command, options: CommandOptions) -> bytes:
        if command.action != CHARGE.name:
            raise InvalidRequestError(f"action must be {CHARGE.name}")
        match command.operation:
            case participant_pb2.OPERATION_DO:
                request = decode_request(CHARGE, command.request)
                amount = Money(request.amount.minor_units, request.amount.currency)
                result = await self._application.charge(
                    command.transaction_id, request.account_id, amount, request.card, command.step, options
                )
                return to_message(payment_pb2.Charged, result).SerializeToString()
            case participant_pb2.OPERATION_CONFIRM:
                await self._application.confirm(command.transaction_id, command.step, options)
            case _:
                await self._application.refund(command.transaction_id, command.step, options)
        return b""
