"""The loyalty service over gRPC."""

from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard_contracts.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc
from dockyard_contracts.participant.v1 import participant_pb2
from libs.kernel.errors import InvalidRequestError
from libs.kernel.money import Money
from libs.participant.audit_trail_schema import trail_to_proto
from libs.participant.command_options import CommandOptions
from libs.participant.command_stream import CommandStreamHandler
from libs.participant.grpc_commands import OPERATIONS_FROM_PROTO, execute_batch
from libs.runtime.clock import Clock
from services.loyalty.application import LoyaltyApplicationService
from services.loyalty.handlers import AWARD_POINTS

Context = grpc.aio.ServicerContext[Any, Any]
# What each operation is called.
COMMAND_FIELDS = {
    participant_pb2.OPERATION_DO: "award",
    participant_pb2.OPERATION_CONFIRM: "confirm",
    participant_pb2.OPERATION_UNDO: "take_back",
}


class LoyaltyServicer(loyalty_pb2_grpc.LoyaltyServiceServicer):
    """Translates messages to and from the application."""

    def __init__(self, application: LoyaltyApplicationService, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._command_stream = CommandStreamHandler(
            self._execute, loyalty_pb2.Result, loyalty_pb2.ExecuteResponse, clock
        )

    async def GetBalance(
        self, request: loyalty_pb2.GetBalanceRequest, context: Context
    ) -> loyalty_pb2.GetBalanceResponse:
        return loyalty_pb2.GetBalanceResponse(points=await self._application.balance(request.customer_id))

    async def GetTrail(self, request: loyalty_pb2.GetTrailRequest, context: Context) -> loyalty_pb2.GetTrailResponse:
        return loyalty_pb2.GetTrailResponse(trail=trail_to_proto(await self._application.trail(request.transaction_id)))

    async def ExecuteBatch(
        self, request: loyalty_pb2.ExecuteBatchRequest, context: Context
    ) -> loyalty_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, loyalty_pb2.Result)
        return loyalty_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[loyalty_pb2.ExecuteRequest], context: Context) -> Any:
        return self._command_stream.serve(requests, context)

    async def _execute(self, command: loyalty_pb2.Command, options: CommandOptions) -> loyalty_pb2.Result:
        key = command.context
        if key.step != AWARD_POINTS or command.WhichOneof("command") != COMMAND_FIELDS[key.operation]:
            raise InvalidRequestError(
                f"a command is award to do, confirm to confirm, or take_back to undo {AWARD_POINTS}"
            )
        if key.operation == participant_pb2.OPERATION_DO:
            award = command.award
            amount = Money(award.amount.minor_units, award.amount.currency)
            result = await self._application.award(key.transaction_id, award.customer_id, amount, options)
        else:
            result = await self._application.end(key.transaction_id, OPERATIONS_FROM_PROTO[key.operation], options)
        return loyalty_pb2.Result(done=loyalty_pb2.Done(points=result.points))
