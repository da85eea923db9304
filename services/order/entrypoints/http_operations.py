"""Operators' view of transactions, and their verbs, over REST."""

from datetime import datetime
from typing import Annotated, Literal

from fastapi import APIRouter, Depends, Query, Response
from pydantic import BaseModel, Field
from starlette.convertors import PathConvertor, register_url_convertor

from libs.edge.bodies import Body, PageToken, Route, limits, optional
from libs.edge.http import idempotency_key, json_response
from libs.edge.page_tokens import PAGE_SIZE_MAX, decode_page_token, encode_page_token
from services.order.operations import (
    STATES,
    Intervention,
    Interventions,
    Operations,
    Verb,
)

ACTIONS_SHOWN = 50

TransactionId = Annotated[
    str,
    limits("transaction_id"),
    Field(
        description="Replace the example with an id from `GET /v1/transactions`.",
        examples=["ord_01a2b07e47337e338063262182e07f9c"],
    ),
]
StateFilter = Annotated[
    str, optional("state"), Query(description="empty: all", json_schema_extra={"enum": list(STATES)})
]
PageSize = Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)]
IdempotencyKey = Annotated[str, Depends(idempotency_key)]


class _Transaction(PathConvertor):
    """An id, which may have slashes, but not the address of a verb: that has no GET."""

    regex = rf"(?!.*/(?:{'|'.join(Verb)})$).*"


register_url_convertor("transaction", _Transaction())


class VerbIn(Body):
    """Who does it, and why."""

    by: Annotated[str, limits("by"), Field(description="The operator's name, for the audit log.", examples=["ada"])]
    why: Annotated[
        str, limits("why"), Field(description="The reason, for the audit log.", examples=["The outage is over."])
    ]


class SkipIn(VerbIn):
    step: Annotated[
        str,
        optional("step"),
        Field(description="The step to skip. Defaults to the step that is stuck.", examples=["charge"]),
    ] = ""
    proof: Annotated[
        str,
        limits("proof"),
        Field(
            description="Evidence that the step was done or compensated.", examples=["Refunded by hand, ticket 4711."]
        ),
    ]
    force: bool = Field(default=False, description="Skip even if the participant's records disagree.")


class EndIn(VerbIn):
    proof: Annotated[
        str,
        optional("proof"),
        Field(
            description="Evidence that nothing is left to compensate. Required if no coordinator can tell.",
            examples=["Refunded by hand, ticket 4711."],
        ),
    ] = ""
    force: bool = Field(default=False, description="End it even if something is left to compensate.")


class TransactionOut(BaseModel):
    transaction_id: str
    order_id: str
    style: str
    status: Literal["running", "undoing", "parked", "ended"]
    phase: str
    reason: str
    waits_for: str
    started_at: datetime
    since: datetime
    age_seconds: float
    skippable: list[str]
    customer_id: str
    step: str


class ActionOut(BaseModel):
    action_id: str
    transaction_id: str
    verb: Verb
    step: str
    by: str
    why: str
    proof: str
    outcome: str
    at: datetime
    forced: bool
    records: str


class TransactionPageOut(BaseModel):
    transactions: list[TransactionOut]
    next_page_token: str


class ActionPageOut(BaseModel):
    actions: list[ActionOut]
    next_page_token: str


class ShownOut(BaseModel):
    transaction: TransactionOut
    actions: list[ActionOut]


class IntervenedOut(BaseModel):
    action: ActionOut
    transaction: TransactionOut


def router(operations: Operations, interventions: Interventions) -> APIRouter:
    """Reading routes and one route a verb. A cancellation's id has slashes, so ids are paths."""
    routes = APIRouter(prefix="/v1/transactions", tags=["transactions"], route_class=Route)
    _add_views(routes, operations)
    _add_verbs(routes, interventions)
    return routes


def _add_views(routes: APIRouter, operations: Operations) -> None:
    @routes.get("", response_model=TransactionPageOut)
    async def list_transactions(
        state: StateFilter = "",
        page_size: PageSize = 50,
        page_token: PageToken = "",
    ) -> Response:
        """Transactions of every style that have not ended, oldest first."""
        page = await operations.page(state, page_size, decode_page_token(page_token, "transactions", state))
        return json_response(
            {
                "transactions": page.transactions,
                "next_page_token": encode_page_token(page.next_after, "transactions", state),
            }
        )

    # Before the route that takes anything for an id.
    @routes.get("/actions", response_model=ActionPageOut)
    async def list_actions(
        transaction: Annotated[str, optional("transaction_id"), Query(description="empty: every transaction's")] = "",
        page_size: PageSize = 50,
        page_token: PageToken = "",
    ) -> Response:
        """What operators did, and what they were refused, newest first."""
        page = await operations.actions(transaction, page_size, decode_page_token(page_token, "actions", transaction))
        return json_response(
            {"actions": page.actions, "next_page_token": encode_page_token(page.next_before, "actions", transaction)}
        )

    @routes.get("/{transaction_id:transaction}", response_model=ShownOut)
    async def show_transaction(transaction_id: TransactionId) -> Response:
        """One transaction, ended or not, and the newest of what operators did to it."""
        transaction = await operations.get(transaction_id)
        page = await operations.actions(transaction_id, ACTIONS_SHOWN, "")
        return json_response({"transaction": transaction, "actions": page.actions})


def _add_verbs(routes: APIRouter, interventions: Interventions) -> None:
    @routes.post("/{transaction_id:path}/retry", response_model=IntervenedOut)
    async def retry(transaction_id: TransactionId, body: VerbIn, key: IdempotencyKey) -> Response:
        """Lets a parked transaction try again."""
        one = Intervention(key, Verb.RETRY, transaction_id, body.by, body.why)
        return json_response(await interventions.intervene(one))

    @routes.post("/{transaction_id:path}/skip", response_model=IntervenedOut)
    async def skip(transaction_id: TransactionId, body: SkipIn, key: IdempotencyKey) -> Response:
        """Takes a step of a parked transaction as done, or as undone when it goes back, on a proof that is checked."""
        one = Intervention(key, Verb.SKIP, transaction_id, body.by, body.why, body.step, body.proof, body.force)
        return json_response(await interventions.intervene(one))

    @routes.post("/{transaction_id:path}/compensate", response_model=IntervenedOut)
    async def compensate(transaction_id: TransactionId, body: VerbIn, key: IdempotencyKey) -> Response:
        """Takes a pending order back, whatever its checkout has done so far."""
        one = Intervention(key, Verb.COMPENSATE, transaction_id, body.by, body.why)
        return json_response(await interventions.intervene(one))

    @routes.post("/{transaction_id:path}/end", response_model=IntervenedOut)
    async def end(transaction_id: TransactionId, body: EndIn, key: IdempotencyKey) -> Response:
        """Ends a parked transaction of which nothing is owed any more; refused with what may be owed."""
        one = Intervention(key, Verb.END, transaction_id, body.by, body.why, proof=body.proof, force=body.force)
        return json_response(await interventions.intervene(one))
