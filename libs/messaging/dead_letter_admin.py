"""What operators see of waiting messages, and do to parked ones: each with who, why, and what was given up."""

from collections.abc import Mapping, Sequence
from typing import Any

from sqlalchemy import BigInteger, Integer, Text, TextClause, bindparam, text

from libs.edge.dead_letters import PARKED, WAITING, AuditInfo, DeferredMessage, MessageAction
from libs.kernel.errors import InvalidRequestError, NotFoundError
from libs.runtime.database import Database

_ROW_ID = bindparam("message_id", type_=BigInteger)
_AUDIT_PARAMS = [bindparam(name, type_=Text) for name in ("action_type", "operator", "justification", "evidence")]

SELECT_PAGE = text(
    """
    SELECT message_id::text, consumer_group, subject, type, event_id, CASE WHEN parked THEN 'dead-lettered' ELSE 'deferred' END,
           error, failures, deferred_at, extract(epoch FROM now() - deferred_at)::float8
      FROM deferred_messages WHERE message_id > :after AND parked = ANY(:parked) ORDER BY message_id LIMIT :limit
    """
).bindparams(bindparam("after", type_=BigInteger), bindparam("limit", type_=Integer))

# Only the first message of a subject is ever parked: what waits behind it keeps its place.
_RECORD_ACTION = """
    INSERT INTO message_actions (action_type, operator, justification, evidence, message, data)
    SELECT :action_type, :operator, :justification, :evidence, to_jsonb(done) - 'data', done.data FROM done
    RETURNING action_id::text, action_type, message->>'message_id', message->>'consumer_group', message->>'subject',
              message->>'type', operator, justification, evidence, at
"""
RETRY = text(
    f"""
    WITH done AS (
        UPDATE deferred_messages SET parked = false, failures = 0 WHERE message_id = :message_id AND parked RETURNING *)
    {_RECORD_ACTION}
    """  # noqa: S608  (a constant)
).bindparams(_ROW_ID, *_AUDIT_PARAMS)
SKIP = text(
    f"""
    WITH done AS (DELETE FROM deferred_messages WHERE message_id = :message_id AND parked RETURNING *)
    {_RECORD_ACTION}
    """  # noqa: S608  (a constant)
).bindparams(_ROW_ID, *_AUDIT_PARAMS)
SELECT_ACTIONS = text(
    """
    SELECT action_id::text, action_type, message->>'message_id', message->>'consumer_group', message->>'subject', message->>'type',
           operator, justification, evidence, at
      FROM message_actions WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
).bindparams(bindparam("before", type_=BigInteger), bindparam("limit", type_=Integer))
ID_MAX = 2**63 - 1


class PostgresDeadLetterAdmin:
    """The desk of one service, on its own database."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def list_messages(self, state: str, limit: int, after: str) -> Sequence[DeferredMessage]:
        parked = {PARKED: [True], WAITING: [False]}.get(state, [True, False])
        params = {"after": _parse_id(after or "0"), "parked": parked, "limit": limit}
        return [DeferredMessage(*row) for row in await self._fetch_rows(SELECT_PAGE, params)]

    async def list_actions(self, limit: int, before: str) -> Sequence[MessageAction]:
        params = {"before": _parse_id(before or str(ID_MAX)), "limit": limit}
        return [MessageAction(*row) for row in await self._fetch_rows(SELECT_ACTIONS, params)]

    async def retry(self, message_id: str, audit_info: AuditInfo) -> MessageAction:
        return await self._apply_action(RETRY, "retry", message_id, audit_info)

    async def skip(self, message_id: str, audit_info: AuditInfo) -> MessageAction:
        if not audit_info.evidence.strip():
            raise InvalidRequestError("a message is skipped only with evidence that nothing is lost with it")
        return await self._apply_action(SKIP, "skip", message_id, audit_info)

    async def _apply_action(
        self, statement: TextClause, action_type: str, message_id: str, audit: AuditInfo
    ) -> MessageAction:
        params = {
            "message_id": _parse_id(message_id),
            "action_type": action_type,
            "operator": audit.operator,
            "justification": audit.justification,
            "evidence": audit.evidence,
        }
        rows = await self._fetch_rows(statement, params)
        if not rows:
            raise NotFoundError(f"no message {message_id} is parked")
        return MessageAction(*rows[0])

    async def _fetch_rows(self, statement: TextClause, params: Mapping[str, object]) -> Sequence[Any]:
        async with self._database.read() as connection:
            return await connection.execute(statement, params)


def _parse_id(value: str) -> int:
    """Raises Invalid."""
    if not (value.isascii() and value.isdecimal() and int(value) <= ID_MAX):
        raise InvalidRequestError(f"{value[:40]!r} is not a message's id")
    return int(value)
