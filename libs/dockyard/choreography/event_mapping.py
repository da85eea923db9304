"""Functions that match choreographed checkout events to rules and build the protobuf events that follow."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from google.protobuf.message import DecodeError, Message
from opentelemetry.trace import INVALID_SPAN, Span

from dockyard.choreography.rules import ChoreographyRule, ServiceRules
from dockyard.errors import DockyardError, RejectedError, TransactionExpiredError
from dockyard.grpc.protobuf_mapping import to_timestamp
from dockyard.messaging.event_envelopes import DeliveredEvent, OutgoingEvent
from shop.events.v1 import events_pb2

CHECKOUTS_TOPIC = "checkouts"
CHOREOGRAPHED = "choreographed"
EVENT_TYPE_PREFIX = f"{events_pb2.DESCRIPTOR.package}."
MESSAGE_TYPES: Mapping[str, type[Message]] = {
    name: getattr(events_pb2, name) for name in events_pb2.DESCRIPTOR.message_types_by_name
}


@dataclass(frozen=True, slots=True)
class RuleMatch:
    """A choreography rule together with the decoded event that triggered it and the event's trace context."""

    rule: ChoreographyRule
    event: Any
    order_id: str
    traceparent: str
    span: Span = INVALID_SPAN


def should_handle(service_rules: ServiceRules, delivery: DeliveredEvent) -> bool:
    """Return whether a delivered event triggers one of the service's choreography rules.

    `OrderPlaced` matches only for a choreographed order. A malformed payload also matches, so that the handler reports
    the error.
    """
    name = delivery.type.removeprefix(EVENT_TYPE_PREFIX)
    if name != events_pb2.OrderPlaced.DESCRIPTOR.name or name not in service_rules.consumed_events:
        return name in service_rules.consumed_events
    try:
        return events_pb2.OrderPlaced.FromString(delivery.data).coordination == CHOREOGRAPHED
    except DecodeError:
        return True


def match_rules(service_rules: ServiceRules, deliveries: Sequence[DeliveredEvent]) -> list[RuleMatch]:
    """Decode the delivered events and pair each with the choreography rule that it triggers.

    A forward step is omitted if its event has expired: the order service is aborting that checkout, so the step would
    only have to be compensated.

    Raises:
        DecodeError: If an event's payload is malformed.
    """
    matches = []
    for delivery in deliveries:
        if should_handle(service_rules, delivery):
            name = delivery.type.removeprefix(EVENT_TYPE_PREFIX)
            event, rule = MESSAGE_TYPES[name].FromString(delivery.data), service_rules.rule_for(name)
            if not (rule.on_rejection and _is_expired(event, delivery.age_seconds)):
                matches.append(RuleMatch(rule, event, delivery.subject, delivery.traceparent, delivery.span))
    return matches


def _is_expired(event: Any, age_seconds: float) -> bool:
    time_left_ms = get_checkout(event).time_left_ms
    return bool(0 < time_left_ms <= age_seconds * 1000)


def build_result_event(rule_match: RuleMatch, outcome: object, at: datetime, **fields: Any) -> Message | None:
    """Build the success or rejection event that a choreography rule publishes for a command's outcome.

    The rule's redacted fields are cleared in a success event. Returns None if the rule has no event for the outcome, or
    if the outcome is a `TransactionExpiredError`.

    Raises:
        DockyardError: The outcome itself, if it is an error other than a rejection. The event must be redelivered.
    """
    if isinstance(outcome, TransactionExpiredError):
        # This may be a duplicate for a confirmed order, and a rejection event would compensate it. If it is a first
        # delivery, the order is still pending and its deadline starts the compensation.
        return None
    if isinstance(outcome, RejectedError):
        return build_event(
            rule_match.rule.on_rejection, rule_match.event, at, code=outcome.code, message=outcome.message
        )
    if isinstance(outcome, DockyardError):
        raise outcome
    event = build_event(rule_match.rule.then, rule_match.event, at, **fields)
    for field in rule_match.rule.redacted_fields:
        event.checkout.ClearField(field)  # type: ignore[union-attr]  # only forward events have a checkout to redact
    return event


def build_event(name: str, cause: Any, at: datetime, **fields: Any) -> Message | None:
    """Build the named protobuf event, copying the order data and the rejection reason from its causing event.

    Returns None if `name` is empty. Entries of `fields` that the message does not declare are ignored.
    """
    if not name:
        return None
    message_type = MESSAGE_TYPES[name]
    declared_fields = message_type.DESCRIPTOR.fields_by_name
    values: dict[str, Any] = {"at": to_timestamp(at)}
    if "checkout" in declared_fields:
        values["checkout"] = get_checkout(cause)
    if "order_id" in declared_fields:
        values["order_id"] = get_order_id(cause)
    for field in ("code", "message"):
        if field in declared_fields:
            values[field] = getattr(cause, field, "")
    return message_type(**values | {field: value for field, value in fields.items() if field in declared_fields})


def get_checkout(event: Any) -> events_pb2.Checkout:
    """Return the checkout data (customer, lines, total, card and address) that a choreography event carries.

    The event must be `OrderPlaced`, or a later event with a `checkout` field.
    """
    if not isinstance(event, events_pb2.OrderPlaced):
        checkout: events_pb2.Checkout = event.checkout
        return checkout
    return events_pb2.Checkout(
        order_id=event.order_id,
        customer_id=event.customer_id,
        lines=event.lines,
        total=event.total,
        card=event.card,
        ship_to=event.ship_to,
        time_left_ms=event.time_left_ms,
    )


def get_order_id(event: Any) -> str:
    """Return the order ID from any event of a choreographed checkout."""
    return str(event.checkout.order_id if "checkout" in event.DESCRIPTOR.fields_by_name else event.order_id)


def to_outgoing_event(
    event: Message, source: str, at: datetime, traceparent: str, new_id: Callable[[str], str]
) -> OutgoingEvent:
    """Wrap a protobuf checkout event in an outbox envelope, with the order ID as its ordering key."""
    return OutgoingEvent(
        id=new_id("evt"),
        topic=CHECKOUTS_TOPIC,
        type=event.DESCRIPTOR.full_name,
        source=source,
        subject=get_order_id(event),
        time=at,
        traceparent=traceparent,
        data=event.SerializeToString(),
    )
