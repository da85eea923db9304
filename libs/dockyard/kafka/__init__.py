"""A bridge to Apache Kafka: export a topic's events, and import a Kafka topic into a handler.

It needs the extra `dockyard[kafka]`. See docs/how-to/connect-to-kafka.md and ADR 14.

```python
kafka = KafkaBridge(service)
kafka.export(TRIPS, TripConfirmed, to="travel.trips")

@kafka.subscribe("hotels.room-prices", RoomPrice)
async def update_price(tx: Transaction, message: KafkaMessage[RoomPrice]) -> None:
    await tx.session.merge(Room(id=message.key, price=message.value.price))
```
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
