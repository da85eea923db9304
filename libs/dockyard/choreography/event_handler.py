"""The choreographed saga's event handler, which applies a service's rules to events and publishes the outcomes.

There is no coordinator. Each rule (`dockyard.choreography.rules`) names the event that triggers it, the effect to
apply, and the events to publish on success and on rejection. A rejection event triggers the previous service's
compensation. See docs/coordination.md.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Generic, TypeVar

from dockyard.choreography.event_mapping import (
    RuleMatch,
    build_result_event,
    match_rules,
    should_handle,
    to_outgoing_event,
)
from dockyard.choreography.key_ordered_batches import split_by_key
from dockyard.choreography.rules import ServiceRules
from dockyard.db.connection import Connection
from dockyard.errors import DockyardError, InvalidRequestError, RejectedError
from dockyard.messaging.event_envelopes import DeliveredEvent, OutgoingEvent
from dockyard.messaging.outbox import Outbox
from dockyard.messaging.redelivery import AfterCommit
from dockyard.runtime.clock import Clock, IdGenerator
from dockyard.telemetry.tracing import record_error

C = TypeVar("C")
R = TypeVar("R")

# Maps each effect named in a service's rules to a function that builds its command. The function raises
# `InvalidRequestError` if the event's data is invalid.
CommandBuilders = Mapping[str, Callable[[RuleMatch], C]]


class CompensationRejectedError(Exception):
    """Error raised when a service rejects a compensation in a choreographed checkout.

    The action that was to be compensated remains in effect.
    """


class ResultEventFactory:
    """A factory for the outbox events that report a service's outcomes in a choreographed checkout."""

    def __init__(self, service_rules: ServiceRules, clock: Clock, ids: IdGenerator) -> None:
        self._source = f"/services/{service_rules.service}"
        self._clock = clock
        self._ids = ids

    def build_events(self, outcomes: Sequence[tuple[RuleMatch, object, Mapping[str, Any]]]) -> list[OutgoingEvent]:
        """Build the success or rejection event for each outcome of a choreography rule, if the rule has one.

        Args:
            outcomes: Tuples of the matched rule, the command's result or error, and extra fields for the event.

        Raises:
            CompensationRejectedError: If a rule that has no rejection event was rejected.
            DockyardError: If an outcome is an error other than a rejection.
        """
        return [event for item in outcomes if (event := self._build_event(*item)) is not None]

    def _build_event(self, rule_match: RuleMatch, outcome: object, fields: Mapping[str, Any]) -> OutgoingEvent | None:
        if isinstance(outcome, RejectedError) and not rule_match.rule.on_rejection:
            raise CompensationRejectedError(
                f"order {rule_match.order_id}: {rule_match.rule.effect} was rejected: {outcome.message}"
            )
        at = self._clock.now()
        message = build_result_event(rule_match, outcome, at, **fields)
        return (
            to_outgoing_event(message, self._source, at, rule_match.traceparent, self._ids.new)
            if message is not None
            else None
        )


def build_commands(command_builders: CommandBuilders[C], matches: Sequence[RuleMatch]) -> list[C | RejectedError]:
    """Build the command for each matched choreography rule, or a `RejectedError` if its event is invalid."""
    return [_build_command(command_builders, rule_match) for rule_match in matches]


def _build_command(command_builders: CommandBuilders[C], rule_match: RuleMatch) -> C | RejectedError:
    try:
        return command_builders[rule_match.rule.effect](rule_match)
    except InvalidRequestError as error:
        return RejectedError(error.message, code=error.code)


class ChoreographyHandler(Generic[C, R]):
    """A message handler that runs a service's steps of a choreographed saga and adds the outcomes to the outbox.

    The commands and their result events are committed in the consumer's transaction.

    Args:
        service_rules: The service's choreography rules.
        command_builders: Builds the command for each effect that the rules name.
        execute: Executes commands on the connection, and returns one result or error for each, in order.
        event_factory: Builds the result events.
        wake_relay: Called after the commit, so that the result events are published.
        event_fields: Returns the fields of a command's result to include in the success event.
    """

    def __init__(
        self,
        service_rules: ServiceRules,
        command_builders: CommandBuilders[C],
        execute: Callable[[Connection, Sequence[C]], Awaitable[Sequence[R | DockyardError]]],
        event_factory: ResultEventFactory,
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

    async def apply(self, connection: Connection, deliveries: Sequence[DeliveredEvent]) -> AfterCommit:
        """Execute the commands that the delivered events trigger, and add the result events to the outbox.

        Returns:
            The callback to run after the commit.

        Raises:
            CompensationRejectedError: If a compensation is rejected.
            DecodeError: If an event's payload is malformed.
            DockyardError: If a command fails with an error other than a rejection. The events are then redelivered.
        """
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
        """Record a committed batch's rejected commands on their tracing spans, and wake the outbox relay.

        Rejections are recorded only after the commit, because a retried transaction may have a different outcome.
        """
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
