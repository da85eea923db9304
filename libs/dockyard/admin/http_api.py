"""The admin REST API for distributed transactions."""

import json
from collections.abc import Callable
from typing import Annotated, Any
from urllib.parse import quote, unquote

from fastapi import APIRouter, Depends, Query
from pydantic import Field
from starlette.convertors import Convertor, register_url_convertor
from starlette.routing import Match
from starlette.types import Scope

from dockyard.admin.transactions import STATE_FILTERS, DistributedTransactionAdmin
from dockyard.admin.types import (
    DistributedTransactionDetail,
    DistributedTransactionPage,
    DryRunResult,
    OperatorActionPage,
    OperatorActionResult,
    OperatorActionType,
    OperatorRequest,
    StateCounts,
    Timeline,
    VersionList,
)
from dockyard.auth.identity import current_caller
from dockyard.auth.routes import OPERATORS, READING_OPERATORS
from dockyard.http.idempotency_header import idempotency_key
from dockyard.http.json_bodies import PageToken, RequestBody, StrictJsonRoute
from dockyard.http.page_tokens import MAX_PAGE_SIZE, PAGE_SIZE
from dockyard.validation import JUSTIFICATION, KEYWORD, TRANSACTION_ID

TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(
        description="Replace the example with an id from `GET /v1/transactions`. Escape a slash as `%2F`.",
        examples=["trip_01a2b07e47337e338063262182e07f9c"],
    ),
]
TransactionFilter = Annotated[
    str, TRANSACTION_ID.optional, Query(description="Filter by transaction id. Empty selects all.")
]
StateFilter = Annotated[
    str,
    KEYWORD.optional,
    Query(
        description="Filter by state. Empty is `unfinished` without `waiting`. `compensated` includes `forced`.",
        json_schema_extra={"enum": list(STATE_FILTERS)},
    ),
]
KindFilter = Annotated[
    str, TRANSACTION_ID.optional, Query(description="Filter by kind, such as a saga's name.")
]
PrefixFilter = Annotated[
    str, TRANSACTION_ID.optional, Query(description="Filter by the start of the id.")
]
KeyFilter = Annotated[str, TRANSACTION_ID.optional, Query(description="Filter by business key.")]
PageSize = Annotated[int, Query(ge=1, le=MAX_PAGE_SIZE)]
IdempotencyKey = Annotated[str, Depends(idempotency_key)]


class _TransactionIdConvertor(Convertor[str]):
    """A path convertor that matches an id with slashes, unless its last segment names another route."""

    regex = rf"(?!.*/(?:{'|'.join(OperatorActionType)}|timeline|dry-run)$).*"

    def convert(self, value: str) -> str:
        return value

    def to_string(self, value: str) -> str:
        return value


register_url_convertor("transaction", _TransactionIdConvertor())


class _TransactionRoute(StrictJsonRoute):
    """A route for which an escaped slash is part of the id (RFC 3986 §2.2).

    Starlette unescapes a path before it routes it, so it would read the saga `ID%2Fretry` as an action on `ID`.
    """

    def matches(self, scope: Scope) -> tuple[Match, Scope]:
        raw_path = scope.get("raw_path")
        escaped_path = raw_path.decode("latin-1") if raw_path else quote(scope["path"])
        match, child_scope = super().matches({**scope, "path": escaped_path})

        params = child_scope.get("path_params", {})
        if "transaction_id" in params:
            params["transaction_id"] = unquote(params["transaction_id"])
        return match, child_scope


class OperatorActionIn(RequestBody):
    """The justification of an action, which goes into the audit log with the subject of the operator's token."""

    justification: Annotated[
        str, JUSTIFICATION, Field(description="The reason.", examples=["The outage is over."])
    ]


class SkipStepIn(OperatorActionIn):
    """A request to skip a step, with the evidence for it."""

    step: Annotated[
        str,
        KEYWORD.optional,
        Field(
            description="The step to skip. Defaults to the step that is stuck.",
            examples=["reserve-room"],
        ),
    ] = ""
    evidence: Annotated[
        str,
        JUSTIFICATION,
        Field(
            description="Evidence that the step was done or compensated.",
            examples=["Done by hand, ticket 4711."],
        ),
    ]
    force: bool = Field(
        default=False, description="Skip even if the participant's records disagree."
    )


class CloseTransactionIn(OperatorActionIn):
    """A request to close a distributed transaction, with the evidence for it."""

    evidence: Annotated[
        str,
        JUSTIFICATION.optional,
        Field(
            description="Evidence that nothing is left to do. Required if the transaction has no saga log.",
            examples=["Done by hand, ticket 4711."],
        ),
    ] = ""
    force: bool = Field(default=False, description="Close even if something is left to do.")


class SignalIn(OperatorActionIn):
    """A request to send a signal to a saga's wait."""

    step: Annotated[
        str,
        KEYWORD.optional,
        Field(description="The wait. Needed if the saga has several.", examples=["approval"]),
    ] = ""
    signal: dict[str, Any] = Field(
        description="The signal's fields.", examples=[{"is_approved": True}]
    )


class DryRunIn(RequestBody):
    """A request to check an action without applying it."""

    action: OperatorActionType = Field(
        strict=False, description="The action to check.", examples=["retry"]
    )
    force: bool = Field(default=False, description="The `force` of a skip or a close.")


def transaction_router(admin: Callable[[], DistributedTransactionAdmin]) -> APIRouter:
    """Create the routes under `/v1/transactions`. `admin` returns the object of the running service."""
    routes = APIRouter(
        prefix="/v1/transactions", tags=["transactions"], route_class=_TransactionRoute
    )
    _add_query_routes(routes, admin)
    _add_action_routes(routes, admin)
    return routes


