"""The choreographed saga's event handler: it applies a service's rule to an event and publishes the outcome.

There is no coordinator. Each rule (`libs.choreography.rules`) names the event that triggers it, the effect to apply,
and the events to publish on success and on rejection. A rejection event triggers the previous service's compensation.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Generic, TypeVar

from libs.choreography.events import Reaction, concerns, outgoing, reactions, said
from libs.choreography.rounds import rounds
from libs.choreography.rules import Part
from libs.kernel.errors import DockyardError, Invalid, Refused
from libs.messaging.event import Delivery, OutgoingEvent
from libs.messaging.outbox import Outbox
from libs.messaging.stragglers import AfterCommit
from libs.runtime.clock import Clock, Ids
from libs.runtime.connection import Connection
from libs.telemetry.tracing import record_error

C = TypeVar("C")
R = TypeVar("R")

# The command of each effect that the part's rules name. Raises Invalid for what could never be done.
Effects = Mapping[str, Callable[[Reaction], C]]


class UndoRefused(Exception):
    """A checkout goes back and what was done for it cannot be taken back."""


class Announcer:
    """Makes the events that a service says about checkouts."""

    def __init__(self, part: Part, clock: Clock, ids: Ids) -> None:
        self._source = f"/services/{part.service}"
        self._clock = clock
        self._ids = ids

    def events(self, outcomes: Sequence[tuple[Reaction, object, Mapping[str, Any]]]) -> list[OutgoingEvent]:
        """What is said after each outcome, with these fields beside what the next service has to know.

        Raises UndoRefused, and an outcome that is an error and no answer.
        """
        return [event for one in outcomes if (event := self._event(*one)) is not None]

    def _event(self, reaction: Reaction, outcome: object, fields: Mapping[str, Any]) -> OutgoingEvent | None:
        if isinstance(outcome, Refused) and not reaction.rule.refused:
            raise UndoRefused(f"{reaction.order_id}: {reaction.rule.effect} was refused: {outcome.message}")
        at = self._clock.now()
        message = said(reaction, outcome, at, **fields)
        return outgoing(message, self._source, at, reaction.traceparent, self._ids.new) if message is not None else None


def commands_of(effects: Effects[C], asked: Sequence[Reaction]) -> list[C | Refused]:
    """What each event asks for; what could never be done is refused, as everything else is that cannot be done."""
    return [_command_of(effects, reaction) for reaction in asked]


def _command_of(effects: Effects[C], reaction: Reaction) -> C | Refused:
    try:
        return effects[reaction.rule.effect](reaction)
    except Invalid as error:
        return Refused(error.message, code=error.code)


class Reactor(Generic[C, R]):
    """Has the effects that the events of checkouts call for, and says what came of them, in one transaction.

    `execute` has them; `fields` are what the next service is told of an answer. `publish` is called after the commit.
    """

    def __init__(
        self,
        part: Part,
        effects: Effects[C],
        execute: Callable[[Connection, Sequence[C]], Awaitable[Sequence[R | DockyardError]]],
        announcer: Announcer,
        publish: Callable[[], None],
        fields: Callable[[R], Mapping[str, Any]] = lambda _: {},
    ) -> None:
        self.group = f"{part.service}-checkouts"
        self.concerns = partial(concerns, part)
        self._part = part
        self._effects = effects
        self._execute = execute
        self._announcer = announcer
        self._publish = publish
        self._fields = fields

    async def apply(self, connection: Connection, deliveries: Sequence[Delivery]) -> AfterCommit:
        """Raises UndoRefused, DecodeError, and what the database says when the same may be tried again."""
        rejections: list[tuple[Reaction, Refused]] = []
        for together in rounds(deliveries):
            asked = reactions(self._part, together)
            outcomes = await self._outcomes(connection, commands_of(self._effects, asked))
            told = [
                (reaction, outcome, {} if isinstance(outcome, DockyardError) else self._fields(outcome))
                for reaction, outcome in zip(asked, outcomes, strict=True)
            ]
            await Outbox(connection).add(self._announcer.events(told))
            rejections += [(reaction, outcome) for reaction, outcome, _ in told if isinstance(outcome, Refused)]
        return partial(self._committed, rejections)

    def _committed(self, rejections: Sequence[tuple[Reaction, Refused]]) -> None:
        """Mark rejections in the trace only now: a transaction that is retried may have another outcome."""
        for reaction, rejection in rejections:
            record_error(reaction.span, rejection)
        self._publish()

    async def _outcomes(self, connection: Connection, commands: Sequence[C | Refused]) -> list[R | DockyardError]:
        had = iter(await self._execute(connection, [one for one in commands if not isinstance(one, Refused)]))
        return [one if isinstance(one, Refused) else next(had) for one in commands]
