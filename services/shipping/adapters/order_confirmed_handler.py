"""The shipping service's consumer of `OrderConfirmed` events, which releases shipments for dispatch."""

from collections.abc import Sequence

from dockyard_contracts.events.v1 import events_pb2
from libs.messaging.event_envelopes import DeliveredEvent
from libs.participant.unit_of_work import UnitOfWorkFactory
from libs.runtime.database_connection import Connection
from services.shipping.adapters.unit_of_work import ShippingUnitOfWork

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
