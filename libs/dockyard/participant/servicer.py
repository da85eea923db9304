"""The gRPC servicer of `dockyard.v1.ParticipantService`, which every participant provides to coordinators."""

import asyncio
import math
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import grpc
from google.protobuf.message import Message

from dockyard.auth.grpc_rules import allow_services
from dockyard.errors import InDoubtError, InvalidRequestError
from dockyard.grpc.validation import validate_message
from dockyard.participant.action import Action, RequestT
from dockyard.participant.audit_trail import AuditTrail, trail_to_proto
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import CommandExecutor, execute_batch
from dockyard.participant.grpc_command_stream import CommandStreamHandler
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2, participant_pb2_grpc

PARTICIPANT_SERVICE = participant_pb2.DESCRIPTOR.services_by_name["ParticipantService"].full_name

Context = grpc.aio.ServicerContext[Any, Any]


class ParticipantServicer(participant_pb2_grpc.ParticipantServiceServicer):
    """The gRPC servicer through which coordinators send commands and read audit trails.

    Args:
        execute: Executes one validated command. Returns the action's encoded result, or empty bytes for a confirm or
            a compensation.
        read_trail: Returns the audit trail of a transaction id.
        clock: The source of the response timestamps.
        slow_seconds_max: The longest time that one command may delay the others of its batch. Set it if commands can
            wait for an external system. On a stream, the slow result is sent later. In a unary batch, the command fails
            with `request-in-progress`, so `execute` must be safe to cancel.
    """

    def __init__(
        self,
        execute: CommandExecutor,
        read_trail: Callable[[str], Awaitable[AuditTrail]],
        clock: Clock,
        slow_seconds_max: float = math.inf,
    ) -> None:
        self._execute = execute
        self._read_trail = read_trail
        self._clock = clock
        self._slow_seconds_max = slow_seconds_max
        self._stream = CommandStreamHandler(execute, clock, slow_seconds_max)

    def add_to(self, server: grpc.aio.Server) -> None:
        """Register the servicer on a gRPC server."""
        participant_pb2_grpc.add_ParticipantServiceServicer_to_server(self, server)

    @allow_services
    def Execute(self, requests: AsyncIterator[participant_pb2.ExecuteRequest], context: Context) -> Any:
        return self._stream.serve(requests, context)

    @allow_services
    async def ExecuteBatch(
        self, request: participant_pb2.ExecuteBatchRequest, context: Context
    ) -> participant_pb2.ExecuteBatchResponse:
        execute = self._execute if self._slow_seconds_max == math.inf else self._execute_with_timeout
        results = await execute_batch(request.commands, execute)
        return participant_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    @allow_services
    async def GetTrail(
        self, request: participant_pb2.GetTrailRequest, context: Context
    ) -> participant_pb2.GetTrailResponse:
        if not request.transaction_id:
            raise InvalidRequestError("transaction_id is required")
        return participant_pb2.GetTrailResponse(trail=trail_to_proto(await self._read_trail(request.transaction_id)))

    async def _execute_with_timeout(self, command: participant_pb2.Command, options: CommandOptions) -> bytes:
        try:
            async with asyncio.timeout(self._slow_seconds_max):
                return await self._execute(command, options)
        except TimeoutError:
            raise InDoubtError(
                "the command is still in progress; retry the same command",
                code="request-in-progress",
                retry_after_seconds=self._slow_seconds_max,
            ) from None


def decode_request(action: Action[RequestT, Any], data: bytes) -> RequestT:
    """Decode and validate the request of a command for `action`.

    Raises:
        InvalidRequestError: If the bytes are not a valid request.
    """
    request = action.request_codec.decode(data)
    if isinstance(request, Message):
        validate_message(request)
    return request
