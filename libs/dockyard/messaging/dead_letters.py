"""The admin API under `/v1/messages`, with which operators list failing jobs, and retry or skip dead letters.

A dead letter is a parked job of any kind: it is no longer retried automatically, and needs an operator.

Every action is recorded with its operator, its justification and the description of the message. The payload and the
error are left out, because the log is never purged and they may hold secrets or personal data.
See docs/patterns/README.md.
"""

from collections.abc import Callable
from datetime import datetime
from typing import Annotated, Literal

from fastapi import APIRouter, Query
from pydantic import Field
from sqlalchemy import BigInteger, Integer, Text, TextClause, bindparam, text

from dockyard.auth.identity import current_caller
from dockyard.auth.routes import OPERATORS, READING_OPERATORS
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.connection import Connection
from dockyard.errors import ConflictError, NotFoundError
from dockyard.http.json_bodies import PageToken, RequestBody, ResponseBody, StrictJsonRoute
from dockyard.http.page_tokens import MAX_PAGE_SIZE, PAGE_SIZE, decode_page_token, encode_page_token
from dockyard.jobs.table import promote_successors
from dockyard.messaging.event_queue import SUBJECT_SQL, TYPE_SQL
from dockyard.validation import JUSTIFICATION, KEYWORD, MESSAGE_ID, invalid_fields_error

MAX_ID = 2**63 - 1
# The values of the column `parked` that each state filter selects.
PARKED_BY_STATE = {"": [True, False], "dead-lettered": [True], "deferred": [False]}

_ROW_ID = bindparam("message_id", type_=BigInteger)
_AUDIT_PARAMS = [
    bindparam(name, type_=Text) for name in ("action_type", "operator", "justification", "evidence")
]

# A command that fails to cancel a pending action is shown as that action, because an operator resolves it by stating
# the action's outcome.
_JOB_AS_MESSAGE = f"""
    id AS message_id, replace(split_part(kind, ':', 1), 'external', 'delivery') AS kind,
    substr(kind, strpos(kind, ':') + 1) AS handler, coalesce(attributes->>'subject', {SUBJECT_SQL}) AS subject,
    coalesce({TYPE_SQL},
             (SELECT max(step || ' ' || calls.kind) FROM dockyard.external_calls AS calls
               WHERE (transaction_id, step) = (attributes->>'subject', attributes->>'step')),
             split_part(kind, ':', 2)) AS type,
    coalesce(attributes->>'id', '') AS event_id, attributes->>'step' AS step, attributes->>'operation' AS operation
"""  # noqa: S608  (a constant)
_HAS_FAILED_KEY = """
    EXISTS (SELECT FROM dockyard.jobs AS first_of_key
             WHERE (kind, key) = (jobs.kind, jobs.key) AND due_at IS NOT NULL AND error <> '')
"""
SELECT_PAGE = text(
    f"""
    SELECT message_id::text, kind, handler, subject, type, event_id, error, failures, scheduled_at AS since,
           CASE WHEN parked THEN 'dead-lettered' ELSE 'deferred' END AS state,
           extract(epoch FROM now() - scheduled_at)::float8 AS age_seconds
      FROM (SELECT {_JOB_AS_MESSAGE}, parked, error, failures, scheduled_at FROM dockyard.jobs
             WHERE id > :after AND parked = ANY(:parked) AND scheduled_at <= now()
               AND (error <> '' OR attributes ? 'stream' AND {_HAS_FAILED_KEY}) ORDER BY id LIMIT :limit) AS failed
     ORDER BY failed.message_id
    """  # noqa: S608  (a constant)
).bindparams(bindparam("after", type_=BigInteger), bindparam("limit", type_=Integer))

# The fields of `DeadLetterAuditEntryOut`.
_ACTION_COLUMNS = """
    action_id::text, action_type, message->>'message_id' AS message_id, message->>'kind' AS kind,
    message->>'subject' AS subject, message->>'type' AS type, operator, justification, evidence, at
"""
_RECORD_ACTION = f"""
    INSERT INTO dockyard.message_actions (action_type, operator, justification, evidence, message)
    SELECT :action_type, :operator, :justification, :evidence, to_jsonb(job) FROM job
    RETURNING {_ACTION_COLUMNS}
"""  # noqa: S608  (a constant)


