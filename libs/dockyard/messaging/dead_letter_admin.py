"""Admin operations on the dead letter queue: list messages, and retry or skip dead letters.

Every action is recorded with its operator, its justification and the description of the message. The payload and the
error are left out, because the log is never purged and they may hold secrets or personal data. See docs/patterns.md.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

from sqlalchemy import BigInteger, Integer, Text, TextClause, bindparam, text

from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import ConflictError, NotFoundError
from dockyard.messaging.dead_letter_types import (
    DEAD_LETTERED,
    DEFERRED,
    DeadLetterAuditEntry,
    DeferredMessage,
    OperatorAuditInfo,
)

_ROW_ID = bindparam("message_id", type_=BigInteger)
_AUDIT_PARAMS = [bindparam(name, type_=Text) for name in ("action_type", "operator", "justification", "evidence")]

# A timer that has failed is shown as a message of the consumer group "timers".
_TIMER_AS_MESSAGE = """
    timer_id AS message_id, 'timers' AS consumer_group, key AS subject, command AS type, '' AS event_id,
    parked, error, failures, due_at AS deferred_at
"""
# So is a call to an outside system, in the group "external calls". A command that fails to cancel a pending action is
# shown as that action, because an operator resolves it by stating the action's outcome.
_CALL_AS_MESSAGE = """
    call_id AS message_id, 'external calls' AS consumer_group, transaction_id AS subject,
    step || ' ' || (SELECT coalesce(max(kind), calls.operation) FROM dockyard.external_calls
                     WHERE (transaction_id, step) = (calls.transaction_id, calls.step)) AS type,
    '' AS event_id, parked, error, failures, created_at AS deferred_at
"""
FORGET_CALL_FAILURES = "parked = false, error = '', failures = 0, own_failures = 0, failing_since = NULL"
SELECT_PAGE = text(
    f"""
    SELECT message_id::text, consumer_group, subject, type, event_id,
           CASE WHEN parked THEN 'dead-lettered' ELSE 'deferred' END,
           error, failures, deferred_at, extract(epoch FROM now() - deferred_at)::float8
      FROM (SELECT message_id, consumer_group, subject, type, event_id, parked, error, failures, deferred_at
              FROM dockyard.deferred_messages
            UNION ALL SELECT {_TIMER_AS_MESSAGE} FROM dockyard.durable_timers WHERE due_at <= now() AND error <> ''
            UNION ALL SELECT {_CALL_AS_MESSAGE} FROM dockyard.external_calls AS calls WHERE error <> '') AS failed
     WHERE message_id > :after AND parked = ANY(:parked) ORDER BY failed.message_id LIMIT :limit
    """  # noqa: S608  (a constant)
).bindparams(bindparam("after", type_=BigInteger), bindparam("limit", type_=Integer))

# Only the first message of a subject can be a dead letter. Later messages stay queued behind it, in order.
_RECORD_ACTION = """
    INSERT INTO dockyard.message_actions (action_type, operator, justification, evidence, message, data)
    SELECT :action_type, :operator, :justification, :evidence, message - 'data' - 'error', '' FROM acted
    RETURNING action_id::text, action_type, message->>'message_id', message->>'consumer_group', message->>'subject',
              message->>'type', operator, justification, evidence, at
