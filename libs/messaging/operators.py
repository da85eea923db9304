"""What operators see of waiting messages, and do to parked ones: each with who, why, and what was given up."""

from collections.abc import Mapping, Sequence
from typing import Any

from sqlalchemy import BigInteger, Integer, Text, TextClause, bindparam, text

from libs.edge.messages import PARKED, WAITING, DeferredMessage, MessageAction, Reason
from libs.kernel.errors import Invalid, NotFound
from libs.runtime.database import Database

_PLACE = bindparam("message_id", type_=BigInteger)
_WORDS = [bindparam(name, type_=Text) for name in ("action_type", "operator", "justification", "evidence")]

PAGE = text(
    """
    SELECT message_id::text, consumer_group, subject, type, event_id, CASE WHEN parked THEN 'dead-lettered' ELSE 'deferred' END,
           error, failures, deferred_at, extract(epoch FROM now() - deferred_at)::float8
      FROM deferred_messages WHERE message_id > :after AND parked = ANY(:parked) ORDER BY message_id LIMIT :limit
    """
).bindparams(bindparam("after", type_=BigInteger), bindparam("limit", type_=Integer))

# Only the first message of a subject is ever parked: what waits behind it keeps its place.
_BY_AND_WHY = """
    INSERT INTO message_actions (action_type, operator, justification, evidence, message, data)
    SELECT :action_type, :operator, :justification, :evidence, to_jsonb(done) - 'data', done.data FROM done
    RETURNING action_id::text, action_type, message->>'message_id', message->>'consumer_group', message->>'subject',
              message->>'type', operator, justification, evidence, at
"""
RETRY = text(
    f"""
    WITH done AS (
        UPDATE deferred_messages SET parked = false, failures = 0 WHERE message_id = :message_id AND parked RETURNING *)
    {_BY_AND_WHY}
    """  # noqa: S608  (a constant)
).bindparams(_PLACE, *_WORDS)
SKIP = text(
    f"""
    WITH done AS (DELETE FROM deferred_messages WHERE message_id = :message_id AND parked RETURNING *)
    {_BY_AND_WHY}
    """  # noqa: S608  (a constant)
).bindparams(_PLACE, *_WORDS)
ACTIONS = text(
    """
    SELECT action_id::text, action_type, message->>'message_id', message->>'consumer_group', message->>'subject', message->>'type',
           operator, justification, evidence, at
      FROM message_actions WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit
    """
).bindparams(bindparam("before", type_=BigInteger), bindparam("limit", type_=Integer))
NUMBER_MAX = 2**63 - 1


class PostgresWaitingMessages:
    """The desk of one service, on its own database."""

    def __init__(self, database: Database) -> None:
        self._database = database

    async def page(self, state: str, limit: int, after: str) -> Sequence[DeferredMessage]:
        parked = {PARKED: [True], WAITING: [False]}.get(state, [True, False])
        values = {"after": _number(after or "0"), "parked": parked, "limit": limit}
        return [DeferredMessage(*row) for row in await self._rows(PAGE, values)]

    async def actions(self, limit: int, before: str) -> Sequence[MessageAction]:
        values = {"before": _number(before or str(NUMBER_MAX)), "limit": limit}
        return [MessageAction(*row) for row in await self._rows(ACTIONS, values)]

    async def retry(self, message_id: str, reason: Reason) -> MessageAction:
        return await self._act(RETRY, "retry", message_id, reason)

    async def skip(self, message_id: str, reason: Reason) -> MessageAction:
        if not reason.evidence.strip():
            raise Invalid("a message is skipped only with evidence that nothing is lost with it")
        return await self._act(SKIP, "skip", message_id, reason)

    async def _act(self, statement: TextClause, action_type: str, message_id: str, reason: Reason) -> MessageAction:
        values = {
            "message_id": _number(message_id),
            "action_type": action_type,
            "operator": reason.operator,
            "justification": reason.justification,
            "evidence": reason.evidence,
        }
        rows = await self._rows(statement, values)
        if not rows:
            raise NotFound(f"no message {message_id} is parked")
        return MessageAction(*rows[0])

    async def _rows(self, statement: TextClause, values: Mapping[str, object]) -> Sequence[Any]:
        async with self._database.read() as connection:
            return await connection.execute(statement, values)


def _number(text_: str) -> int:
    """Raises Invalid."""
    if not (text_.isascii() and text_.isdecimal() and int(text_) <= NUMBER_MAX):
        raise Invalid(f"{text_[:40]!r} is not a message's id")
    return int(text_)
