"""The import of the warehouse's deliveries from Kafka."""

from dockyard import Transaction
from dockyard.kafka import KafkaBridge, KafkaMessage
from inventory.commands import receive_stock
from inventory.domain import Delivery
from inventory.service import service

kafka = KafkaBridge(service)


@kafka.subscribe("warehouse.deliveries", Delivery)
async def import_delivery(tx: Transaction, message: KafkaMessage[Delivery]) -> None:
    await receive_stock.function(tx, message.value)
