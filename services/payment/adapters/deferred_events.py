"""Deferred events: checkout events that are published only after the payment provider has responded.

One transaction records the incoming event in the inbox and stores a deferred event. A later transaction stores the
provider's result and moves the deferred event to the transactional outbox, so a crash in between loses nothing. See
docs/patterns.md.
"""

from collections.abc import Sequence

from sqlalchemy import text

from dockyard.choreography.event_handler import ResultEventFactory
from dockyard.choreography.event_mapping import MESSAGE_TYPES, RuleMatch
from dockyard.db.batch_sql import bytea_arrays, text_arrays
from dockyard.db.connection import Connection
from dockyard.errors import RejectedError
from dockyard.messaging.outbox import Outbox
from dockyard.participant.barrier import BarrierKey, Operation
from dockyard.runtime.clock import Clock, IdGenerator
from payment.entrypoints.events import RULES

# One row per barrier key: a duplicate that arrives before the payment is settled adds no second event.
INSERT_DEFERRED_EVENTS = text(
    """
    INSERT INTO deferred_events (transaction_id, step, operation, cause, data, traceparent)
    SELECT * FROM unnest(:transaction_ids, :steps, :operations, :causes, :data, :traceparents)
               AS new (transaction_id, step, operation)
    ORDER BY transaction_id COLLATE "C", step COLLATE "C", operation COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*text_arrays("transaction_ids", "steps", "operations", "causes", "traceparents"), *bytea_arrays("data"))
DELETE_DEFERRED_EVENTS = text(
    """
    DELETE FROM deferred_events
     USING unnest(:transaction_ids, :steps, :operations) AS ended (transaction_id, step, operation)
     WHERE (deferred_events.transaction_id, deferred_events.step, deferred_events.operation)
         = (ended.transaction_id, ended.step, ended.operation)
    RETURNING ended.transaction_id, ended.step, ended.operation, cause, data, traceparent
    """
).bindparams(*text_arrays("transaction_ids", "steps", "operations"))


class DeferredEventPublisher:
    """Publisher that adds payment result events to the outbox, at once or after the payment provider has responded.

    It runs in the caller's PostgreSQL transaction.
    """

    def __init__(self, connection: Connection, outbox: Outbox, clock: Clock, ids: IdGenerator) -> None:
        self._connection = connection
        self._outbox = outbox
        self._event_factory = ResultEventFactory(RULES, clock, ids)

    async def defer_events(self, deferred: Sequence[tuple[BarrierKey, RuleMatch]]) -> None:
        if deferred:
            await self._connection.execute(
                INSERT_DEFERRED_EVENTS,
                {
                    **_key_columns([key for key, _ in deferred]),
                    "causes": [rule_match.rule.on for _, rule_match in deferred],
                    "data": [rule_match.event.SerializeToString() for _, rule_match in deferred],
                    "traceparents": [rule_match.traceparent for _, rule_match in deferred],
                },
            )

    async def publish_deferred(self, results: Sequence[tuple[BarrierKey, str | RejectedError]]) -> None:
        if not results:
            return
        results_by_key = dict(results)
        rows = await self._connection.execute(DELETE_DEFERRED_EVENTS, _key_columns(list(results_by_key)))
        await self.publish(
            [
                (
                    _rule_match_from_row(transaction_id, cause, data, traceparent),
                    results_by_key[_key_from_row(transaction_id, step, operation)],
                )
                for transaction_id, step, operation, cause, data, traceparent in rows
            ]
        )

    async def publish(self, outcomes: Sequence[tuple[RuleMatch, str | RejectedError]]) -> None:
        entries = [
            (rule_match, outcome, {} if isinstance(outcome, RejectedError) else {"payment_id": outcome})
            for rule_match, outcome in outcomes
        ]
        await self._outbox.add(self._event_factory.build_events(entries))


def _rule_match_from_row(order_id: str, cause: str, data: bytes, traceparent: str) -> RuleMatch:
    return RuleMatch(RULES.rule_for(cause), MESSAGE_TYPES[cause].FromString(data), order_id, traceparent)


def _key_from_row(transaction_id: str, step: str, operation: str) -> BarrierKey:
    return BarrierKey(transaction_id, step, Operation(operation))


def _key_columns(keys: Sequence[BarrierKey]) -> dict[str, list[str]]:
    return {
        "transaction_ids": [key.transaction_id for key in keys],
        "steps": [key.step for key in keys],
        "operations": [key.operation.value for key in keys],
    }
