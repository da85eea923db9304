"""Tests of the lag metrics for the outbox, consumers and deferred messages, also during an outage."""

import pytest
from redis.asyncio import Redis

from dockyard.errors import UnavailableError
from dockyard.jobs.queue import JobQueue
from dockyard.messaging import reconciliation
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.telemetry import names
from dockyard.telemetry.metrics import REGISTRY
from tests.framework.messaging.harness import (
    FLIGHTS_GROUP,
    HOTELS_GROUP,
    MessagingHarness,
    numbered_events,
)
from tests.support.server_processes import NAMESPACE

HOUR = 3600
BACKDATE_SQL = "UPDATE dockyard.{} SET {} = now() - interval '1 hour'"


def lag_seconds(component: str) -> float:
    value = REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, {"component": component})
    assert value is not None, f"no lag is reported for {component}"
    return value


async def test_consumer_lag_is_the_age_of_the_oldest_unread_event(
    harness: MessagingHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconciliation, "STARTUP_SECONDS", 0)
    await harness.send(*numbered_events(3))
    await harness.rows(BACKDATE_SQL.format("outbox", "written_at"))
    await harness.deliver(HOTELS_GROUP)
    await harness.publish()
    assert lag_seconds(f"consumer {FLIGHTS_GROUP}") >= HOUR
    assert lag_seconds(f"consumer {HOTELS_GROUP}") < HOUR
    assert lag_seconds("outbox") < HOUR


async def test_outbox_lag_is_reported_while_the_broker_is_down(
    harness: MessagingHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reconciliation, "STARTUP_SECONDS", 0)
    await harness.send(*numbered_events(3))
    await harness.rows(BACKDATE_SQL.format("outbox", "written_at"))
    unreachable = RedisStreamsBroker(Redis(port=1), NAMESPACE)
    with pytest.raises(UnavailableError):
        await harness.new_relay(broker=unreachable).step()
    assert lag_seconds("outbox") >= HOUR
    await unreachable.close()


async def test_old_events_are_no_lag_while_a_relay_starts(harness: MessagingHarness) -> None:
    await harness.send(*numbered_events(3))
    await harness.rows(BACKDATE_SQL.format("outbox", "written_at"))
    await harness.new_relay().step()
    assert max(lag_seconds("outbox"), lag_seconds(f"consumer {HOTELS_GROUP}")) < HOUR


async def test_deferred_messages_and_dead_letters_are_reported(harness: MessagingHarness) -> None:
    harness.poison = {"e01"}
    await harness.send(*numbered_events(3))
    await harness.deliver(HOTELS_GROUP)
    await harness.rows(BACKDATE_SQL.format("jobs", "scheduled_at"))
    await harness.context.get(JobQueue).create_backlog_monitor().poll()
    component = f"queued events of {HOTELS_GROUP}"
    assert REGISTRY.get_sample_value(names.METRIC_PARKED_ITEMS, {"component": component}) == 1
    assert lag_seconds(component) >= HOUR
