"""The payment service over gRPC: the same operations as REST, and batches for coordinators."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard_contracts.participant.v1 import participant_pb2
from dockyard_contracts.payment.v1 import payment_pb2, payment_pb2_grpc
from libs.edge.page_tokens import page_size
from libs.kernel.errors import InDoubt, Invalid
from libs.kernel.fields import check
from libs.kernel.money import Money
from libs.participant.command_stream import CommandStream
from libs.participant.terms import Terms
from libs.participant.trail_schema import trail_message
from libs.participant.wire import execute_batch
from libs.runtime.clock import Clock
from libs.runtime.messages import message_of
from services.payment.application import Application

Context = grpc.aio.ServicerContext[Any, Any]


class PaymentServicer(payment_pb2_grpc.PaymentServiceServicer):
    """Translates messages to and from the application.

    A command whose card is slow does not keep its neighbours for longer than `answer_within_seconds`: over a stream it
    is answered later, and in a batch "still running"; the work goes on, and who asks again joins it.
    """

    def __init__(self, application: Application, clock: Clock, answer_within_seconds: float) -> None:
        self._application = application
        self._clock = clock
        self._commands = CommandStream(
            self._execute, payment_pb2.Result, payment_pb2.ExecuteResponse, clock, answer_within_seconds
        )
        self._answer_within_seconds = answer_within_seconds

    async def OpenAccount(
        self, request: payment_pb2.OpenAccountRequest, context: Context
    ) -> payment_pb2.OpenAccountResponse:
        key = check("idempotency_key", request.idempotency_key)
        account = await self._application.open_account(key, request.account_id, request.name)
        return message_of(payment_pb2.OpenAccountResponse, account=account)

    async def GetAccount(
        self, request: payment_pb2.GetAccountRequest, context: Context
    ) -> payment_pb2.GetAccountResponse:
        return message_of(payment_pb2.GetAccountResponse, account=await self._application.account(request.account_id))

    async def ListPostings(
        self, request: payment_pb2.ListPostingsRequest, context: Context
    ) -> payment_pb2.ListPostingsResponse:
        limit = page_size(request.page_size)
        found, following = await self._application.postings(request.account_id, request.page_token, limit)
        postings = [message_of(payment_pb2.Posting, one, account_id=one.account) for one in found]
        return payment_pb2.ListPostingsResponse(postings=postings, next_page_token=following)

    async def GetPayment(
        self, request: payment_pb2.GetPaymentRequest, context: Context
    ) -> payment_pb2.GetPaymentResponse:
        payment = await self._application.payment(request.payment_id)
        return message_of(payment_pb2.GetPaymentResponse, payment=payment)

    async def Charge(self, request: payment_pb2.ChargeRequest, context: Context) -> payment_pb2.ChargeResponse:
        amount = Money(request.amount.minor_units, request.amount.currency)
        done = await self._application.charge(request.transaction_id, request.account_id, amount, request.card_token)
        return message_of(payment_pb2.ChargeResponse, charged=done)

    async def Refund(self, request: payment_pb2.RefundRequest, context: Context) -> payment_pb2.RefundResponse:
        return message_of(payment_pb2.RefundResponse, refunded=await self._application.refund(request.transaction_id))

    async def GetTrail(self, request: payment_pb2.GetTrailRequest, context: Context) -> payment_pb2.GetTrailResponse:
        return payment_pb2.GetTrailResponse(trail=trail_message(await self._application.trail(request.transaction_id)))

    async def ExecuteBatch(
        self, request: payment_pb2.ExecuteBatchRequest, context: Context
    ) -> payment_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute_promptly, payment_pb2.Result)
        return payment_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[payment_pb2.ExecuteRequest], context: Context) -> Any:
        return self._commands.serve(requests, context)

    async def _execute_promptly(self, command: payment_pb2.Command, terms: Terms) -> payment_pb2.Result:
        try:
            async with asyncio.timeout(self._answer_within_seconds):
                return await self._execute(command, terms)
        except TimeoutError:
            wait = self._answer_within_seconds
            raise InDoubt(
                "the card processor has not answered yet", code="request-in-progress", retry_after_seconds=wait
            ) from None

    async def _execute(self, command: payment_pb2.Command, terms: Terms) -> payment_pb2.Result:
        key = command.context
        match command.WhichOneof("command"), key.operation:
            case "charge", participant_pb2.OPERATION_DO:
                charge = command.charge
                amount = Money(charge.amount.minor_units, charge.amount.currency)
                done = await self._application.charge(
                    key.transaction_id, charge.account_id, amount, charge.card, key.step, terms
                )
                return message_of(payment_pb2.Result, charged=done)
            case "capture", participant_pb2.OPERATION_CONFIRM:
                done = await self._application.confirm(key.transaction_id, key.step, terms)
                return message_of(payment_pb2.Result, captured=done)
            case "refund", participant_pb2.OPERATION_UNDO:
                done = await self._application.refund(key.transaction_id, key.step, terms)
                return message_of(payment_pb2.Result, refunded=done)
            case _:
                raise Invalid("a command is charge to do, capture to confirm, or refund to undo")