def _add_query_routes(routes: APIRouter, admin: Callable[[], DistributedTransactionAdmin]) -> None:
    @routes.get("", dependencies=READING_OPERATORS)
    async def list_transactions(
        state: StateFilter = "",
        kind: KindFilter = "",
        id_prefix: PrefixFilter = "",
        business_key: KeyFilter = "",
        newest_first: bool = False,
        page_size: PageSize = PAGE_SIZE,
        page_token: PageToken = "",
    ) -> DistributedTransactionPage:
        """List distributed transactions in id order, by default the unfinished ones except waiting sagas."""
        return await admin().list_transactions(
            state,
            page_size,
            page_token,
            kind=kind,
            prefix=id_prefix,
            newest_first=newest_first,
            business_key=business_key,
        )

    # These four must be registered before the next routes, which would match their paths as a transaction id.
    @routes.get("/latest", dependencies=READING_OPERATORS)
    async def find_latest_transaction() -> DistributedTransactionPage:
        """List the distributed transaction that started last, if any. This reads every saga, so do not poll it."""
        return await admin().find_latest()

    @routes.get("/counts", dependencies=READING_OPERATORS)
    async def count_states() -> StateCounts:
        """Count the sagas and tracked choreographies by state: all unfinished ones, and up to 10,000 ended of each."""
        return await admin().count_states()

    @routes.get("/versions", dependencies=READING_OPERATORS)
    async def list_versions() -> VersionList:
        """Count the unfinished sagas by version, and say why this replica cannot run some of them."""
        return await admin().list_versions()

    @routes.get("/actions", dependencies=READING_OPERATORS)
    async def list_actions(
        transaction: TransactionFilter = "",
        page_size: PageSize = PAGE_SIZE,
        page_token: PageToken = "",
    ) -> OperatorActionPage:
        """List the audit log of operators' actions, including rejected ones, newest first."""
        return await admin().list_actions(transaction, page_size, page_token)

    @routes.get("/{transaction_id:path}/timeline", dependencies=READING_OPERATORS)
    async def get_timeline(transaction_id: TransactionId) -> Timeline:
        """Return what the services have done for a distributed transaction, with its trace id."""
        return await admin().get_timeline(transaction_id)

    @routes.get("/{transaction_id:transaction}", dependencies=READING_OPERATORS)
    async def get_transaction(transaction_id: TransactionId) -> DistributedTransactionDetail:
        """Return the state of a distributed transaction, finished or not, with operators' latest actions on it."""
        return await admin().get_transaction(transaction_id)


def _add_action_routes(routes: APIRouter, admin: Callable[[], DistributedTransactionAdmin]) -> None:
    async def act(
        key: str, action: OperatorActionType, transaction_id: str, body: OperatorActionIn
    ) -> OperatorActionResult:
        operator = current_caller().subject
        request = OperatorRequest(key, action, transaction_id, operator, **dict(body))
        return await admin().act(request)

    # Not a parameter of the actions: a replica of an earlier release would ignore it, and apply the action.
    @routes.post("/{transaction_id:path}/dry-run", dependencies=OPERATORS)
    async def check_action(transaction_id: TransactionId, body: DryRunIn) -> DryRunResult:
        """Check an action by its own rules, and change nothing. Returns the action's 409 if it would be refused.

        It runs none of the service's handlers, so a local step of a close may still fail.
        """
        return await admin().dry_run(body.action, transaction_id, force=body.force)

    @routes.post("/{transaction_id:path}/signal", dependencies=OPERATORS)
    async def send_signal(
        transaction_id: TransactionId, body: SignalIn, key: IdempotencyKey
    ) -> OperatorActionResult:
        """Send a signal to a saga's wait. The outcome is `accepted`, `kept` or `duplicate`.

        Returns 409 if the signal is too late, and 422 if it does not fit the wait's type.
        """
        action = OperatorActionType.SIGNAL
        operator = current_caller().subject
        signal = json.dumps(body.signal)

        request = OperatorRequest(
            key, action, transaction_id, operator, body.justification, body.step, signal
        )
        return await admin().act(request)

    @routes.post("/{transaction_id:path}/retry", dependencies=OPERATORS)
    async def retry_transaction(
        transaction_id: TransactionId, body: OperatorActionIn, key: IdempotencyKey
    ) -> OperatorActionResult:
        """Resume a distributed transaction that is parked for an operator, by retrying the step that failed."""
        return await act(key, OperatorActionType.RETRY, transaction_id, body)

    @routes.post("/{transaction_id:path}/skip", dependencies=OPERATORS)
    async def skip_step(
        transaction_id: TransactionId, body: SkipStepIn, key: IdempotencyKey
    ) -> OperatorActionResult:
        """Skip a stuck step of a parked saga by marking it as done, or as compensated if the saga is compensating.

        The operator's evidence is checked against the participant's records, unless `force` is set.
        """
        return await act(key, OperatorActionType.SKIP, transaction_id, body)

    @routes.post("/{transaction_id:path}/compensate", dependencies=OPERATORS)
    async def compensate_transaction(
        transaction_id: TransactionId, body: OperatorActionIn, key: IdempotencyKey
    ) -> OperatorActionResult:
        """Abort a distributed transaction before its pivot, and compensate the steps that it has executed."""
        return await act(key, OperatorActionType.COMPENSATE, transaction_id, body)

    @routes.post("/{transaction_id:path}/close", dependencies=OPERATORS)
    async def close(
        transaction_id: TransactionId, body: CloseTransactionIn, key: IdempotencyKey
    ) -> OperatorActionResult:
        """End a distributed transaction that is parked for an operator. Only its remaining local steps still run.

        If other steps may be outstanding, returns 409 and lists them, unless `force` is set.
        """
        return await act(key, OperatorActionType.CLOSE, transaction_id, body)
