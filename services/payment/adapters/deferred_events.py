"""Events that are owed: what an effect calls for was asked of the card processor, and is said once that has ended.

Inbox and debt are one transaction, the end of the payment and the event are another: between them nothing is lost.
"""

from collections.abc import Sequence

from sqlalchemy import text

from libs.choreography.events import MESSAGES, Reaction
from libs.choreography.reactor import Announcer
from libs.kernel.errors import Refused
from libs.messaging.outbox import Outbox
from libs.participant.barrier import Key, Operation
from libs.runtime.clock import Clock, Ids
from libs.runtime.connection import Connection
from libs.runtime.sql import binaries, texts
from services.payment.choreography import PART

# One debt for each effect: who asks again before it has ended gets the one answer.
OWE = text(
    """
    INSERT INTO deferred_events (transaction_id, step, operation, cause, data, traceparent)
    SELECT * FROM unnest(:transaction_ids, :steps, :operations, :causes, :data, :traceparents)
               AS new (transaction_id, step, operation)
    ORDER BY transaction_id COLLATE "C", step COLLATE "C", operation COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*texts("transaction_ids", "steps", "operations", "causes", "traceparents"), *binaries("data"))
PAY = text(
    """
    DELETE FROM deferred_events
     USING unnest(:transaction_ids, :steps, :operations) AS ended (transaction_id, step, operation)
     WHERE (deferred_events.transaction_id, deferred_events.step, deferred_events.operation)
         = (ended.transaction_id, ended.step, ended.operation)
    RETURNING ended.transaction_id, ended.step, ended.operation, cause, data, traceparent
    """
).bindparams(*texts("transaction_ids", "steps", "operations"))


class OwedEvents:
    """Owes and says, on the caller's connection, inside the caller's transaction."""

    def __init__(self, connection: Connection, outbox: Outbox, clock: Clock, ids: Ids) -> None:
        self._connection = connection
        self._outbox = outbox
        self._announcer = Announcer(PART, clock, ids)

    async def owe(self, owed: Sequence[tuple[Key, Reaction]]) -> None:
        """Remembers what is to be said of each effect when it has ended."""
        if owed:
            await self._connection.execute(
                OWE,
                {
                    **_columns([key for key, _ in owed]),
                    "causes": [reaction.rule.on for _, reaction in owed],
                    "data": [reaction.event.SerializeToString() for _, reaction in owed],
                    "traceparents": [reaction.traceparent for _, reaction in owed],
                },
            )

    async def say(self, answered: Sequence[tuple[Key, str | Refused]]) -> None:
        if not answered:
            return
        outcomes = dict(answered)
        rows = await self._connection.execute(PAY, _columns(list(outcomes)))
        await self.announce(
            [
                (_reaction(transaction_id, cause, data, traceparent), outcomes[_key(transaction_id, step, operation)])
                for transaction_id, step, operation, cause, data, traceparent in rows
            ]
        )

    async def announce(self, outcomes: Sequence[tuple[Reaction, str | Refused]]) -> None:
        """Says what came of each event: a payment's id, or a refusal. Raises UndoRefused."""
        told = [(reaction, one, {} if isinstance(one, Refused) else {"payment_id": one}) for reaction, one in outcomes]
        await self._outbox.add(self._announcer.events(told))


def _reaction(order_id: str, cause: str, data: bytes, traceparent: str) -> Reaction:
    return Reaction(PART.on(cause), MESSAGES[cause].FromString(data), order_id, traceparent)


def _key(transaction_id: str, step: str, operation: str) -> Key:
    return Key(transaction_id, step, Operation(operation))


def _columns(keys: Sequence[Key]) -> dict[str, list[str]]:
    return {
        "transaction_ids": [key.transaction_id for key in keys],
        "steps": [key.step for key in keys],
        "operations": [key.operation.value for key in keys],
    }
