"""Tests of `Service.subscribe_external`, in a service that subscribes to its own topic."""

import asyncio
from collections import Counter, defaultdict
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Annotated, Any

import httpx
import msgspec
import pytest
import pytest_asyncio
from redis.asyncio import Redis

from dockyard import Personal, Service, ServiceSettings, Topic, Transaction, UnavailableError
from dockyard.erasure.eraser import Eraser
from dockyard.jobs import queue
from dockyard.messaging import Delivery
from dockyard.process.lag_registry import find_lag
from dockyard.telemetry.tracing import (
    UNTRACED_TRACEPARENT,
    current_traceparent,
    parse_trace_id,
    restore_context,
    use_context,
)
from dockyard_cli.check.compatibility import find_changes
from dockyard_cli.check.contracts import FORMAT, SystemContracts
from dockyard_cli.check.declarations import describe_contracts
from tests.framework.messaging.harness import ServiceFactory
from tests.support.jobs import END_DELAYS
from tests.support.running_service import RunningService, rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tracing import in_trace
from tests.support.waiting import until


@dataclass(frozen=True)
class Noted:
    number: int


NOTES = Topic("notes", events=[Noted], publishers=["notes"], subscribers=["notes"])
GROUP = "external:notes:export"


class System:
    """The database of the service, and an outside system that raises `errors[key]` or records the event."""

    def __init__(self, settings: ServiceSettings) -> None:
        self.settings = settings
        self.errors: dict[str, Exception] = {}
        self.attempts: list[Delivery] = []
        self.received: dict[str, list[int]] = defaultdict(list)

    async def deliver(self, delivery: Delivery, event: Noted) -> None:
        self.attempts.append(delivery)
        if delivery.key in self.errors:
            raise self.errors[delivery.key]
        self.received[delivery.key].append(event.number)

    def declare(self, handler: Any = None, topic: Topic = NOTES, **options: Any) -> Service[Any]:
        service: Service[Any] = Service("notes")
        service.publishes(topic)
        service.subscribe_external(topic, *topic.events, name="export", **options)(
            handler or self.deliver
        )
        return service

    def run(
        self, service: Service[Any], **settings: Any
    ) -> AbstractAsyncContextManager[RunningService]:
        redis: dict[str, Any] = self.settings.model_dump(include={"redis_url", "redis_namespace"})
        return run_service(
            service, self.settings.database_url, background_tasks=True, **redis, **settings
        )

    async def rows(self, query: str) -> list[tuple[Any, ...]]:
        return await rows(self.settings.database_url, query)

    async def wait_for(self, **expected: list[int]) -> None:
        async def has_arrived() -> bool:
            return all(len(self.received[key]) >= len(numbers) for key, numbers in expected.items())

        await until(has_arrived)
        assert {key: numbers for key, numbers in self.received.items() if numbers} == expected

    async def wait_for_attempts(self, count: int, *keys: str) -> None:
        async def has_tried() -> bool:
            attempts = Counter(delivery.key for delivery in self.attempts)
            return all(attempts[key] >= count for key in keys)

        await until(has_tried)


