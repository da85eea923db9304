"""Tests that a publisher sees a consumer that reads its events and handles none, and no lag for a poison event."""

from dockyard.messaging.queue_lag import QueueLag
from dockyard.messaging.topics import subscribed_streams
from dockyard.process import lag_registry
from tests.framework.messaging.harness import HOTELS_GROUP, TOPIC, MessagingHarness
from tests.support.running_service import rows

QUEUES = {f"event:{HOTELS_GROUP}": TOPIC}


async def consume(harness: MessagingHarness, keys: str, *, fails: bool) -> None:
    events = [(f"{key}{number}", key) for number, key in enumerate(keys)]
    harness.poison |= {event_id for event_id, _ in events if fails}
    await harness.send(*events)
    await harness.publish()
    await harness.consume(HOTELS_GROUP)


async def test_several_failing_keys_are_lag_until_any_replica_handles_an_event(
    harness: MessagingHarness,
) -> None:
    lag = harness.context.get(QueueLag)
    await consume(harness, "aaaab", fails=True)
    assert not await lag.measure(QUEUES)
    await consume(harness, "c", fails=True)
    assert await lag.measure(QUEUES)
    await consume(harness, "d", fails=False)
    assert not await lag.measure(QUEUES)
    assert not await QueueLag(harness.context).measure(QUEUES)


async def test_dead_letters_are_lag_only_while_more_arrive(harness: MessagingHarness) -> None:
    lag = harness.context.get(QueueLag)
    await consume(harness, "abc", fails=True)
    await rows(
        harness.url,
        "UPDATE dockyard.jobs SET parked = true, scheduled_at = now() - interval '1 hour'",
    )
    assert not await lag.measure(QUEUES)
    await consume(harness, "d", fails=True)
    assert not await lag.measure(QUEUES)
    await consume(harness, "ef", fails=True)
    await rows(harness.url, "UPDATE dockyard.jobs SET parked = true")
    assert (await lag.measure(QUEUES))[TOPIC] < 3600


async def test_the_publisher_adopts_a_reported_lag(harness: MessagingHarness) -> None:
    await harness.publish()
    for seconds in (90, 0):
        await harness.broker.report_queue_lag(HOTELS_GROUP, subscribed_streams(TOPIC), seconds)
        await harness.publish()
        assert lag_registry.find_lag(f"consumer {HOTELS_GROUP}") == seconds
