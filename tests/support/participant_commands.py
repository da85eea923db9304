"""Helpers that send commands to a participant's internal gRPC port, as a coordinator does."""

from typing import Any

import grpc

from dockyard.grpc.client import call_unary
from dockyard.participant.action import Action
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from tests.support.tokens import PEER_METADATA
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

DO, UNDO, CONFIRM = (
    participant_pb2.OPERATION_DO,
    participant_pb2.OPERATION_UNDO,
    participant_pb2.OPERATION_CONFIRM,
)
IMMEDIATE = participant_pb2.EXECUTION_MODE_UNSPECIFIED
RESERVE, PREPARE = participant_pb2.EXECUTION_MODE_RESERVE, participant_pb2.EXECUTION_MODE_PREPARE


def make_command[RequestT](
    action: Action[RequestT, Any],
    request: RequestT,
    transaction_id: str,
    operation: participant_pb2.Operation.ValueType = DO,
    **fields: Any,
) -> participant_pb2.Command:
    """Build a command. `request` is used only for `DO`, and `fields` sets further fields, such as `mode`."""
    return participant_pb2.Command(
        transaction_id=transaction_id,
        action=action.name,
        operation=operation,
        request=action.request_codec.encode(request) if operation == DO else b"",
        **fields,
    )


async def send_batch(
    channel: grpc.aio.Channel,
    *commands: participant_pb2.Command,
    metadata: tuple[tuple[str, str], ...] = PEER_METADATA,
) -> list[participant_pb2.Result]:
    """Send commands in one `ExecuteBatch` call and return their results."""
    method = participant_pb2_grpc.ParticipantServiceStub(channel).ExecuteBatch
    response = await call_unary(
        method,
        participant_pb2.ExecuteBatchRequest(commands=commands),
        WAIT_TIMEOUT_SECONDS,
        metadata,
    )
    return list(response.results)


async def fetch_trail(channel: grpc.aio.Channel, transaction_id: str) -> participant_pb2.Trail:
    method = participant_pb2_grpc.ParticipantServiceStub(channel).GetTrail
    request = participant_pb2.GetTrailRequest(transaction_id=transaction_id)
    return (await call_unary(method, request, WAIT_TIMEOUT_SECONDS, PEER_METADATA)).trail


def summarise(result: participant_pb2.Result, success: str = "ok") -> str:
    """Describe a result as `success`, as the code of its rejection, or as "fault <code>"."""
    if result.HasField("result"):
        return success
    return result.rejection.code or f"fault {result.fault.code}"
