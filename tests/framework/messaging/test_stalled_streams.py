"""Tests that a stream which a consumer cannot continue shows as lag and in the log."""

import pytest

from dockyard.messaging.stalled_streams import GAP, UNVERIFIED, WARN_AFTER_SECONDS
from dockyard.process import lag_registry
from tests.framework.messaging.harness import HOTELS_GROUP, MessagingHarness, stream_key

COMPONENT = f"stalled streams of {HOTELS_GROUP}"


@pytest.mark.parametrize("reason", [GAP, UNVERIFIED])
async def test_a_stall_that_lasts_is_logged_once_and_is_lag_until_it_ends(
    harness: MessagingHarness, caplog: pytest.LogCaptureFixture, reason: str
) -> None:
    consumer = harness.consumers[HOTELS_GROUP]
    await harness.send(("e1", "trip_1"), ("e2", "trip_1"))
    await harness.publish()
    if reason == GAP:
        await harness.redis.xdel(stream_key("trip_1"), "1-0")
    else:
        # A new replica holds its unread events back, and no relay runs.
        consumer = harness.new_consumer(HOTELS_GROUP)

    def list_reasons() -> list[str]:
        return [vars(record)["reason"] for record in caplog.records if "stalled" in record.message]

    await consumer.step(0)
    assert list_reasons() == []

    for _ in range(2):
        harness.clock.advance(WARN_AFTER_SECONDS)
        await consumer.step(0)
    assert list_reasons() == [reason]
    assert (lag_registry.find_lag(COMPONENT) or 0) >= 2 * WARN_AFTER_SECONDS

    await harness.publish()
    await consumer.step(0)
    assert lag_registry.find_lag(COMPONENT) == 0
    assert await harness.effects() == ["e1", "e2"]
