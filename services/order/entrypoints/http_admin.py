"""The admin REST API with which operators inspect, retry, skip, compensate or close checkouts and cancellations."""

from datetime import datetime
from typing import Annotated, Literal

from fastapi import APIRouter, Depends, Query
from pydantic import Field
from starlette.convertors import Convertor, register_url_convertor

from dockyard.http.app import idempotency_key
from dockyard.http.json_bodies import (
    PageToken,
    RequestBody,
    ResponseBody,
    StrictJsonRoute,
)
from dockyard.http.page_tokens import PAGE_SIZE_MAX, decode_page_token, encode_page_token
from dockyard.validation import JUSTIFICATION, KEYWORD, OPERATOR, TRANSACTION_ID
from order.admin_ports import (
    STATE_FILTERS,
    AdminActionRequest,
    AdminActionService,
    AdminActionType,
    AdminQueries,
)

RECENT_ACTIONS_MAX = 50

TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(
        description="Replace the example with an id from `GET /v1/transactions`.",
        examples=["ord_01a2b07e47337e338063262182e07f9c"],
    ),
]
StateFilter = Annotated[
    str,
    KEYWORD.optional,
    Query(description="Filter by state. Empty selects all.", json_schema_extra={"enum": list(STATE_FILTERS)}),
]
PageSize = Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)]
IdempotencyKey = Annotated[str, Depends(idempotency_key)]


class _TransactionIdConvertor(Convertor[str]):
    """URL path convertor that matches a transaction id, slashes included, unless it ends in an action like `/retry`."""

    regex = rf"(?!.*/(?:{'|'.join(AdminActionType)})$).*"

    def convert(self, value: str) -> str:
        return value

    def to_string(self, value: str) -> str:
        return value


register_url_convertor("transaction", _TransactionIdConvertor())


class AdminActionIn(RequestBody):
    """Request body of an admin action: the operator and the justification, which go into the audit log."""

    operator: Annotated[
        str,
        OPERATOR,
        Field(description="The operator's name, for the audit log.", examples=["ada"]),
    ]
    justification: Annotated[
        str,
        JUSTIFICATION,
        Field(description="The reason, for the audit log.", examples=["The outage is over."]),
    ]


class SkipStepIn(AdminActionIn):
    step: Annotated[
        str,
        KEYWORD.optional,
        Field(description="The step to skip. Defaults to the step that is stuck.", examples=["charge"]),
    ] = ""
    evidence: Annotated[
        str,
        JUSTIFICATION,
        Field(
            description="Evidence that the step was done or compensated.", examples=["Refunded by hand, ticket 4711."]
        ),
    ]
    force: bool = Field(default=False, description="Skip even if the participant's records disagree.")


class CloseTransactionIn(AdminActionIn):
    evidence: Annotated[
        str,
        JUSTIFICATION.optional,
        Field(
            description="Evidence that nothing is left to compensate. Required if the checkout has no saga log.",
            examples=["Refunded by hand, ticket 4711."],
        ),
    ] = ""
    force: bool = Field(default=False, description="Close even if something is left to compensate.")


class TransactionSummaryOut(ResponseBody):
    """Response object with the state of a checkout or cancellation.

    `since` is the time of its last progress, `age_seconds` ago. `skippable` lists the steps that an operator may skip.
    """

    transaction_id: str
    order_id: str
    coordination: str
    status: Literal["running", "compensating", "parked", "ended"]
    phase: str
    reason: str
    waits_for: str
    started_at: datetime
    since: datetime
    age_seconds: float
    skippable: list[str]
    customer_id: str
    step: str


class AdminActionRecordOut(ResponseBody):
    """Response object for an entry in the audit log of admin actions.

    `records` is the state that the participants reported when the evidence was checked.
    """

    action_id: str
    transaction_id: str
    action_type: AdminActionType
    step: str
    operator: str
    justification: str
    evidence: str
    outcome: str
    at: datetime
    forced: bool
    records: str


class TransactionPageOut(ResponseBody):
    transactions: list[TransactionSummaryOut]
    next_page_token: str


class AdminActionPageOut(ResponseBody):
    actions: list[AdminActionRecordOut]
    next_page_token: str


class TransactionDetailOut(ResponseBody):
    transaction: TransactionSummaryOut
    actions: list[AdminActionRecordOut]


class AdminActionResultOut(ResponseBody):
    action: AdminActionRecordOut
    transaction: TransactionSummaryOut


