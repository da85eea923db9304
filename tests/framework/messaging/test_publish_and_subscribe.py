"""Tests of `Transaction.publish` and `Service.subscribe` between two running services."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Literal

import pytest
import pytest_asyncio
from google.protobuf.wrappers_pb2 import StringValue
from pydantic import BaseModel, create_model
from sqlalchemy import text

from dockyard import (
    InvalidRequestError,
    PayloadTooLargeError,
    RejectedError,
    Service,
    ServiceSettings,
    Topic,
    Transaction,
)
from dockyard.db import Connection
from dockyard.messaging import relay
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.telemetry.tracing import (
    current_traceparent,
    parse_trace_id,
    restore_context,
    use_context,
)
from tests.framework.messaging.harness import ServiceFactory
from tests.support.event_delivery import deliver
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until


class TripConfirmed(BaseModel):
    number: int


TRIPS = Topic(
    "trips", events=[TripConfirmed, StringValue], publishers=["trips"], subscribers=["hotels"]
)
AUDIT = Topic("audit", events=[TripConfirmed], publishers=["trips"], subscribers=[])


class System:
    """A publishing and a subscribing service. A test declares its handlers before it calls `running`."""

    def __init__(self, *services: tuple[Service[ServiceSettings], ServiceSettings]) -> None:
        (self.trips, self.trips_settings), (self.hotels, self.hotels_settings) = services
        self.trips.publishes(TRIPS)
        self.committed: list[tuple[str, Any]] = []

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with (
            self.trips.running(self.trips_settings),
            self.hotels.running(self.hotels_settings),
        ):
            yield

    async def publish(self, *events: tuple[str, object]) -> None:
        async with self.trips.transaction() as tx:
            for key, event in events:
                tx.publish(TRIPS, event, key=key)

    async def record(self, tx: Transaction, event: object) -> None:
        tx.after_commit(lambda: self.committed.append((tx.id, event)))

    async def wait_for(self, count: int) -> None:
        async def has_arrived() -> bool:
            return len(self.committed) >= count

        await until(has_arrived)


@pytest_asyncio.fixture
async def system(new_service: ServiceFactory) -> System:
    return System(await new_service("trips"), await new_service("hotels"))


async def query(service: Service[ServiceSettings], sql: str) -> Sequence[Any]:
    async with service.session() as session:
        return (await session.scalars(text(sql))).all()


async def test_events_of_one_key_reach_their_handlers_typed_and_in_order(system: System) -> None:
    system.hotels.subscribe(TRIPS, StringValue)(system.record)
    system.hotels.subscribe(TRIPS, TripConfirmed)(system.record)
    events = [
        ("a", TripConfirmed(number=1)),
        ("a", StringValue(value="two")),
        ("a", TripConfirmed(number=3)),
    ]
    async with system.running():
        await system.publish(*events)
        await system.wait_for(3)
    assert system.committed == events


@pytest.mark.parametrize(
    "old_types", [[], [create_model("TripConfirmed", number=Literal[0])]], ids=["type", "value"]
)
async def test_event_of_a_newer_release_waits_for_it(
    system: System, old_types: list[type], caplog: pytest.LogCaptureFixture
) -> None:
    old_topic = Topic(
        "trips", events=[StringValue, *old_types], publishers=["trips"], subscribers=["hotels"]
    )
    old_hotels: Service[ServiceSettings] = Service("hotels")
    old_hotels.subscribe(old_topic, StringValue, *old_types)(system.record)
    system.hotels.subscribe(TRIPS, TripConfirmed, StringValue)(system.record)
    waiting = [("a", TripConfirmed(number=1)), ("a", StringValue(value="two"))]
    unrelated = ("b", StringValue(value="three"))

    async def is_left() -> bool:
        return "job failed" in caplog.text

    # If the old release stops during an attempt, the new one waits for the job's lease to expire.
    old_settings = system.hotels_settings.model_copy(update={"breakpoint_seconds": 0})

    async with system.trips.running(system.trips_settings):
        async with old_hotels.running(old_settings):
            await system.publish(*waiting, unrelated)
            await system.wait_for(1)
            await until(is_left, 20)
        async with system.hotels.running(system.hotels_settings):
            await system.wait_for(3)
    assert system.committed == [unrelated, *waiting]


async def test_rolled_back_filtered_and_unsubscribed_events_are_not_handled(system: System) -> None:
    system.hotels.subscribe(TRIPS, TripConfirmed, when=lambda event: event.number != 2)(
        system.record
    )
    async with system.running():
        with suppress(RejectedError):
            async with system.trips.transaction() as tx:
                tx.publish(TRIPS, TripConfirmed(number=1), key="a")
                await tx.unit.flush()
                raise RejectedError("no rooms", code="sold-out")
        await system.publish(
            ("a", TripConfirmed(number=2)), ("a", StringValue()), ("a", TripConfirmed(number=3))
        )
        await system.wait_for(1)
    assert system.committed == [("a", TripConfirmed(number=3))]


async def test_a_batch_handler_gets_one_event_per_key(system: System) -> None:
    batches = []

    @system.hotels.subscribe_batch(TRIPS, TripConfirmed)
    async def handle(batch: Sequence[tuple[Transaction, TripConfirmed]]) -> None:
        batches.append(sorted((tx.id, event.number) for tx, event in batch))
        for tx, event in batch:
            await system.record(tx, event)

    async with system.running():
        await system.publish(
            *((key, TripConfirmed(number=number)) for number, key in enumerate("aba"))
        )
        await system.wait_for(3)
    assert batches == [[("a", 0), ("b", 1)], [("a", 2)]]


async def test_an_event_that_breaks_the_filter_becomes_a_dead_letter(system: System) -> None:
    system.hotels.subscribe(TRIPS, TripConfirmed, when=lambda event: 1 / event.number > 0)(
        system.record
    )
    async with system.running():
        await system.publish(("a", TripConfirmed(number=0)), ("b", TripConfirmed(number=1)))
        await system.wait_for(1)
        await until(
            lambda: query(system.hotels, "SELECT 1 FROM dockyard.jobs WHERE parked AND key = 'a'")
        )
    assert system.committed == [("b", TripConfirmed(number=1))]


@pytest.mark.parametrize("is_mixed", [False, True])
async def test_a_handler_that_turns_group_commit_off_is_named_at_startup(
    system: System, caplog: pytest.LogCaptureFixture, is_mixed: bool
) -> None:
    @system.hotels.subscribe_batch(TRIPS, TripConfirmed)
    async def handle_batch(batch: Sequence[tuple[Transaction, TripConfirmed]]) -> None: ...

    if is_mixed:
        system.hotels.subscribe(TRIPS, StringValue)(system.record)
    async with system.running():
        warnings = [
            vars(record) for record in caplog.records if "group commit is off" in record.message
        ]
    assert [(item["topic"], item["handlers"]) for item in warnings] == [
        ("trips", "record")
    ] * is_mixed


async def test_each_handler_continues_the_trace_of_its_event(system: System) -> None:
    traces = {"a": "a" * 32, "b": "b" * 32}

    @system.hotels.subscribe(TRIPS, TripConfirmed)
    async def handle(tx: Transaction, event: TripConfirmed) -> None:
        await system.record(tx, parse_trace_id(current_traceparent()))

    @system.hotels.subscribe_batch(TRIPS, TripConfirmed)
    async def handle_batch(batch: Sequence[tuple[Transaction, TripConfirmed]]) -> None:
        for tx, _ in batch:
            await system.record(tx, parse_trace_id(tx.traceparent))

    async with system.running():
        async with system.trips.transaction() as tx:
            for key, trace_id in traces.items():
                with use_context(restore_context(f"00-{trace_id}-{'1' * 16}-01")):
                    tx.publish(TRIPS, TripConfirmed(number=1), key=key, lazy=True)
        await system.wait_for(4)
    assert sorted(system.committed) == sorted([*traces.items()] * 2)


async def test_lazy_events_do_not_wait_for_the_relays_next_poll(
    system: System, monkeypatch: pytest.MonkeyPatch
) -> None:
    system.hotels.subscribe(TRIPS, TripConfirmed)(system.record)
    async with system.running():
        await system.publish(("a", TripConfirmed(number=1)))
        await system.wait_for(1)
        # One more poll is already due, and may find one of the events.
        monkeypatch.setattr(relay, "RECONCILE_INTERVAL_SECONDS", 10 * WAIT_TIMEOUT_SECONDS)
        for number in (2, 3, 4):
            async with system.trips.transaction() as tx:
                tx.publish(TRIPS, TripConfirmed(number=number), key="a", lazy=True)
            await system.wait_for(number)


async def test_events_of_a_topic_without_subscribers_are_purged(system: System) -> None:
    system.trips.publishes(AUDIT)
    async with system.running():
        async with system.trips.transaction() as tx:
            tx.publish(AUDIT, TripConfirmed(number=1), key="a")
        await until(
            lambda: query(system.trips, "SELECT 1 WHERE NOT EXISTS (SELECT FROM dockyard.outbox)")
        )


async def test_publishing_reports_what_is_undeclared(system: System) -> None:
    async with system.running(), system.trips.transaction() as tx:
        with pytest.raises(ValueError, match=r"service\.publishes"):
            tx.publish(AUDIT, TripConfirmed(number=1), key="a")
        with pytest.raises(ValueError, match="does not declare str"):
            tx.publish(TRIPS, "confirmed", key="a")
        with pytest.raises(ValueError, match="needs a key"):
            tx.publish(TRIPS, TripConfirmed(number=1))


async def test_deferred_writes_of_a_batch_reach_their_writer_together(system: System) -> None:
    calls = []

    async def write(connection: Connection, numbers: list[int]) -> None:
        calls.append(numbers)

    @system.hotels.subscribe(TRIPS, TripConfirmed)
    async def handle(tx: Transaction, event: TripConfirmed) -> None:
        tx.defer(write, event.number)

    async with system.running():
        await deliver(
            system.hotels, TRIPS, ("a", TripConfirmed(number=1)), ("b", TripConfirmed(number=2))
        )
    assert calls == [[1, 2]]


async def test_huge_event_or_odd_key_is_refused_alone(system: System) -> None:
    system.hotels.subscribe(TRIPS, StringValue)(system.record)
    async with system.running():
        async with system.trips.transaction() as tx:
            with pytest.raises(PayloadTooLargeError):
                tx.publish(TRIPS, StringValue(value="x" * 5_000_000), key="a")
            for key in ("a\0b", "\ud800", "\N{SNOWMAN}" * 1000):
                with pytest.raises(InvalidRequestError):
                    tx.publish(TRIPS, StringValue(), key=key)
            tx.publish(TRIPS, StringValue(value="healthy"), key="b")
        await system.wait_for(1)
    assert system.committed == [("b", StringValue(value="healthy"))]


async def test_large_events_are_published_in_batches_of_limited_size(
    system: System, monkeypatch: pytest.MonkeyPatch
) -> None:
    batch_sizes, publish = [], RedisStreamsBroker.publish

    async def measure(broker: RedisStreamsBroker, batches: Any) -> Any:
        batch_sizes.append(
            sum(len(event.data) for _, events in batches.values() for event in events)
        )
        return await publish(broker, batches)

    monkeypatch.setattr(RedisStreamsBroker, "publish", measure)
    system.hotels.subscribe(TRIPS, StringValue)(system.record)
    events = [("a", StringValue(value=f"{number} {'x' * 100_000}")) for number in range(40)]
    async with system.running():
        await system.publish(*events)
        await system.wait_for(len(events))
    assert system.committed == events
    assert max(batch_sizes) < 1_500_000


async def test_handler_error_that_postgres_cannot_store_does_not_block_other_events(
    system: System,
) -> None:
    errors = {"nul": "a\0b", "surrogate": "\ud800"}

    @system.hotels.subscribe(TRIPS, TripConfirmed)
    async def handle(tx: Transaction, event: TripConfirmed) -> None:
        if tx.id in errors:
            raise ValueError(errors[tx.id])
        await system.record(tx, event)

    async with system.running():
        await system.publish(*((key, TripConfirmed(number=1)) for key in (*errors, "healthy")))
        await system.wait_for(1)
        await until(lambda: query(system.hotels, "SELECT 1 FROM dockyard.jobs HAVING count(*) = 2"))
