"""A choreographed saga's reactions: an event triggers an action, and the action's outcome becomes the next event.

`RuleRunner._execute` runs the action or compensation that an event's rule names. `_publish_outcome` adds the next event
to the transaction that records the outcome. See docs/patterns/choreography.md.
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any

import pydantic
from google.protobuf.message import Message
from sqlalchemy import text

from dockyard.choreography.declarations import ActionRule, Rule
from dockyard.choreography.deferred_events import DeferredEvent, read_deferred, store_deferred, take_deferred
from dockyard.choreography.flow import find_duplicate_rules
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.batch_sql import text_arrays
from dockyard.errors import (
    DockyardError,
    InvalidRequestError,
    PendingError,
    RejectedError,
    StartupError,
    TransactionExpiredError,
    UnavailableError,
)
from dockyard.grpc.validation import validate_message
from dockyard.idempotency.barrier import BarrierClaimRequest, BarrierKey, Operation
from dockyard.idempotency.fingerprints import Fingerprint
from dockyard.idempotency.postgres_barrier import PostgresBarrier, may_be_purged_sql
from dockyard.idempotency.results import from_outcome, known_result, record_outcomes, to_stored
from dockyard.messaging.subscriptions import ReceivedEvent, Subscription
from dockyard.messaging.topics import Topic
from dockyard.participant.action_command import ActionCommand, Pending, RecordedOutcomes, outcome_listeners
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.telemetry import names
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import record_error, restore_context
from dockyard.transaction import Transaction

log = get_logger(__name__)


def _publish_outcome(rule: Rule, tx: Transaction, event: object, outcome: Any) -> None:
    """Publish the rule's event for a result or a rejection. Raise any other error, so that the event is retried."""
    if not isinstance(outcome, Exception):
        publish: Any = rule.on_success
    elif isinstance(outcome, PendingError) and isinstance(rule, ActionRule):
        publish = rule.on_pending
    elif not isinstance(outcome, RejectedError):
        raise outcome
    elif not isinstance(rule, ActionRule):
        raise CompensationRejectedError(f"{tx.id}: compensating {rule.action.name} was rejected: {outcome.message}")
    else:
        # An expired command may be a duplicate of one that succeeded, and a rejection event would compensate its saga.
        publish = None if isinstance(outcome, TransactionExpiredError) else rule.on_rejection
        if publish is None:
            extra = {"transaction_id": tx.id, "action": rule.action.name, "code": outcome.code}
            log.warning("choreography: an action was rejected, and no event reports it", extra=extra)
    if publish is not None:
        tx.publish(publish.topic, publish.build(tx, event, outcome))


