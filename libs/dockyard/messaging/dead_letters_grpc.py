"""The gRPC admin API for listing, retrying and skipping dead letters. It mirrors the REST API."""

from collections.abc import Sequence
from typing import Any

import grpc

from dockyard.auth.grpc_rules import allow_users
from dockyard.auth.identity import OPERATOR, OPERATOR_READ, current_caller
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import decode_page_token, encode_page_token, resolve_page_size
from dockyard.messaging.dead_letter_admin import DeadLetterAdmin
from dockyard.messaging.dead_letter_types import OperatorAuditInfo, is_numeric_id, validate_state
from dockyard.v1 import messages_pb2, messages_pb2_grpc

MESSAGE_SERVICE = messages_pb2.DESCRIPTOR.services_by_name["MessageService"].full_name

Context = grpc.aio.ServicerContext[Any, Any]


class DeadLetterServicer(messages_pb2_grpc.MessageServiceServicer):
    """The gRPC `MessageService`, which passes operators' requests about dead letters to a `DeadLetterAdmin`."""

    def __init__(self, admin: DeadLetterAdmin) -> None:
        self._admin = admin

    @allow_users(OPERATOR_READ)
    async def ListMessages(  # noqa: N802  (named in the .proto file)
        self, request: messages_pb2.ListMessagesRequest, context: Context
    ) -> messages_pb2.ListMessagesResponse:
        """Return a page of the broker messages that await a retry or are dead-lettered, oldest first."""
        limit = resolve_page_size(request.page_size)
        items = await self._admin.list_messages(
            validate_state(request.state),
            limit,
            decode_page_token(request.page_token, "messages", request.state, is_key=is_numeric_id),
        )
        return to_message(
            messages_pb2.ListMessagesResponse,
            messages=items,
            next_page_token=_next_page_token([item.message_id for item in items], limit, "messages", request.state),
        )

    @allow_users(OPERATOR)
    async def RetryMessage(  # noqa: N802  (named in the .proto file)
        self, request: messages_pb2.RetryMessageRequest, context: Context
    ) -> messages_pb2.RetryMessageResponse:
        """Schedule a dead letter for another attempt, and return the audit log entry for the operator's request."""
        action = await self._admin.retry(
            request.message_id, OperatorAuditInfo(current_caller().subject, request.justification)
        )
        return to_message(messages_pb2.RetryMessageResponse, action=action)

    @allow_users(OPERATOR)
    async def SkipMessage(  # noqa: N802  (named in the .proto file)
        self, request: messages_pb2.SkipMessageRequest, context: Context
    ) -> messages_pb2.SkipMessageResponse:
        """Discard a dead letter without applying it, and return the audit log entry for the operator's request."""
        action = await self._admin.skip(
            request.message_id, OperatorAuditInfo(current_caller().subject, request.justification, request.evidence)
        )
        return to_message(messages_pb2.SkipMessageResponse, action=action)

    @allow_users(OPERATOR_READ)
    async def ListMessageActions(  # noqa: N802  (named in the .proto file)
        self, request: messages_pb2.ListMessageActionsRequest, context: Context
    ) -> messages_pb2.ListMessageActionsResponse:
        """Return a page of the audit log of operators' retries and skips of dead letters, newest first."""
        limit = resolve_page_size(request.page_size)
        items = await self._admin.list_actions(
            limit, decode_page_token(request.page_token, "message-actions", is_key=is_numeric_id)
        )
        return to_message(
            messages_pb2.ListMessageActionsResponse,
            actions=items,
            next_page_token=_next_page_token([item.action_id for item in items], limit, "message-actions"),
        )


def _next_page_token(ids: Sequence[str], limit: int, *scope: str) -> str:
    return encode_page_token(ids[-1] if len(ids) == limit else "", *scope)