def _with_audit_entry(statement: str) -> TextClause:
    return text(f"WITH job AS ({statement}) {_RECORD_ACTION}").bindparams(_ROW_ID, *_AUDIT_PARAMS)


# Only the first message of a subject can be a dead letter. Later messages stay queued behind it, in order.
RETRY = _with_audit_entry(
    f"""
        UPDATE dockyard.jobs SET parked = false, failures = 0, failing_since = NULL, scheduled_at = now(),
               due_at = CASE WHEN due_at IS NOT NULL THEN now() END
         WHERE id = :message_id AND parked RETURNING {_JOB_AS_MESSAGE}
        """  # noqa: S608
)
SKIP = _with_audit_entry(
    f"DELETE FROM dockyard.jobs WHERE id = :message_id AND parked RETURNING {_JOB_AS_MESSAGE}"  # noqa: S608
)
RECORD_CALL_ACTION = _with_audit_entry(
    f"SELECT {_JOB_AS_MESSAGE} FROM dockyard.jobs WHERE id = :message_id AND error <> ''"  # noqa: S608
)
RENEW_CALL_KEY = text(
    "UPDATE dockyard.external_calls SET first_attempted_at = NULL WHERE job_id = :message_id"
).bindparams(_ROW_ID)
# Without its table, the id in ORDER BY would be the selected text, in which "9" follows "10".
SELECT_ACTIONS = text(
    f"""
    SELECT {_ACTION_COLUMNS} FROM dockyard.message_actions
     WHERE action_id < :before ORDER BY message_actions.action_id DESC LIMIT :limit
    """  # noqa: S608  (a constant)
).bindparams(bindparam("before", type_=BigInteger), bindparam("limit", type_=Integer))
SELECT_KEY = text("SELECT kind, key FROM dockyard.jobs WHERE id = :message_id").bindparams(_ROW_ID)

JobCategory = Literal["timer", "schedule", "event", "delivery", "call", "hold", "wake", "sweep"]
MessageActionType = Literal["retry", "skip", "took-effect", "no-effect"]
MessageId = Annotated[
    str, MESSAGE_ID, Field(description="The `message_id` of a dead letter.", examples=["1"])
]
StateFilter = Annotated[
    str,
    KEYWORD.optional,
    Query(
        description="The state to filter by. Empty lists both.",
        json_schema_extra={"enum": list(PARKED_BY_STATE)},
    ),
]
PageSize = Annotated[int, Query(ge=1, le=MAX_PAGE_SIZE)]


class DeadLetterActionIn(RequestBody):
    """A request body for an action on a dead letter, with the operator's justification for the audit log."""

    justification: Annotated[
        str,
        JUSTIFICATION,
        Field(description="The reason, for the audit log.", examples=["The outage is over."]),
    ]


class RetryDeadLetterIn(DeadLetterActionIn):
    """A request body for retrying a dead letter. An outside call whose key has expired also needs evidence."""

    evidence: Annotated[
        str,
        JUSTIFICATION.optional,
        Field(
            description="Evidence that an outside call has had no effect. Its key's lifetime then starts again."
        ),
    ] = ""


class SkipDeadLetterIn(DeadLetterActionIn):
    """A request body for discarding a dead letter, with evidence that doing so loses nothing."""

    evidence: Annotated[
        str,
        JUSTIFICATION,
        Field(
            description="Evidence that skipping the message loses nothing.",
            examples=["Applied by hand, ticket 4711."],
        ),
    ]


class DeferredMessageOut(ResponseBody):
    """A response body that describes a job that has failed, or an event that waits behind one.

    A `deferred` job is retried automatically. A `dead-lettered` one needs an operator. `handler` names what runs it: a
    command, a schedule, a consumer group, an external subscriber or an action.
    """

    message_id: str
    kind: JobCategory
    handler: str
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
    action_type: MessageActionType
    message_id: str
    kind: JobCategory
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


async def record_action(
    connection: Connection,
    statement: TextClause,
    action_type: str,
    message_id: int,
    body: DeadLetterActionIn,
) -> DeadLetterAuditEntryOut:
    """Run `RETRY`, `SKIP` or `RECORD_CALL_ACTION`, which logs the current caller's action, and return the log entry.

    Raises:
        NotFoundError: If there is no dead letter with this id.
    """
    values = {
        "message_id": message_id,
        "action_type": action_type,
        "operator": current_caller().subject,
        **body.model_dump(include={"justification", "evidence"}),
    }

    rows = await connection.execute(statement, values)
    if not rows:
        raise NotFoundError(f"no dead letter has the id {message_id}")
    return DeadLetterAuditEntryOut.model_validate(rows[0])


