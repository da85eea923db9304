"""The shipping service's consumer of `OrderConfirmed` events, which releases shipments for dispatch."""

from collections.abc import Sequence

from dockyard.db.connection import Connection
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.participant.unit_of_work import UnitOfWorkFactory
from shipping.adapters.unit_of_work import ShippingUnitOfWork
from shop.events.v1 import events_pb2

ORDER_CONFIRMED = events_pb2.OrderConfirmed.DESCRIPTOR.full_name


class OrderConfirmedHandler:
    """Event handler that releases a shipment for dispatch when its order is confirmed."""

    group = "shipping-orders"

    def __init__(self, units: UnitOfWorkFactory[ShippingUnitOfWork]) -> None:
        self._units = units

    def should_handle(self, delivery: DeliveredEvent) -> bool:
        return delivery.type == ORDER_CONFIRMED

    async def apply(self, connection: Connection, deliveries: Sequence[DeliveredEvent]) -> None:
        order_ids = [delivery.subject for delivery in deliveries if self.should_handle(delivery)]
        if order_ids:
            await self._units.from_connection(connection).shipping.release(order_ids)
