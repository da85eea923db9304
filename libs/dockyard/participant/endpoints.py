"""The gRPC servicer and the REST route that every service with actions provides."""

import math
from collections.abc import Callable
from typing import Annotated

from fastapi import APIRouter
from pydantic import Field

from dockyard.auth.routes import READING_OPERATORS
from dockyard.core.context import ServiceContext
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.audit_trail import AuditTrail
from dockyard.participant.barrier import Operation
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import OPERATIONS_FROM_PROTO
from dockyard.participant.runtime import ParticipantRuntime
from dockyard.participant.servicer import ParticipantServicer, decode_request
from dockyard.v1 import participant_pb2
from dockyard.validation import TRANSACTION_ID

TransactionId = Annotated[
    str, TRANSACTION_ID, Field(description="The id of a distributed transaction.", examples=["example-1"])
]


def create_servicer(context: ServiceContext) -> ParticipantServicer:
    """Create the servicer that executes coordinators' commands with the service's actions."""
    runtime = context.get(ParticipantRuntime)

    async def execute(message: participant_pb2.Command, options: CommandOptions) -> bytes:
        action, operation = runtime.get_action(message.action), OPERATIONS_FROM_PROTO[message.operation]
        if message.needs_compensation:
            runtime.require_compensation(message.action)
        command = ActionCommand(
            action,
            message.transaction_id,
            operation,
            decode_request(action, message.request) if operation is Operation.DO else None,
            step=message.step,
            mode=options.mode,
            coordinator=options.coordinator,
            hold_timeout_ms=options.hold_timeout_ms,
        )
        result = await runtime.execute(command, options)
        return action.result_codec.encode(result) if operation is Operation.DO else b""

    slow_seconds_max = context.settings.batch_response_timeout_seconds if runtime.has_slow_actions else math.inf
    return ParticipantServicer(execute, runtime.get_trail, context.clock, slow_seconds_max)


def trail_router(service: str, get_context: Callable[[], ServiceContext]) -> APIRouter:
    """Create the route that returns the audit trail of a distributed transaction."""
    router = APIRouter(prefix="/v1", tags=[service])

    @router.get("/transactions/{transaction_id:path}/trail", dependencies=READING_OPERATORS)
    async def get_trail(transaction_id: TransactionId) -> AuditTrail:
        """Get what this service did for a distributed transaction, including how long it held or locked resources."""
        return await get_context().get(ParticipantRuntime).get_trail(transaction_id)

    return router