@pytest_asyncio.fixture
async def system(new_service: ServiceFactory, monkeypatch: pytest.MonkeyPatch) -> System:
    for name in ("OUTAGE_PAUSE_SECONDS", "POLL_INTERVAL_SECONDS"):
        monkeypatch.setattr(queue, name, 0.05)
    monkeypatch.setattr("dockyard.db.backlog_monitor.POLL_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr("dockyard.messaging.relay.RECONCILE_INTERVAL_SECONDS", 0.1)
    return System((await new_service("notes"))[1])


async def publish(running: RunningService, **numbers_by_key: list[int]) -> None:
    async with running.service.transaction() as tx:
        for key, numbers in numbers_by_key.items():
            for number in numbers:
                tx.publish(NOTES, Noted(number), key=key)


async def test_two_replicas_deliver_each_key_once_and_in_order(system: System) -> None:
    in_flight: set[str] = set()
    overlaps = []

    async def deliver(delivery: Delivery, event: Noted) -> None:
        overlaps.append(delivery.key in in_flight)
        in_flight.add(delivery.key)
        if event.number == 0:
            await system.rows("SELECT 1")  # The next event could overtake a slow one.
        await system.deliver(delivery, event)
        in_flight.discard(delivery.key)

    options: dict[str, Any] = {"max_concurrency": 4, "when": lambda event: event.number != 3}
    async with (
        system.run(system.declare(deliver, **options)) as one,
        system.run(system.declare(deliver, **options)),
    ):
        await publish(one, **{f"k{index}": [0, 1, 2, 3, 4] for index in range(20)})
        await system.wait_for(**{f"k{index}": [0, 1, 2, 4] for index in range(20)})
        # A delivery's row is deleted after its function has returned.
        await until(lambda: system.rows("SELECT FROM dockyard.jobs HAVING count(*) = 0"))
    assert not any(overlaps)


async def test_calls_are_bounded_hold_no_connection_and_continue_the_trace(system: System) -> None:
    release = asyncio.Event()
    traces: set[object] = set()

    async def deliver(delivery: Delivery, event: Noted) -> None:
        traces.update(map(parse_trace_id, (current_traceparent(), delivery.traceparent)))
        await system.deliver(delivery, event)
        await release.wait()

    service = system.declare(deliver, max_concurrency=3, timeout_seconds=600)
    async with system.run(service, database_pool_size=2) as running:
        with use_context(restore_context(f"00-{'a' * 32}-{'b' * 16}-01")):
            await publish(running, a=[1], b=[1], c=[1])
        await system.wait_for(a=[1], b=[1], c=[1])
        await publish(running, a=[2], d=[1])
        await until(lambda: system.rows("SELECT FROM dockyard.jobs HAVING count(*) = 5"))
        await system.wait_for(a=[1], b=[1], c=[1])
        release.set()
        await system.wait_for(a=[1, 2], b=[1], c=[1], d=[1])
    assert "a" * 32 in traces
    assert {(item.type, item.source, item.time.tzname()) for item in system.attempts} == {
        ("Noted", "/services/notes", "UTC")
    }


@dataclass(frozen=True)
class Tagged:
    tag: str = "none"


@dataclass(frozen=True)
class Filed:
    tags: list[Tagged]
    number: int = 1


async def test_an_outside_system_gets_every_field_and_no_placeholder_for_a_trace(
    system: System,
) -> None:
    bodies: asyncio.Queue[tuple[str, str, bytes]] = asyncio.Queue()

    async def deliver(delivery: Delivery, event: Filed) -> None:
        bodies.put_nowait((delivery.traceparent, current_traceparent(), msgspec.json.encode(event)))

    topic = Topic("notes", events=[Filed], publishers=["notes"], subscribers=["notes"])
    async with system.run(system.declare(deliver, topic)) as running:
        with in_trace(UNTRACED_TRACEPARENT):
            async with running.service.transaction() as tx:
                tx.publish(topic, msgspec.json.decode(b'{"tags": [{}]}', type=Filed), key="a")
        assert await bodies.get() == ("", "", b'{"tags":[{"tag":"none"}],"number":1}')


@dataclass(frozen=True)
class Moved:
    number: int
    street: Annotated[str | None, Personal()]


async def test_an_erasure_during_an_outage_clears_queued_events_and_dead_letters(
    system: System, make_database: DatabaseFactory
) -> None:
    received = []

    async def deliver(delivery: Delivery, event: Moved) -> None:
        if system.errors:
            raise ValueError(event.street) if delivery.key == "ada" else UnavailableError("down")
        received.append((delivery.key, event))

    async def has_arrived() -> bool:
        return len(received) == 3

    topic = Topic("notes", events=[Moved], publishers=["notes"], subscribers=["notes"])
    service, system.errors = system.declare(deliver, topic), {"all": UnavailableError("down")}
    service.erasure()
    async with system.run(service) as running:
        async with service.transaction() as tx:
            for number, key in enumerate(["ada", "ada", "grace"]):
                tx.publish(topic, Moved(number, f"the street of {key}"), key=key)
        await until(lambda: system.rows("SELECT FROM dockyard.jobs WHERE parked"))
        await until(lambda: system.rows("SELECT FROM dockyard.outbox HAVING count(*) = 0"))
        await Eraser(
            running.context, service.registry.list_stored_types(), None
        )._erase_unfinished_work("ada")
        assert "street of ada" not in str(await system.rows("TABLE dockyard.jobs"))
        system.errors.clear()
        await system.rows("UPDATE dockyard.jobs SET parked = false")
        await until(has_arrived)
    assert sorted(received, key=lambda item: item[0]) == [
        ("ada", Moved(0, None)),
        ("ada", Moved(1, None)),
        ("grace", Moved(2, "the street of grace")),
    ]


async def test_a_refill_of_redis_repeats_and_loses_no_event(system: System) -> None:
    # The absent subscriber keeps every event in the outbox, so the refill includes those that were delivered.
    topic = Topic("notes", events=[Noted], publishers=["notes"], subscribers=["notes", "absent"])
    async with (
        system.run(system.declare(topic=topic)) as running,
        Redis.from_url(system.settings.redis_url) as redis,
    ):
        for number in range(3):
            async with running.service.transaction() as tx:
                tx.publish(topic, Noted(number), key="a")
            if number == 1:
                await redis.flushdb()
            else:
                await system.wait_for(a=list(range(number + 1)))


@pytest.mark.real_timeouts
async def test_an_outage_makes_no_dead_letters_and_holds_back_nothing_else(
    system: System, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("dockyard.messaging.relay.MAX_UNREAD_EVENTS", 8)
    unavailable = httpx.HTTPStatusError(
        "a secret URL", request=httpx.Request("POST", "/"), response=httpx.Response(502)
    )
    system.errors = {
        "a": UnavailableError("down"),
        "b": ExceptionGroup("", [ConnectionRefusedError()]),
        "c": unavailable,
    }
    handled = []

    async def deliver(delivery: Delivery, event: Noted) -> None:
        if system.errors and delivery.key == "hangs":
            system.attempts.append(delivery)
            await asyncio.Event().wait()
        await system.deliver(delivery, event)

    service = system.declare(deliver, timeout_seconds=0.05)

    @service.subscribe(NOTES, Noted)
    async def handle(tx: Transaction, event: Noted) -> None:
        tx.after_commit(lambda: handled.append(event))

    async def shows_lag() -> bool:
        return (find_lag(f"queued events of {GROUP}") or 0) > 0 == find_lag("consumer notes-notes")

    async with system.run(service) as running:
        await publish(running, a=[1, 2, 3], b=[1], c=[1], hangs=[1])
        await system.wait_for_attempts(3, "a", "b", "c", "hangs")
        assert await system.rows("SELECT DISTINCT parked, failures FROM dockyard.jobs") == [
            (False, 0)
        ]
        await until(lambda: system.rows("SELECT FROM dockyard.outbox HAVING count(*) = 0"))
        await until(shows_lag)
        assert len(handled) == 6
        assert await system.rows("SELECT FROM dockyard.jobs WHERE error LIKE '%secret%'") == []
        system.errors.clear()
        await system.wait_for(a=[1, 2, 3], b=[1], c=[1], hangs=[1])


async def test_a_poison_event_blocks_only_its_key_and_keeps_its_id_when_retried(
    system: System,
) -> None:
    system.errors["a"] = ValueError("poison")
    service = system.declare()

    @service.subscribe(NOTES, Noted, when=lambda event: event.number == 2)
    async def fail(tx: Transaction, event: Noted) -> None:
        raise UnavailableError("a failing handler does not stop the external subscriber")

    async with system.run(service) as running:
        await publish(running, a=[1, 2], b=[1, 2, 3])
        await until(lambda: system.rows("SELECT FROM dockyard.jobs WHERE parked"))
        await system.wait_for(b=[1, 2, 3])
        (letter,) = (await running.admin_http.get("/v1/messages?state=dead-lettered")).json()[
            "messages"
        ]
        assert (letter["kind"], letter["handler"], letter["error"]) == (
            "delivery",
            "notes:export",
            "ValueError: poison",
        )
        system.errors.clear()
        retried = await running.admin_http.post(
            f"/v1/messages/{letter['message_id']}/retry",
            json={"justification": "the receiver is fixed"},
        )
        retried.raise_for_status()
        await system.wait_for(a=[1, 2], b=[1, 2, 3])
    assert [item.id for item in system.attempts if item.key == "a"][:-1] == [letter["event_id"]] * 6


async def test_an_event_of_a_newer_release_waits_for_it(system: System) -> None:
    @dataclass(frozen=True)
    class Older:
        number: int

    old: Service[Any] = Service("notes")
    old.publishes(
        old_topic := Topic("notes", events=[Older], publishers=["notes"], subscribers=["notes"])
    )
    old.subscribe_external(old_topic, Older, name="export")(system.deliver)
    publisher: Service[Any] = Service("notes")
    publisher.publishes(NOTES)
    async with system.run(publisher) as running, system.run(old):
        await publish(running, a=[1])
        await until(
            lambda: system.rows(
                "SELECT FROM dockyard.jobs WHERE failing_since < now() AND failures = 0"
            )
        )
    await system.rows(END_DELAYS)
    async with system.run(system.declare()):
        await system.wait_for(a=[1])


async def test_a_delivery_that_was_interrupted_is_repeated_before_its_successor(
    system: System,
) -> None:
    async def hang(delivery: Delivery, event: Noted) -> None:
        await system.deliver(delivery, event)
        await asyncio.Event().wait()

    async with system.run(system.declare(hang, timeout_seconds=600)) as running:
        await publish(running, a=[1, 2])
        await system.wait_for(a=[1])
    assert await system.rows(
        "SELECT due_at > now() + '9 minutes' FROM dockyard.jobs ORDER BY id"
    ) == [(True,), (None,)]
    await system.rows(END_DELAYS)
    async with system.run(system.declare()):
        await system.wait_for(a=[1, 1, 2])
    assert system.attempts[0].id == system.attempts[1].id != system.attempts[2].id


def test_a_renamed_subscriber_is_an_incompatible_change() -> None:
    async def deliver(delivery: Delivery, event: Noted) -> None: ...

    def describe(name: str) -> SystemContracts:
        service: Service[Any] = Service("notes")
        service.subscribe_external(NOTES, Noted, name=name)(deliver)
        return SystemContracts(FORMAT, {"notes": describe_contracts(service, [], ["notes"])}, {})

    changes = find_changes(describe("export"), describe("renamed"))
    assert [change.subject for change in changes if change.remedy] == [
        f"notes: external subscriber {GROUP}"
    ]


def test_mistakes_in_a_declaration_are_refused() -> None:
    async def deliver(delivery: Delivery, event: Noted) -> None: ...

    service: Service[Any] = Service("notes")
    service.subscribe_external(NOTES, Noted, name="export")(deliver)
    assert service.registry.subscribed_events == {NOTES: [Noted]}
    with pytest.raises(ValueError, match="already has an external subscriber named 'export'"):
        service.subscribe_external(NOTES, Noted, name="export")(deliver)
    with pytest.raises(ValueError, match="name 'My export' is invalid"):
        service.subscribe_external(NOTES, Noted, name="My export")(deliver)
    with pytest.raises(ValueError, match="max_concurrency must be at least 1"):
        service.subscribe_external(NOTES, Noted, name="other", max_concurrency=0)(deliver)
    with pytest.raises(ValueError, match="add it to `subscribers`"):
        Service("other").subscribe_external(NOTES, Noted, name="export")(deliver)
