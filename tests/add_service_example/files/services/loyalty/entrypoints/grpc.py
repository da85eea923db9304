"""The gRPC API of the loyalty service: the REST operations, plus command batches for coordinators."""

from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard.errors import InvalidRequestError
from dockyard.participant.audit_trail_responses import trail_to_proto
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import execute_batch
from dockyard.participant.grpc_command_stream import CommandStreamHandler
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2
from loyalty.application import LoyaltyApplicationService
from loyalty.handlers import AWARD_POINTS
from shop.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc
from shop.money import Money

Context = grpc.aio.ServicerContext[Any, Any]


class LoyaltyServicer(loyalty_pb2_grpc.LoyaltyServiceServicer):
    """The gRPC servicer that maps protobuf requests to the loyalty use cases."""

    def __init__(self, application: LoyaltyApplicationService, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._command_stream = CommandStreamHandler(
            self._execute, loyalty_pb2.Result, loyalty_pb2.ExecuteResponse, clock
        )

    async def GetBalance(
        self, request: loyalty_pb2.GetBalanceRequest, context: Context
    ) -> loyalty_pb2.GetBalanceResponse:
        return loyalty_pb2.GetBalanceResponse(points=await self._application.get_balance(request.customer_id))

    async def GetTrail(self, request: loyalty_pb2.GetTrailRequest, context: Context) -> loyalty_pb2.GetTrailResponse:
        return loyalty_pb2.GetTrailResponse(
            trail=trail_to_proto(await self._application.get_trail(request.transaction_id))
        )

    async def ExecuteBatch(
        self, request: loyalty_pb2.ExecuteBatchRequest, context: Context
    ) -> loyalty_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, loyalty_pb2.Result)
        return loyalty_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[loyalty_pb2.ExecuteRequest], context: Context) -> Any:
        return self._command_stream.serve(requests, context)

    async def _execute(self, command: loyalty_pb2.Command, options: CommandOptions) -> loyalty_pb2.Result:
        key = command.context
        if key.step != AWARD_POINTS:
            raise InvalidRequestError(f"step must be {AWARD_POINTS} for every loyalty command")
        match command.WhichOneof("command"), key.operation:
            case "award", participant_pb2.OPERATION_DO:
                award = command.award
                amount = Money(award.amount.minor_units, award.amount.currency)
                result = await self._application.award(key.transaction_id, award.customer_id, amount, options)
            case "confirm", participant_pb2.OPERATION_CONFIRM:
                result = await self._application.confirm(key.transaction_id, options)
            case "revoke", participant_pb2.OPERATION_UNDO:
                result = await self._application.revoke(key.transaction_id, options)
            case _:
                raise InvalidRequestError("command must be award (do), confirm (confirm) or revoke (undo)")
        return loyalty_pb2.Result(done=loyalty_pb2.Done(points=result.points))