class RuleRunner:
    """The subscriber that applies one service's choreography rules.

    Raises:
        ValueError: If a rule's action belongs to another service, two rules have the same trigger, or a trigger's
            topic does not say which of its publishers may publish it.
    """

    def __init__(self, service: str, rules: Sequence[Rule], coordinator: str) -> None:
        problems = find_duplicate_rules(rules) + [
            f"{service} cannot run {rule.action}" for rule in rules if rule.action.participant != service
        ]
        if problems:
            raise ValueError(f"invalid choreography rules: {'; '.join(problems)}")
        for rule in rules:
            rule.topic.require_types_by_publisher()
        self._rules = {_trigger_name(rule.topic, rule.on): rule for rule in rules}
        self._coordinator = coordinator

    async def _execute(self, unit: UnitOfWork, topic: Topic, batch: Sequence[ReceivedEvent]) -> None:
        """Execute the commands that a batch triggers, and publish or defer their outcomes."""
        triggers: dict[ActionCommand, tuple[Rule, ReceivedEvent]] = {}
        for received in batch:
            rule = self._find_rule(topic, received.event)
            if not isinstance(rule, ActionRule):
                received.delivery.span.set_attribute(names.COMPENSATION, True)
            try:
                if not _has_expired(rule, received):
                    triggers[self._build_command(rule, received)] = rule, received
            except (InvalidRequestError, RejectedError) as error:
                _report_outcome(rule, received, await self._store_rejection(rule, received, error))
        outcomes = await unit.context.get(ParticipantRuntime).execute_in_unit(unit, list(triggers))
        deferred = {}
        for (command, (rule, received)), outcome in zip(triggers.items(), outcomes, strict=True):
            if isinstance(outcome, Pending):
                cause = _trigger_name(topic, rule.on)
                deferred[command.key] = DeferredEvent(cause, received.delivery.data, received.tx.traceparent)
            elif isinstance(outcome, InvalidRequestError):
                _report_outcome(rule, received, await self._store_rejection(rule, received, outcome, command))
            else:
                _report_outcome(rule, received, outcome)
        await store_deferred(unit.connection, deferred)

    def create_subscriptions(self, has_group_commit: Callable[[str], bool]) -> list[Subscription]:
        """Return one subscription per topic. Its events share transactions if all its actions have group commit."""

        def list_handlers(topic: Topic) -> list[tuple[str, bool]]:
            actions = {rule.action.name for rule in self._rules.values() if rule.topic is topic}
            return [(action, has_group_commit(action)) for action in sorted(actions)]

        event_types: dict[Topic, list[type]] = {}
        for rule in self._rules.values():
            event_types.setdefault(rule.topic, []).append(rule.on)
        return [
            Subscription(
                topic, types, partial(self._handle, topic), partial(self._accepts, topic), partial(list_handlers, topic)
            )
            for topic, types in event_types.items()
        ]

    def start(self, context: FrameworkContext, action_names: Collection[str]) -> None:
        """Listen for the outcomes of external actions. Raises `StartupError` if a rule's action is not implemented."""
        for rule in self._rules.values():
            if rule.action.name not in action_names:
                raise StartupError(f"a choreography rule needs {rule.action}; implement it with `service.action`")
        context.get(outcome_listeners).append(self._publish_deferred)

    def _find_rule(self, topic: Topic, event: object) -> Rule:
        return self._rules[_trigger_name(topic, type(event))]

    def _accepts(self, topic: Topic, event: object) -> bool:
        when = self._find_rule(topic, event).when
        return when is None or when(event)

    async def _handle(self, topic: Topic, batch: Sequence[ReceivedEvent]) -> None:
        """Apply the rules to the events of choreographies. No event may repeat or compensate the step of a saga."""
        unit = batch[0].tx.unit
        if foreign := await self._find_foreign(unit, topic, batch):
            log.warning("choreography: ignored events for steps that no rule has run", extra={"keys": sorted(foreign)})
        own = [received for received in batch if received.tx.id not in foreign]
        await self._execute(unit, topic, own)
        # A compensation waits for a concurrent or prepared step, which the first query could not see.
        undoing = [received for received in own if not isinstance(self._find_rule(topic, received.event), ActionRule)]
        if undoing and await self._find_foreign(unit, topic, undoing):
            raise UnavailableError("a coordinator has just run the step that this event would compensate")

    async def _find_foreign(self, unit: UnitOfWork, topic: Topic, batch: Sequence[ReceivedEvent]) -> set[str]:
        """Return the keys of the events whose action a coordinator or the service's own API has run, or may have."""
        steps = [self._find_rule(topic, received.event).action.name for received in batch]
        values = {"ids": [received.tx.id for received in batch], "steps": steps}
        return set((await unit.connection.execute(SELECT_FOREIGN_STEPS, values)).column())

    async def _store_rejection(
        self, rule: Rule, received: ReceivedEvent, error: DockyardError, command: ActionCommand | None = None
    ) -> Any:
        """Store an error as the rejection of a rule's action, and return the outcome that the barrier then holds.

        Other services compensate when they see the rejection, so no duplicate of the event may have run the action, or
        run it later. If one has, the outcome is `IdempotencyKeyReusedError`, and the event becomes a dead letter.
        """
        if not isinstance(rule, ActionRule):
            return RejectedError(error.message, code=error.code)
        unit, key = received.tx.unit, BarrierKey(received.tx.id, rule.action.name, Operation.DO)
        fingerprint = command.claim_request.fingerprint if command else Fingerprint()
        claim = BarrierClaimRequest(
            key, fingerprint, action=rule.action.name, coordinator=self._coordinator, is_choreographed=True
        )
        barrier = unit.context.safeguards.get(PostgresBarrier)(unit.connection)
        (verdict,) = await barrier.claim([claim])
        outcome = known_result(verdict) or to_stored(error)
        await record_outcomes(barrier, [(key, verdict, outcome)])
        return from_outcome(outcome, rule.action.result_codec)

    def _build_command(self, rule: Rule, received: ReceivedEvent) -> ActionCommand:
        return ActionCommand(
            rule.action,
            received.tx.id,
            Operation.DO if isinstance(rule, ActionRule) else Operation.UNDO,
            _build_request(rule, received.event) if isinstance(rule, ActionRule) else None,
            coordinator=self._coordinator,
            is_choreographed=True,
            trace_context=restore_context(received.tx.traceparent),
        )

    async def _publish_deferred(self, unit: UnitOfWork, outcomes: RecordedOutcomes) -> None:
        finished = [key for key, outcome in outcomes if not isinstance(outcome, PendingError)]
        deferred = await take_deferred(unit.connection, finished)
        for key, outcome in outcomes:
            is_pending = isinstance(outcome, PendingError)
            if event := await read_deferred(unit.connection, key) if is_pending else deferred.get(key):
                cause, data, traceparent = event
                rule = self._rules[cause]
                tx = Transaction(unit, key.transaction_id, key.step, traceparent=traceparent)
                _publish_outcome(rule, tx, rule.topic.codec(rule.on).receive(data), outcome)