def create_router(queries: AdminQueries, action_service: AdminActionService) -> APIRouter:
    """Create the admin REST routes that show, retry, skip, compensate and close checkouts and cancellations.

    A cancellation's id contains slashes, so the routes match ids as paths.
    """
    routes = APIRouter(prefix="/v1/transactions", tags=["transactions"], route_class=StrictJsonRoute)
    _add_query_routes(routes, queries)
    _add_action_routes(routes, action_service)
    return routes


def _add_query_routes(routes: APIRouter, queries: AdminQueries) -> None:
    @routes.get("")
    async def list_transactions(
        state: StateFilter = "",
        page_size: PageSize = 50,
        page_token: PageToken = "",
    ) -> TransactionPageOut:
        """List the unfinished checkouts and cancellations, oldest first, optionally filtered by state."""
        page = await queries.list_unfinished(state, page_size, decode_page_token(page_token, "transactions", state))
        return TransactionPageOut(
            transactions=TransactionSummaryOut.from_objects(page.transactions),
            next_page_token=encode_page_token(page.next_after, "transactions", state),
        )

    # Must be registered before the next route, which would match "actions" as a transaction id.
    @routes.get("/actions")
    async def list_actions(
        transaction: Annotated[
            str,
            TRANSACTION_ID.optional,
            Query(description="Filter by transaction id. Empty selects all."),
        ] = "",
        page_size: PageSize = 50,
        page_token: PageToken = "",
    ) -> AdminActionPageOut:
        """List the audit log of admin actions, including rejected ones, newest first."""
        page = await queries.list_actions(transaction, page_size, decode_page_token(page_token, "actions", transaction))
        return AdminActionPageOut(
            actions=AdminActionRecordOut.from_objects(page.actions),
            next_page_token=encode_page_token(page.next_before, "actions", transaction),
        )

    @routes.get("/{transaction_id:transaction}")
    async def get_transaction(transaction_id: TransactionId) -> TransactionDetailOut:
        """Return the state of a checkout or cancellation, finished or not, with operators' latest actions on it."""
        transaction = await queries.get(transaction_id)
        page = await queries.list_actions(transaction_id, RECENT_ACTIONS_MAX, "")
        return TransactionDetailOut(
            transaction=TransactionSummaryOut.model_validate(transaction),
            actions=AdminActionRecordOut.from_objects(page.actions),
        )


def _add_action_routes(routes: APIRouter, action_service: AdminActionService) -> None:
    @routes.post("/{transaction_id:path}/retry")
    async def retry_transaction(
        transaction_id: TransactionId, body: AdminActionIn, key: IdempotencyKey
    ) -> AdminActionResultOut:
        """Resume a checkout or cancellation that is parked for an operator, by retrying the step that failed."""
        request = AdminActionRequest(key, AdminActionType.RETRY, transaction_id, body.operator, body.justification)
        return AdminActionResultOut.model_validate(await action_service.execute(request))

    @routes.post("/{transaction_id:path}/skip")
    async def skip_step(transaction_id: TransactionId, body: SkipStepIn, key: IdempotencyKey) -> AdminActionResultOut:
        """Skip a stuck step of a parked saga by marking it as done, or as compensated if the saga is compensating.

        The operator's evidence is checked against the participant's records, unless `force` is set.
        """
        request = AdminActionRequest(
            key,
            AdminActionType.SKIP,
            transaction_id,
            body.operator,
            body.justification,
            body.step,
            body.evidence,
            body.force,
        )
        return AdminActionResultOut.model_validate(await action_service.execute(request))

    @routes.post("/{transaction_id:path}/compensate")
    async def compensate_transaction(
        transaction_id: TransactionId, body: AdminActionIn, key: IdempotencyKey
    ) -> AdminActionResultOut:
        """Abort the checkout of a pending order and compensate the steps that it has executed."""
        request = AdminActionRequest(key, AdminActionType.COMPENSATE, transaction_id, body.operator, body.justification)
        return AdminActionResultOut.model_validate(await action_service.execute(request))

    @routes.post("/{transaction_id:path}/close")
    async def close(
        transaction_id: TransactionId, body: CloseTransactionIn, key: IdempotencyKey
    ) -> AdminActionResultOut:
        """End a checkout or cancellation that is parked for an operator, without running any more steps.

        If steps may still be outstanding, returns 409 and lists them, unless `force` is set.
        """
        request = AdminActionRequest(
            key,
            AdminActionType.CLOSE,
            transaction_id,
            body.operator,
            body.justification,
            evidence=body.evidence,
            force=body.force,
        )
        return AdminActionResultOut.model_validate(await action_service.execute(request))
