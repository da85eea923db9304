"""Handlers for the events that the order service consumes: products, shipments and choreographed checkouts."""

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC
from functools import partial
from typing import Any

from dockyard.choreography.event_mapping import EVENT_TYPE_PREFIX, MESSAGE_TYPES, RuleMatch, match_rules
from dockyard.choreography.key_ordered_batches import split_by_key
from dockyard.errors import DockyardError, RejectedError
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.redelivery import AfterCommit
from dockyard.runtime.clock import Clock
from dockyard.telemetry.logs import get_logger
from order.choreography import CONSUMED_EVENTS, RULES
from order.handlers import (
    CloseUnconfirmedOrder,
    ConfirmOrder,
    MarkOrderShipped,
    OrderWriteResult,
    execute_commands,
)
from order.ports import ConsumedCheckoutEvent, UnitOfWorkFactory
from shop.events.v1 import events_pb2

# Participant events only. The order service does not consume its own events.
CHECKOUT_EVENT_TYPES = tuple(EVENT_TYPE_PREFIX + event for event in CONSUMED_EVENTS)
# The first of these fields that an event has becomes the detail of its choreography log entry.
DETAIL_FIELDS = ("code", "payment_id", "shipment_id")

log = get_logger(__name__)


class ProductEventHandler:
    """Event handler that applies inventory's `ProductListed` events to the local catalogue."""

    def __init__(self, uow_factory: UnitOfWorkFactory) -> None:
        self._uow_factory = uow_factory

    async def apply(self, connection: Any, deliveries: Sequence[DeliveredEvent]) -> None:
        newest: dict[str, events_pb2.ProductListed] = {}
        for delivery in deliveries:
            if delivery.type != events_pb2.ProductListed.DESCRIPTOR.full_name:
                continue
            product = events_pb2.ProductListed.FromString(delivery.data)
            if product.sku not in newest or newest[product.sku].revision < product.revision:
                newest[product.sku] = product
        await self._uow_factory.join(connection).catalogue.upsert(newest.values())


class ShipmentEventHandler:
    """Event handler that marks orders as shipped when their shipments are dispatched."""

    def __init__(self, uow_factory: UnitOfWorkFactory) -> None:
        self._uow_factory = uow_factory

    async def apply(self, connection: Any, deliveries: Sequence[DeliveredEvent]) -> AfterCommit | None:
        dispatched = [
            (events_pb2.ShipmentDispatched.FromString(delivery.data), delivery.traceparent)
            for delivery in deliveries
            if delivery.type == events_pb2.ShipmentDispatched.DESCRIPTOR.full_name
        ]
        # One command per order: an order has only one active shipment, and a duplicate changes nothing.
        commands = {
            event.order_id: MarkOrderShipped(
                event.order_id, event.shipment_id, event.at.ToDatetime(tzinfo=UTC), traceparent
            )
            for event, traceparent in dispatched
        }
        if not commands:
            return None
        uow = self._uow_factory.join(connection)
        outcomes = await execute_commands(uow, list(commands.values()))
        for command, outcome in zip(commands.values(), outcomes, strict=True):
            _log_or_raise(
                outcome, command.order_id, log.warning, "shipment dispatched for an order that is not confirmed"
            )
        return partial(self._uow_factory.notify_committed, uow)


class CheckoutEventHandler:
    """Event handler that tracks choreographed checkouts and confirms or rejects their orders at the end."""

    def __init__(self, uow_factory: UnitOfWorkFactory, clock: Clock) -> None:
        self._uow_factory = uow_factory
        self._clock = clock

    async def apply(self, connection: Any, deliveries: Sequence[DeliveredEvent]) -> AfterCommit:
        """Record a batch of checkout events and apply the matching rules, in the consumer's transaction.

        Raises:
            NotFoundError: If an event that triggers a rule refers to an unknown order.
            DecodeError: If a payload is malformed.
            UnavailableError: If a version conflict or a database failure requires a retry.
        """
        uow = self._uow_factory.join(connection)
        for batch in split_by_key(deliveries):
            await uow.choreographies.record_events(
                [_to_observed_event(item) for item in batch if item.type in CHECKOUT_EVENT_TYPES]
            )
            triggered = match_rules(RULES, batch)
            outcomes = await execute_commands(uow, [self._to_command(item) for item in triggered])
            for reaction, outcome in zip(triggered, outcomes, strict=True):
                # A rejected confirmation needs no follow-up: the earlier abort triggers all compensations.
                _log_or_raise(outcome, reaction.order_id, log.info, "checkout aborted before its confirmation")
        return partial(self._uow_factory.notify_committed, uow)

    def _to_command(self, reaction: RuleMatch) -> ConfirmOrder | CloseUnconfirmedOrder:
        event, now = reaction.event, self._clock.now()
        if isinstance(event, events_pb2.ShipmentBooked):
            return ConfirmOrder(reaction.order_id, now, reaction.traceparent)
        return CloseUnconfirmedOrder(reaction.order_id, event.code, event.message, now, reaction.traceparent)


def _to_observed_event(delivery: DeliveredEvent) -> ConsumedCheckoutEvent:
    name = delivery.type.removeprefix(EVENT_TYPE_PREFIX)
    event: Any = MESSAGE_TYPES[name].FromString(delivery.data)
    fields: Mapping[str, Any] = event.DESCRIPTOR.fields_by_name
    return ConsumedCheckoutEvent(
        delivery.subject, name, next((str(getattr(event, field)) for field in DETAIL_FIELDS if field in fields), "")
    )


def _log_or_raise(
    outcome: OrderWriteResult | DockyardError, order_id: str, log_method: Callable[..., None], message: str
) -> None:
    """Log the outcome of an order command if it is a business rejection, and raise it if it is another error.

    Raising makes the consumer retry the event that triggered the command.
    """
    if isinstance(outcome, RejectedError):
        log_method(message, extra={"order_id": order_id, "code": outcome.code})
    elif isinstance(outcome, DockyardError):
        raise outcome