async def retry_dead_letter(
    connection: Connection, message_id: int, body: RetryDeadLetterIn
) -> DeadLetterAuditEntryOut:
    """Queue a dead letter again, and log the action. Raises the errors of `record_action`."""
    if body.evidence:
        await connection.execute(RENEW_CALL_KEY, {"message_id": message_id})
    return await record_action(connection, RETRY, "retry", message_id, body)


async def skip_dead_letter(
    connection: Connection, message_id: int, body: SkipDeadLetterIn
) -> DeadLetterAuditEntryOut:
    """Delete a dead letter, and log the action. Also raises `ConflictError` for an outside call."""
    keys = await connection.execute(SELECT_KEY, {"message_id": message_id})
    if any(kind.startswith("call:") for kind, _ in keys):
        raise ConflictError(
            f"{message_id} is an outside call, which cannot be skipped: retry or resolve it"
        )

    entry = await record_action(connection, SKIP, "skip", message_id, body)
    for kind, key in keys:
        await promote_successors(connection, kind, [key])
    return entry


def dead_letter_router(get_context: Callable[[], FrameworkContext]) -> APIRouter:
    """Create the admin routes under `/v1/messages` that list, retry and skip dead letters."""
    routes = APIRouter(prefix="/v1/messages", tags=["messages"], route_class=StrictJsonRoute)

    @routes.get("", dependencies=READING_OPERATORS)
    async def list_messages(
        state: StateFilter = "", page_size: PageSize = PAGE_SIZE, page_token: PageToken = ""
    ) -> DeferredMessagePageOut:
        """List the failing timers, events, deliveries, outside calls and other jobs, oldest first."""
        if state not in PARKED_BY_STATE:
            raise invalid_fields_error(
                {"state": f"must be dead-lettered, deferred or empty, not {state[:40]!r}"}
            )

        after = decode_page_token(page_token, "messages", state, is_key=MESSAGE_ID.is_valid)
        params = {"after": int(after or 0), "parked": PARKED_BY_STATE[state], "limit": page_size}
        async with get_context().database.read() as connection:
            rows = await connection.execute(SELECT_PAGE, params)
            items = DeferredMessageOut.from_objects(rows)

        last = items[-1].message_id if len(items) == page_size else ""
        return DeferredMessagePageOut(
            messages=items, next_page_token=encode_page_token(last, "messages", state)
        )

    @routes.get("/actions", dependencies=READING_OPERATORS)
    async def list_message_actions(
        page_size: PageSize = PAGE_SIZE, page_token: PageToken = ""
    ) -> DeadLetterAuditPageOut:
        """List the operators' actions on dead letters, newest first."""
        before = decode_page_token(page_token, "message-actions", is_key=MESSAGE_ID.is_valid)
        params = {"before": int(before or MAX_ID), "limit": page_size}
        async with get_context().database.read() as connection:
            rows = await connection.execute(SELECT_ACTIONS, params)
            items = DeadLetterAuditEntryOut.from_objects(rows)

        last = items[-1].action_id if len(items) == page_size else ""
        return DeadLetterAuditPageOut(
            actions=items, next_page_token=encode_page_token(last, "message-actions")
        )

    @routes.post("/{message_id}/retry", dependencies=OPERATORS)
    async def retry_message(
        message_id: MessageId, body: RetryDeadLetterIn
    ) -> DeadLetterAuditEntryOut:
        """Retry a dead letter. Once it is applied, the messages queued behind it are processed."""
        async with get_context().database.transaction() as connection:
            return await retry_dead_letter(connection, int(message_id), body)

    @routes.post("/{message_id}/skip", dependencies=OPERATORS)
    async def skip_message(
        message_id: MessageId, body: SkipDeadLetterIn
    ) -> DeadLetterAuditEntryOut:
        """Discard a dead letter without applying it. The audit log keeps its description and the evidence."""
        async with get_context().database.transaction() as connection:
            return await skip_dead_letter(connection, int(message_id), body)

    return routes
