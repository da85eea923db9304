"""The choreographed saga's event handler: it applies a service's rule to an event and publishes the outcome.

There is no coordinator. Each rule (`libs.choreography.rules`) names the event that triggers it, the effect to apply,
and the events to publish on success and on rejection. A rejection event triggers the previous service's compensation.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Generic, TypeVar

from libs.choreography.events import RuleMatch, match_rules, result_event, should_handle, to_outgoing_event
from libs.choreography.key_ordering import split_by_key
from libs.choreography.rules import ServiceRules
from libs.kernel.errors import DockyardError, InvalidRequestError, RejectedError
from libs.messaging.event import Delivery, OutgoingEvent
from libs.messaging.outbox import Outbox
from libs.messaging.redelivery import AfterCommit
from libs.runtime.clock import Clock, IdGenerator
from libs.runtime.connection import Connection
from libs.telemetry.tracing import record_error

C = TypeVar("C")
R = TypeVar("R")

# The command of each effect that the part's rules name. Raises Invalid for what could never be done.
CommandBuilders = Mapping[str, Callable[[RuleMatch], C]]


class CompensationRejectedError(Exception):
    """A checkout goes back and what was done for it cannot be taken back."""


class EventFactory:
    """Makes the events that a service says about checkouts."""

    def __init__(self, service_rules: ServiceRules, clock: Clock, ids: IdGenerator) -> None:
        self._source = f"/services/{service_rules.service}"
        self._clock = clock
        self._ids = ids

    def build_events(self, outcomes: Sequence[tuple[RuleMatch, object, Mapping[str, Any]]]) -> list[OutgoingEvent]:
        """What is said after each outcome, with these fields beside what the next service has to know.

        Raises UndoRefused, and an outcome that is an error and no answer.
        """
        return [event for item in outcomes if (event := self._build_event(*item)) is not None]

    def _build_event(self, rule_match: RuleMatch, outcome: object, fields: Mapping[str, Any]) -> OutgoingEvent | None:
        if isinstance(outcome, RejectedError) and not rule_match.rule.on_rejection:
            raise CompensationRejectedError(
                f"{rule_match.order_id}: {rule_match.rule.effect} was refused: {outcome.message}"
            )
        at = self._clock.now()
        message = result_event(rule_match, outcome, at, **fields)
        return (
            to_outgoing_event(message, self._source, at, rule_match.traceparent, self._ids.new)
            if message is not None
            else None
        )


def build_commands(command_builders: CommandBuilders[C], matches: Sequence[RuleMatch]) -> list[C | RejectedError]:
    """What each event asks for; what could never be done is refused, as everything else is that cannot be done."""
    return [_build_command(command_builders, rule_match) for rule_match in matches]


def _build_command(command_builders: CommandBuilders[C], rule_match: RuleMatch) -> C | RejectedError:
    try:
        return command_builders[rule_match.rule.effect](rule_match)
    except InvalidRequestError as error:
        return RejectedError(error.message, code=error.code)


class ChoreographyHandler(Generic[C, R]):
    """Has the effects that the events of checkouts call for, and says what came of them, in one transaction.

    `execute` has them; `fields` are what the next service is told of an answer. `publish` is called after the commit.
    """

    def __init__(
        self,
        service_rules: ServiceRules,
        command_builders: CommandBuilders[C],
        execute: Callable[[Connection, Sequence[C]], Awaitable[Sequence[R | DockyardError]]],
        event_factory: EventFactory,
        wake_relay: Callable[[], None],
        event_fields: Callable[[R], Mapping[str, Any]] = lambda _: {},
    ) -> None:
        self.group = f"{service_rules.service}-checkouts"
        self.should_handle = partial(should_handle, service_rules)
        self._service_rules = service_rules
        self._command_builders = command_builders
        self._execute = execute
        self._event_factory = event_factory
        self._wake_relay = wake_relay
        self._event_fields = event_fields

    async def apply(self, connection: Connection, deliveries: Sequence[Delivery]) -> AfterCommit:
        """Raises UndoRefused, DecodeError, and what the database says when the same may be tried again."""
        rejections: list[tuple[RuleMatch, RejectedError]] = []
        for batch in split_by_key(deliveries):
            matches = match_rules(self._service_rules, batch)
            outcomes = await self._execute_commands(connection, build_commands(self._command_builders, matches))
            results = [
                (rule_match, outcome, {} if isinstance(outcome, DockyardError) else self._event_fields(outcome))
                for rule_match, outcome in zip(matches, outcomes, strict=True)
            ]
            await Outbox(connection).add(self._event_factory.build_events(results))
            rejections += [
                (rule_match, outcome) for rule_match, outcome, _ in results if isinstance(outcome, RejectedError)
            ]
        return partial(self._after_commit, rejections)

    def _after_commit(self, rejections: Sequence[tuple[RuleMatch, RejectedError]]) -> None:
        """Mark rejections in the trace only now: a transaction that is retried may have another outcome."""
        for rule_match, rejection in rejections:
            record_error(rule_match.span, rejection)
        self._wake_relay()

    async def _execute_commands(
        self, connection: Connection, commands: Sequence[C | RejectedError]
    ) -> list[R | DockyardError]:
        results = iter(
            await self._execute(connection, [command for command in commands if not isinstance(command, RejectedError)])
        )
        return [command if isinstance(command, RejectedError) else next(results) for command in commands]
