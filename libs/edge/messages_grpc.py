"""Operators' view of waiting messages, and their verbs, over gRPC: the same as over REST."""

from collections.abc import Sequence
from typing import Any

import grpc

from dockyard_contracts.messages.v1 import messages_pb2, messages_pb2_grpc
from libs.edge.messages import (
    Reason,
    WaitingMessages,
    checked_state,
    is_number,
)
from libs.edge.page_tokens import decode_page_token, encode_page_token, page_size
from libs.runtime.messages import message_of

MESSAGE_SERVICE = messages_pb2.DESCRIPTOR.services_by_name["MessageService"].full_name

Context = grpc.aio.ServicerContext[Any, Any]


class MessageServicer(messages_pb2_grpc.MessageServiceServicer):
    """Translates messages to and from what operators see and do."""

    def __init__(self, desk: WaitingMessages) -> None:
        self._desk = desk

    async def ListMessages(  # noqa: N802  (the contract's name)
        self, request: messages_pb2.ListMessagesRequest, context: Context
    ) -> messages_pb2.ListMessagesResponse:
        limit = page_size(request.page_size)
        found = await self._desk.page(
            checked_state(request.state),
            limit,
            decode_page_token(request.page_token, "messages", request.state, is_key=is_number),
        )
        return message_of(
            messages_pb2.ListMessagesResponse,
            messages=found,
            next_page_token=_next([one.message_id for one in found], limit, "messages", request.state),
        )

    async def RetryMessage(  # noqa: N802  (the contract's name)
        self, request: messages_pb2.RetryMessageRequest, context: Context
    ) -> messages_pb2.RetryMessageResponse:
        action = await self._desk.retry(request.message_id, Reason(request.operator, request.justification))
        return message_of(messages_pb2.RetryMessageResponse, action=action)

    async def SkipMessage(  # noqa: N802  (the contract's name)
        self, request: messages_pb2.SkipMessageRequest, context: Context
    ) -> messages_pb2.SkipMessageResponse:
        action = await self._desk.skip(
            request.message_id, Reason(request.operator, request.justification, request.evidence)
        )
        return message_of(messages_pb2.SkipMessageResponse, action=action)

    async def ListMessageActions(  # noqa: N802  (the contract's name)
        self, request: messages_pb2.ListMessageActionsRequest, context: Context
    ) -> messages_pb2.ListMessageActionsResponse:
        limit = page_size(request.page_size)
        found = await self._desk.actions(
            limit, decode_page_token(request.page_token, "message-actions", is_key=is_number)
        )
        return message_of(
            messages_pb2.ListMessageActionsResponse,
            actions=found,
            next_page_token=_next([one.action_id for one in found], limit, "message-actions"),
        )


def add_messages(server: grpc.aio.Server, desk: WaitingMessages) -> None:
    messages_pb2_grpc.add_MessageServiceServicer_to_server(MessageServicer(desk), server)


def _next(ids: Sequence[str], limit: int, *listed: str) -> str:
    return encode_page_token(ids[-1] if len(ids) == limit else "", *listed)
