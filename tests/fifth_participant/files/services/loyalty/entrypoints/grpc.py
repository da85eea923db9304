"""The loyalty service over gRPC."""

from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard_contracts.loyalty.v1 import loyalty_pb2, loyalty_pb2_grpc
from dockyard_contracts.participant.v1 import participant_pb2
from libs.kernel.errors import Invalid
from libs.kernel.money import Money
from libs.participant.command_stream import CommandStream
from libs.participant.terms import Terms
from libs.participant.trail_schema import trail_message
from libs.participant.wire import OPERATIONS, execute_batch
from libs.runtime.clock import Clock
from services.loyalty.application import Application
from services.loyalty.handlers import AWARD_POINTS

Context = grpc.aio.ServicerContext[Any, Any]
# What each operation is called.
COMMANDS = {
    participant_pb2.OPERATION_DO: "award",
    participant_pb2.OPERATION_CONFIRM: "confirm",
    participant_pb2.OPERATION_UNDO: "take_back",
}


class LoyaltyServicer(loyalty_pb2_grpc.LoyaltyServiceServicer):
    """Translates messages to and from the application."""

    def __init__(self, application: Application, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._commands = CommandStream(self._execute, loyalty_pb2.Result, loyalty_pb2.ExecuteResponse, clock)

    async def GetBalance(
        self, request: loyalty_pb2.GetBalanceRequest, context: Context
    ) -> loyalty_pb2.GetBalanceResponse:
        return loyalty_pb2.GetBalanceResponse(points=await self._application.balance(request.customer_id))

    async def GetTrail(self, request: loyalty_pb2.GetTrailRequest, context: Context) -> loyalty_pb2.GetTrailResponse:
        return loyalty_pb2.GetTrailResponse(trail=trail_message(await self._application.trail(request.transaction_id)))

    async def ExecuteBatch(
        self, request: loyalty_pb2.ExecuteBatchRequest, context: Context
    ) -> loyalty_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, loyalty_pb2.Result)
        return loyalty_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[loyalty_pb2.ExecuteRequest], context: Context) -> Any:
        return self._commands.serve(requests, context)

    async def _execute(self, command: loyalty_pb2.Command, terms: Terms) -> loyalty_pb2.Result:
        key = command.context
        if key.step != AWARD_POINTS or command.WhichOneof("command") != COMMANDS[key.operation]:
            raise Invalid(f"a command is award to do, confirm to confirm, or take_back to undo {AWARD_POINTS}")
        if key.operation == participant_pb2.OPERATION_DO:
            award = command.award
            amount = Money(award.amount.minor_units, award.amount.currency)
            done = await self._application.award(key.transaction_id, award.customer_id, amount, terms)
        else:
            done = await self._application.end(key.transaction_id, OPERATIONS[key.operation], terms)
        return loyalty_pb2.Result(done=loyalty_pb2.Done(points=done.points))
