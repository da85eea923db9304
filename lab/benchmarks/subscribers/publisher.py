"""A service that publishes a backlog of events in one transaction."""

from fastapi import Security

from dockyard import Service, anonymous
from lab.benchmarks.subscribers.contracts import KEY_COUNT, TOPICS, Numbered

service = Service("publisher")
service.publishes(*TOPICS.values())


@service.app.post("/publish", dependencies=[Security(anonymous)])
async def publish(topic: str, count: int) -> None:
    async with service.transaction() as tx:
        for number in range(count):
            tx.publish(TOPICS[topic], Numbered(number=number), key=str(number % KEY_COUNT))
