"""The audit log of operators' actions, which also makes them idempotent."""

from dataclasses import asdict, replace
from typing import Any

from sqlalchemy import text

from dockyard.db.connection import Connection
from dockyard.errors import IdempotencyKeyReusedError
from dockyard.runtime.request_context import callers_key
from dockyard.saga.admin.types import OperatorAction, OperatorActionType, OperatorRequest

# A concurrent request with the same key waits here until the first one ends.
INSERT = text(
    """
    INSERT INTO operator_actions
           (action_id, idempotency_key, fingerprint, transaction_id, action_type, step, operator, justification,
            evidence, outcome, rejected, at, forced, records)
    VALUES (:action_id, :key, :fingerprint, :transaction_id, :action_type, :step, :operator, :justification,
            :evidence, :outcome, :rejected, :at, :forced, :records)
    ON CONFLICT DO NOTHING
    """
)
UPDATE_OUTCOME = text("UPDATE operator_actions SET step = :step, outcome = :outcome WHERE action_id = :action_id")

_SELECT = """
    SELECT action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at, forced,
           records, fingerprint FROM operator_actions
"""
SELECT_BY_KEY = text(_SELECT + "WHERE idempotency_key = :key AND NOT rejected")
SELECT_PAGE = text(_SELECT + "WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit")
SELECT_PAGE_OF_TRANSACTION = text(
    _SELECT + "WHERE transaction_id = :transaction_id AND action_id < :before ORDER BY action_id DESC LIMIT :limit"
)
# Sorts after every action id.
ACTION_ID_MAX = "act_~"


async def claim(connection: Connection, request: OperatorRequest, draft: OperatorAction) -> OperatorAction | None:
    """Insert an action and return None, or return the action that was accepted with the same key before.

    Raises:
        IdempotencyKeyReusedError: If the key was used with a different request.
    """
    if await _insert(connection, request, draft, rejected=False):
        return None
    *columns, fingerprint = (await connection.execute(SELECT_BY_KEY, {"key": callers_key(request.key)})).one()
    if fingerprint != request.fingerprint:
        raise IdempotencyKeyReusedError("this Idempotency-Key was used with a different request; use a new key")
    return _to_action(columns)


async def store_outcome(connection: Connection, action: OperatorAction) -> None:
    """Complete the row that `claim` inserted."""
    await connection.execute(
        UPDATE_OUTCOME, {"step": action.step, "outcome": action.outcome, "action_id": action.action_id}
    )


async def store_rejection(connection: Connection, request: OperatorRequest, action: OperatorAction) -> None:
    """Record a rejected action."""
    await _insert(connection, request, action, rejected=True)


async def list_newest(connection: Connection, transaction_id: str, before: str, limit: int) -> list[OperatorAction]:
    """Return actions with ids below `before`, newest first. Empty arguments select everything."""
    params = {"before": before or ACTION_ID_MAX, "limit": limit}
    if transaction_id:
        rows = await connection.execute(SELECT_PAGE_OF_TRANSACTION, {**params, "transaction_id": transaction_id})
    else:
        rows = await connection.execute(SELECT_PAGE, params)
    return [_to_action(columns) for *columns, _ in rows]


async def _insert(connection: Connection, request: OperatorRequest, action: OperatorAction, *, rejected: bool) -> int:
    values = {
        **asdict(action),
        "key": callers_key(request.key),
        "fingerprint": request.fingerprint,
        "rejected": rejected,
    }
    return await connection.count(INSERT, values)


def _to_action(columns: list[Any]) -> OperatorAction:
    action = OperatorAction(*columns)
    return replace(action, action_type=OperatorActionType(action.action_type))
