"""A service that stores each imported reading, and exports it again."""

from dataclasses import dataclass

from sqlalchemy import text

from dockyard import Service, Topic, Transaction
from dockyard.kafka import KafkaBridge, KafkaMessage
from dockyard.kafka.settings import KafkaSettings

CREATE_EFFECTS = "CREATE TABLE effects (position serial, key text, number int, note text)"
INSERT_EFFECT = text("INSERT INTO effects (key, number, note) VALUES (:key, :number, :note)")


@dataclass(frozen=True)
class Reading:
    number: int
    note: str = ""


READINGS = Topic("readings", events=[Reading], publishers=["relay"], subscribers=["relay"])


async def store(tx: Transaction, message: KafkaMessage[Reading]) -> None:
    reading = message.value
    await tx.session.execute(
        INSERT_EFFECT, {"key": message.key, "number": reading.number, "note": reading.note}
    )


def create_relay(
    prefix: str,
    settings: KafkaSettings | None = None,
    *,
    skip_existing: bool = False,
    embedded: bool = False,
) -> Service:
    """Declare a service that reads the Kafka topic `PREFIX.in`, and writes `PREFIX.out`."""
    service = Service("relay", embedded=embedded)
    service.publishes(READINGS)
    kafka = KafkaBridge(service, settings)
    kafka.export(READINGS, Reading, to=f"{prefix}.out")

    @kafka.subscribe(f"{prefix}.in", Reading, skip_existing=skip_existing)
    async def relay(tx: Transaction, message: KafkaMessage[Reading]) -> None:
        await store(tx, message)
        tx.publish(READINGS, message.value, key=message.key)

    return service
