"""Tests that the events of ordinary handlers run concurrently from a queue, and that the queue hides no backlog."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

import pytest
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode
from sqlalchemy import text

from dockyard import Service, Topic, Transaction, UnavailableError
from dockyard.audit import wait_until_settled
from dockyard.db import Connection
from dockyard.jobs import queue
from dockyard.jobs.queue import CLAIM, JobQueue
from dockyard.messaging import event_queue
from dockyard.messaging.queue_lag import QueueLag
from dockyard.process import lag_registry
from tests.support.running_service import RunningService, rows, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until, work_for


@dataclass
class Paid:
    wallet: int = 0
    number: int = 0


PAYMENTS = Topic("payments", events=[Paid], publishers=["books"], subscribers=["books"])
QUEUE = "event:books-payments"
SEED_SQL = (
    "CREATE TABLE entries (place serial, key text, number int)",
    "CREATE TABLE wallets AS SELECT id, 0 AS balance FROM generate_series(0, 1) AS id",
)
CREDIT = text("UPDATE wallets SET balance = balance + 1 WHERE id = :wallet")
APPEND = text("INSERT INTO entries (key, number) VALUES (:key, :number)")
LOCK_WALLET = "SELECT FROM wallets WHERE id = 1 FOR UPDATE"


class Books:
    """A subscriber to its own events. Its handler fails for the keys in `failing`, and otherwise waits for `gate`."""

    def __init__(self, url: str, redis_url: str) -> None:
        self.url = url
        self.gate = asyncio.Event()
        self.end_of_hang = asyncio.Event()  # For the keys that start with "hangs".
        self.failing: set[str] = set()
        self.begun: list[str] = []
        self._redis_url = redis_url

    @asynccontextmanager
    async def replica(
        self, form: str = "ordinary", **settings: Any
    ) -> AsyncIterator[RunningService]:
        service = Service("books")
        service.publishes(PAYMENTS)
        if form == "batch":
            service.subscribe_batch(PAYMENTS, Paid)(self._book_all)
        else:
            service.subscribe(PAYMENTS, Paid)(self._book)

        redis: dict[str, Any] = {"redis_url": self._redis_url, "redis_namespace": NAMESPACE}
        async with run_service(
            service, self.url, background_tasks=True, **redis, **settings
        ) as running:
            try:
                yield running
            finally:
                self.gate.set()
                self.end_of_hang.set()

    async def wait_for(self, query: str, value: object) -> None:
        async def has_value() -> bool:
            return await rows(self.url, query) == [(value,)]

        await until(has_value)

    async def wait_for_entries(self, count: int) -> None:
        await self.wait_for("SELECT count(*) FROM entries", count)

    async def wait_for_jobs(self, count: int) -> None:
        await self.wait_for("SELECT count(*) FROM dockyard.jobs", count)

    async def wait_until_begun(self, count: int) -> None:
        async def have_begun() -> bool:
            return len(self.begun) >= count

        await until(have_begun)

    async def _book(self, tx: Transaction, event: Paid) -> None:
        self.begun.append(tx.id)
        if tx.id in self.failing:
            raise UnavailableError("the ledger is closed")

        await (self.end_of_hang if tx.id.startswith("hangs") else self.gate).wait()
        if event.wallet:
            await tx.session.execute(CREDIT, {"wallet": event.wallet})
        await tx.session.execute(APPEND, {"key": tx.id, "number": event.number})

    async def _book_all(self, batch: Sequence[tuple[Transaction, Paid]]) -> None:
        for tx, event in batch:
            await self._book(tx, event)


@pytest.fixture
async def books(make_database: DatabaseFactory, clean_redis: str) -> Books:
    return Books(await make_database("books", seed_sql=SEED_SQL), clean_redis)


async def publish(
    running: RunningService, keys: Iterable[object], event: Paid | None = None
) -> None:
    async with running.service.transaction() as tx:
        for key in keys:
            tx.publish(PAYMENTS, event or Paid(), key=str(key))


@pytest.mark.parametrize(("pool_size", "concurrency"), [(8, 3), (20, 9)])
async def test_concurrency_follows_the_pool_and_the_replicas(
    books: Books, pool_size: int, concurrency: int
) -> None:
    async with books.replica(database_pool_size=pool_size) as first:
        await publish(first, range(60))
        await books.wait_until_begun(concurrency)
        await books.wait_for_jobs(60)
        assert len(books.begun) == concurrency

        async with books.replica(database_pool_size=pool_size):
            await books.wait_until_begun(2 * concurrency)
            books.gate.set()
            await books.wait_for_entries(60)

    assert sorted(map(int, books.begun)) == list(range(60))


async def test_events_of_one_key_never_overlap(books: Books) -> None:
    async with books.replica() as running:
        for number in range(3):
            await publish(running, ["a"], Paid(number=number))
        await books.wait_for_jobs(3)
        await publish(running, ["b"])
        await books.wait_until_begun(2)
        assert sorted(books.begun) == ["a", "b"]

        books.gate.set()
        await books.wait_for_entries(4)

    numbers = await rows(books.url, "SELECT number FROM entries WHERE key = 'a' ORDER BY place")
    assert numbers == [(0,), (1,), (2,)]


async def test_waiting_events_are_lag_but_no_failures(
    books: Books, caplog: pytest.LogCaptureFixture, spans: InMemorySpanExporter
) -> None:
    async with books.replica(breakpoint_seconds=0) as running:
        await publish(running, [*range(10), 0])
        await books.wait_for_jobs(11)
        # Three claimed events wait for a connection for longer than a request may.
        await work_for(running.context.settings.timeouts.queue_seconds + 0.5)

        await running.context.get(JobQueue).create_backlog_monitor().poll()
        assert lag_registry.find_lag("queued events of books-payments")
        assert await running.context.get(QueueLag).measure({QUEUE: PAYMENTS})
        with pytest.raises(TimeoutError, match="messages"):
            await wait_until_settled({"books": books.url}, timeout_seconds=0.1)
        assert (await running.admin_http.get("/v1/messages")).json()["messages"] == []

        books.gate.set()
        await books.wait_for_entries(11)

    assert "job failed" not in caplog.text
    assert StatusCode.ERROR not in {span.status.status_code for span in spans.get_finished_spans()}


async def test_a_failed_event_is_listed_with_those_behind_it(books: Books) -> None:
    books.failing = {"bad"}
    async with books.replica() as running:
        await publish(running, ["bad", "slow", "bad", "slow"])
        await books.wait_for("SELECT count(*) FROM dockyard.jobs WHERE error <> ''", 1)
        await books.wait_for_jobs(4)

        response = await running.admin_http.get("/v1/messages")

    assert [message["subject"] for message in response.json()["messages"]] == ["bad", "bad"]


async def test_a_long_backlog_stays_in_the_outbox(
    books: Books, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_queue, "MAX_WAITING_EVENTS", 100)
    async with books.replica() as running:
        await publish(running, range(400))
        await books.wait_for("SELECT count(*) > 50 FROM dockyard.jobs", True)
        # The relay purges only after the consumer has had time to read on.
        await books.wait_for("SELECT count(*) < 400 FROM dockyard.outbox", True)
        assert await running.rows("SELECT count(*) <= 105 FROM dockyard.jobs") == [(True,)]
        assert await running.rows("SELECT count(*) >= 295 FROM dockyard.outbox") == [(True,)]

        books.gate.set()
        await books.wait_for_entries(400)


@pytest.mark.parametrize("backlog", ["failed keys", "one slow key"])
async def test_some_backlogs_do_not_pause_the_consumer(
    books: Books, monkeypatch: pytest.MonkeyPatch, backlog: str
) -> None:
    monkeypatch.setattr(event_queue, "MAX_WAITING_EVENTS", 100)
    if backlog == "failed keys":
        books.failing = {"a", "b", "c"}

    async with books.replica() as running:
        await publish(running, "abc" * 100 if books.failing else "a" * 300)

        await books.wait_for_jobs(300)


async def test_the_backlog_of_one_key_is_bounded_too(
    books: Books, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_queue, "MAX_WAITING_EVENTS_OF_KEY", 100)
    async with books.replica() as running:
        await publish(running, "a" * 300)
        await books.wait_for("SELECT count(*) < 300 FROM dockyard.outbox", True)

        assert await running.rows("SELECT count(*) <= 100 FROM dockyard.jobs") == [(True,)]


@pytest.mark.parametrize("is_retry_backlog", [True, False], ids=["retries", "first attempts"])
async def test_a_backlog_leaves_slots_for_the_other_lane(
    books: Books, *, is_retry_backlog: bool
) -> None:
    """The last of 40 events is the only retry, or the only first attempt. It is claimed with the oldest."""
    async with books.replica() as running:
        await publish(running, [f"early {number}" for number in range(6)])
        await books.wait_until_begun(3)
        await books.wait_for("SELECT count(*) FROM dockyard.jobs WHERE attempt > 0", 6)
        await publish(running, range(39))
        await books.wait_for_jobs(45)
        await publish(running, ["last"])
        await books.wait_for_jobs(46)
        await running.rows(
            "UPDATE dockyard.jobs SET failing_since = now() WHERE attempt = 0 AND (key <> 'last') = $1",
            is_retry_backlog,
        )

        books.gate.set()
        await books.wait_for_entries(46)

    assert books.begun.index("last") < 25


async def test_retries_that_hang_leave_a_connection_for_healthy_events(books: Books) -> None:
    books.gate.set()
    books.failing = {f"hangs {number}" for number in range(12)}
    async with books.replica() as running:
        await publish(running, books.failing)
        await books.wait_for("SELECT count(failing_since) FROM dockyard.jobs", 12)
        books.failing = set()
        await books.wait_until_begun(len(books.begun) + 2)

        await publish(running, range(20))
        await books.wait_for_entries(20)


@pytest.mark.parametrize("form", ["ordinary", "batch"])
@pytest.mark.real_timeouts
async def test_a_row_that_stays_locked_delays_only_the_events_that_need_it(
    books: Books, form: str
) -> None:
    books.gate.set()
    async with books.replica(form) as running:
        async with running.locking(LOCK_WALLET):
            # If each waited for the lock, they would hold all connections for longer than this test waits.
            await publish(running, range(60), Paid(wallet=1))
            await books.wait_for("SELECT count(failing_since) FROM dockyard.jobs", 60)

            await publish(running, [f"other {number}" for number in range(20)])
            await books.wait_for_entries(20)
            assert await running.rows("SELECT sum(failures) FROM dockyard.jobs") == [(0,)]

        await books.wait_for_entries(80)

    assert await rows(books.url, "SELECT balance FROM wallets WHERE id = 1") == [(60,)]


async def test_events_wait_their_turn_for_a_row_that_is_only_busy(
    books: Books, caplog: pytest.LogCaptureFixture
) -> None:
    books.gate.set()
    async with books.replica() as running:
        async with running.locking(LOCK_WALLET):
            await publish(running, range(10), Paid(wallet=1))
            await running.wait_for_lock_waiter()
        await books.wait_for_entries(10)

    assert len(books.begun) == 10
    assert "job failed" not in caplog.text


async def test_an_orderly_stop_makes_the_claimed_events_due(books: Books) -> None:
    async with books.replica() as running:
        await publish(running, range(10))
        await books.wait_for("SELECT count(*) FROM dockyard.jobs WHERE due_at > now()", 6)

    unreleased = "SELECT key FROM dockyard.jobs WHERE due_at > now() OR open_attempts > 0"
    assert await rows(books.url, unreleased) == []


async def test_a_stop_during_a_claim_releases_its_events(
    books: Books, monkeypatch: pytest.MonkeyPatch
) -> None:
    has_claimed = asyncio.Event()
    execute = Connection.execute

    async def delay_response(connection: Connection, statement: Any, *values: Any) -> Any:
        claimed = await execute(connection, statement, *values)
        if statement is CLAIM and claimed:
            has_claimed.set()
            await work_for(0.1)
        return claimed

    monkeypatch.setattr(Connection, "execute", delay_response)
    monkeypatch.setattr(queue, "LAST_CLAIM_TIMEOUT_SECONDS", WAIT_TIMEOUT_SECONDS)
    async with books.replica() as running:
        await publish(running, ["a"])
        await has_claimed.wait()

    assert await rows(books.url, "SELECT key FROM dockyard.jobs WHERE due_at > now()") == []


@pytest.mark.parametrize(("old", "new"), [("ordinary", "batch"), ("batch", "ordinary")])
async def test_a_release_that_changes_the_form_keeps_the_order(
    books: Books, old: str, new: str
) -> None:
    books.gate.set()
    books.failing = {"a"}
    async with books.replica(old) as running:
        await publish(running, ["a"], Paid(number=0))
        await publish(running, ["a"], Paid(number=1))
        await books.wait_for_jobs(2)

    await rows(
        books.url, "UPDATE dockyard.jobs SET due_at = now() + '1 hour' WHERE due_at IS NOT NULL"
    )
    books.failing = set()
    async with books.replica(new) as running:
        await publish(running, ["b"])
        await books.wait_for_entries(1)
        await publish(running, ["a"], Paid(number=2))
        await books.wait_for_jobs(3)

        await running.rows("UPDATE dockyard.jobs SET due_at = now() WHERE due_at IS NOT NULL")
        await books.wait_for_entries(4)

    numbers = await rows(books.url, "SELECT number FROM entries WHERE key = 'a' ORDER BY place")
    assert numbers == [(0,), (1,), (2,)]