class CompensationRejectedError(Exception):
    """An error that turns an event into a dead letter, because the action that it should compensate stays in effect."""


# The records of an unfinished choreography are kept, so it never needs to compensate a step without one.
SELECT_FOREIGN_STEPS = text(
    f"""
    SELECT id FROM unnest(:ids, :steps) AS wanted (id, name)
      LEFT JOIN dockyard.barrier ON (transaction_id, step, operation, inserted_by) = (id, name, 'do', 'do')
     WHERE coalesce(NOT is_choreographed, {may_be_purged_sql("id")})
    """  # noqa: S608  # Only constants are interpolated.
).bindparams(*text_arrays("ids", "steps"))


def _trigger_name(topic: Topic, event_type: type) -> str:
    return f"{topic.name}:{topic.codec(event_type).name}"


def _build_request(rule: ActionRule[Any, Any, Any], event: object) -> object:
    """Build the action's request, and raise `InvalidRequestError` if a coordinator could not have sent it either."""
    try:
        request = rule.request(event)
    except pydantic.ValidationError as error:
        # Pydantic's own message quotes the input, which may be sensitive.
        raise InvalidRequestError(f"the event does not yield a valid {error.title}") from None
    if isinstance(request, Message):
        validate_message(request)
    return request


def _has_expired(rule: Rule, received: ReceivedEvent) -> bool:
    seconds = rule.expires_after(received.event) if isinstance(rule, ActionRule) and rule.expires_after else None
    return seconds is not None and received.delivery.age_seconds >= seconds


def _report_outcome(rule: Rule, received: ReceivedEvent, outcome: Any) -> None:
    """Publish a command's outcome, and record a rejection on the consumer's span once it has committed."""
    _publish_outcome(rule, received.tx, received.event, outcome)
    if isinstance(outcome, RejectedError):
        received.tx.after_commit(partial(record_error, received.delivery.span, outcome))
