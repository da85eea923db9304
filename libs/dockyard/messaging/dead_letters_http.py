"""The admin API for listing, retrying and skipping dead letters. Services share these routes."""

from collections.abc import Callable
from datetime import datetime
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from pydantic import Field

from dockyard.auth.identity import current_caller
from dockyard.auth.routes import OPERATORS, READING_OPERATORS
from dockyard.http.json_bodies import (
    PageToken,
    RequestBody,
    ResponseBody,
    StrictJsonRoute,
)
from dockyard.http.page_tokens import PAGE_SIZE, PAGE_SIZE_MAX, decode_page_token, encode_page_token
from dockyard.messaging.dead_letter_admin import DeadLetterAdmin
from dockyard.messaging.dead_letter_types import (
    DEAD_LETTERED,
    DEFERRED,
    OperatorAuditInfo,
    validate_state,
)
from dockyard.validation import JUSTIFICATION, KEYWORD, MESSAGE_ID

MessageId = Annotated[str, MESSAGE_ID, Field(description="The `message_id` of a dead letter.", examples=["1"])]
StateFilter = Annotated[
    str,
    KEYWORD.optional,
    Query(
        description="The state to filter by. Empty lists both.",
        json_schema_extra={"enum": ["", DEAD_LETTERED, DEFERRED]},
    ),
]
PageSize = Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)]


class RetryDeadLetterIn(RequestBody):
    """A request body for retrying a dead letter, with the operator's justification for the audit log."""

    justification: Annotated[
        str,
        JUSTIFICATION,
        Field(description="The reason, for the audit log.", examples=["The outage is over."]),
    ]


class SkipDeadLetterIn(RetryDeadLetterIn):
    """A request body for discarding a dead letter, with evidence that doing so loses nothing."""

    evidence: Annotated[
        str,
        JUSTIFICATION,
        Field(
            description="Evidence that skipping the message loses nothing.", examples=["Applied by hand, ticket 4711."]
        ),
    ]


class DeferredMessageOut(ResponseBody):
    """A response body that describes a broker message that the service has received but not yet applied.

    A `deferred` message is retried automatically or is queued behind another one. A `dead-lettered` message needs an
    operator.
    """

    message_id: str
    consumer_group: str
    subject: str
    type: str
    event_id: str
    state: Literal["dead-lettered", "deferred"]
    error: str
    failures: int
    since: datetime
    age_seconds: float


class DeadLetterAuditEntryOut(ResponseBody):
    """A response body with the audit log entry for an operator's action on a dead letter."""

    action_id: str
    action_type: Literal["retry", "skip", "took-effect", "no-effect"]
    message_id: str
    consumer_group: str
    subject: str
    type: str
    operator: str
    justification: str
    evidence: str
    at: datetime


class DeferredMessagePageOut(ResponseBody):
    """A response body with a page of the broker messages that await a retry or are dead-lettered.

    `next_page_token` is empty on the last page.
    """

    messages: list[DeferredMessageOut]
    next_page_token: str


class DeadLetterAuditPageOut(ResponseBody):
    """A response body with a page of the audit log of operators' actions on dead letters.

    `next_page_token` is empty on the last page.
    """

    actions: list[DeadLetterAuditEntryOut]
    next_page_token: str


def dead_letter_router(get_admin: Callable[[], DeadLetterAdmin]) -> APIRouter:
    """Create the admin routes under `/v1/messages` that list, retry and skip dead letters."""
    routes = APIRouter(prefix="/v1/messages", tags=["messages"], route_class=StrictJsonRoute)

    @routes.get("", dependencies=READING_OPERATORS)
    async def list_messages(
        state: StateFilter = "",
        page_size: PageSize = PAGE_SIZE,
        page_token: PageToken = "",
    ) -> DeferredMessagePageOut:
        """List the broker messages that the service has received but not yet applied, oldest first.

        Failing timers and calls to outside systems are included, in the groups `timers` and `external calls`.
        """
        items = await get_admin().list_messages(
            validate_state(state),
            page_size,
            decode_page_token(page_token, "messages", state, is_key=MESSAGE_ID.is_valid),
        )
        after = items[-1].message_id if len(items) == page_size else ""
        return DeferredMessagePageOut(
            messages=DeferredMessageOut.from_objects(items), next_page_token=encode_page_token(after, "messages", state)
        )

    @routes.get("/actions", dependencies=READING_OPERATORS)
    async def list_message_actions(
        page_size: PageSize = PAGE_SIZE, page_token: PageToken = ""
    ) -> DeadLetterAuditPageOut:
        """List the operators' actions on dead letters, newest first."""
        items = await get_admin().list_actions(
            page_size, decode_page_token(page_token, "message-actions", is_key=MESSAGE_ID.is_valid)
        )
        before = items[-1].action_id if len(items) == page_size else ""
        return DeadLetterAuditPageOut(
            actions=DeadLetterAuditEntryOut.from_objects(items),
            next_page_token=encode_page_token(before, "message-actions"),
        )

    @routes.post("/{message_id}/retry", dependencies=OPERATORS)
    async def retry_message(message_id: MessageId, body: RetryDeadLetterIn) -> DeadLetterAuditEntryOut:
        """Retry a dead letter. Once it is applied, the messages queued behind it are processed."""
        return DeadLetterAuditEntryOut.model_validate(
            await get_admin().retry(message_id, OperatorAuditInfo(current_caller().subject, body.justification))
        )

    @routes.post("/{message_id}/skip", dependencies=OPERATORS)
    async def skip_message(message_id: MessageId, body: SkipDeadLetterIn) -> DeadLetterAuditEntryOut:
        """Discard a dead letter without applying it. The audit log keeps its description and the evidence."""
        return DeadLetterAuditEntryOut.model_validate(
            await get_admin().skip(
                message_id, OperatorAuditInfo(current_caller().subject, body.justification, body.evidence)
            )
        )

    return routes