"""
RETRY = text(
    f"""
    WITH done AS (
        UPDATE dockyard.deferred_messages SET parked = false, failures = 0
         WHERE message_id = :message_id AND parked RETURNING *
    ), timer AS (
        UPDATE dockyard.durable_timers SET parked = false, failures = 0, due_at = now(), retry_at = NULL
         WHERE timer_id = :message_id AND parked RETURNING {_TIMER_AS_MESSAGE}
    ), call AS (
        UPDATE dockyard.external_calls AS calls SET leased_until = now(), {FORGET_CALL_FAILURES}
         WHERE call_id = :message_id AND parked RETURNING {_CALL_AS_MESSAGE}, step, operation
    ), acted (message) AS (
        SELECT to_jsonb(done) FROM done UNION ALL SELECT to_jsonb(timer) FROM timer
        UNION ALL SELECT to_jsonb(call) FROM call)
    {_RECORD_ACTION}
    """  # noqa: S608  (a constant)
).bindparams(_ROW_ID, *_AUDIT_PARAMS)
SKIP = text(
    f"""
    WITH done AS (DELETE FROM dockyard.deferred_messages WHERE message_id = :message_id AND parked RETURNING *),
         timer AS (DELETE FROM dockyard.durable_timers WHERE timer_id = :message_id AND parked
                   RETURNING {_TIMER_AS_MESSAGE}),
         acted (message) AS (SELECT to_jsonb(done) FROM done UNION ALL SELECT to_jsonb(timer) FROM timer)
    {_RECORD_ACTION}
    """  # noqa: S608  (a constant)
).bindparams(_ROW_ID, *_AUDIT_PARAMS)
RECORD_CALL_ACTION = text(
    f"""
    WITH call AS (SELECT {_CALL_AS_MESSAGE}, step, operation FROM dockyard.external_calls AS calls
                   WHERE call_id = :message_id AND error <> ''),
         acted (message) AS (SELECT to_jsonb(call) FROM call)
    {_RECORD_ACTION}
    """  # noqa: S608  (a constant)
).bindparams(_ROW_ID, *_AUDIT_PARAMS)
SELECT_ACTIONS = text(
    """
    SELECT action_id::text, action_type, message->>'message_id', message->>'consumer_group', message->>'subject',
           message->>'type', operator, justification, evidence, at
      FROM dockyard.message_actions WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
).bindparams(bindparam("before", type_=BigInteger), bindparam("limit", type_=Integer))
SELECT_FAILING_CALL = text(
    "SELECT 1 FROM dockyard.external_calls WHERE call_id = :message_id AND error <> ''"
).bindparams(_ROW_ID)
ID_MAX = 2**63 - 1


class DeadLetterAdmin:
    """The operator's actions on one service's failed messages, timers and outside calls (list, retry, skip)."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def list_messages(self, state: str, limit: int, after: str) -> Sequence[DeferredMessage]:
        """Return a page of failed messages (awaiting retry or dead-lettered), oldest first, optionally by state."""
        parked = {DEAD_LETTERED: [True], DEFERRED: [False]}.get(state, [True, False])
        params = {"after": int(after or 0), "parked": parked, "limit": limit}
        return [DeferredMessage(*row) for row in await self._fetch_rows(SELECT_PAGE, params)]

    async def list_actions(self, limit: int, before: str) -> Sequence[DeadLetterAuditEntry]:
        """Return a page of the actions that operators have taken on dead letters, newest first."""
        params = {"before": int(before or ID_MAX), "limit": limit}
        return [DeadLetterAuditEntry(*row) for row in await self._fetch_rows(SELECT_ACTIONS, params)]

    async def retry(self, message_id: str, audit_info: OperatorAuditInfo) -> DeadLetterAuditEntry:
        """Requeue a dead letter with its failure count reset, and record the operator's action.

        Raises:
            NotFoundError: If there is no dead letter with this id.
        """
        return await self._apply_action(RETRY, "retry", message_id, audit_info)

    async def skip(self, message_id: str, audit_info: OperatorAuditInfo) -> DeadLetterAuditEntry:
        """Remove a dead letter from the queue without applying it, and record the operator's action.

        Raises:
            NotFoundError: If there is no dead letter with this id.
            ConflictError: If the id is that of an outside call.
        """
        return await self._apply_action(SKIP, "skip", message_id, audit_info)

    async def _apply_action(
        self, statement: TextClause, action_type: str, message_id: str, audit: OperatorAuditInfo
    ) -> DeadLetterAuditEntry:
        async with self._database.read() as connection:
            return await _record_action(connection, statement, action_type, int(message_id), audit)

    async def _fetch_rows(self, statement: TextClause, params: Mapping[str, object]) -> Sequence[Any]:
        async with self._database.read() as connection:
            return await connection.execute(statement, params)


async def record_call_action(
    connection: Connection, call_id: int, action_type: str, audit: OperatorAuditInfo
) -> DeadLetterAuditEntry:
    """Log an operator's action on a failing outside call. Raises `NotFoundError` if it no longer fails."""
    return await _record_action(connection, RECORD_CALL_ACTION, action_type, call_id, audit)


async def _record_action(
    connection: Connection, statement: TextClause, action_type: str, message_id: int, audit: OperatorAuditInfo
) -> DeadLetterAuditEntry:
    params = {"message_id": message_id, "action_type": action_type, **asdict(audit)}
    rows = await connection.execute(statement, params)
    if not rows:
        if statement is SKIP and await connection.execute(SELECT_FAILING_CALL, {"message_id": message_id}):
            raise ConflictError(f"{message_id} is an outside call, which cannot be skipped: retry or resolve it")
        raise NotFoundError(f"no dead letter has the id {message_id}")
    return DeadLetterAuditEntry(*rows[0])
