"""Tests that a timer takes effect once, despite crashes, races, faulty handlers and releases (G15)."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from opentelemetry import trace

from dockyard import InvalidRequestError, RejectedError
from dockyard.audit.builtin_invariants import operator_warnings, timers_fire
from dockyard.audit.databases import open_databases
from dockyard.audit.findings import AuditWarning, InFlight, Violation
from dockyard.jobs.queue import JOBS_BACKLOG, MAX_FAILURES, JobQueue
from examples.how_to import timers as library
from tests.framework.timers.reminders import SEED_SQL, Reminder, Replica
from tests.support.jobs import pass_time, run_jobs
from tests.support.running_service import RunningService, rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tracing import recording
from tests.support.waiting import until

NOW = timedelta()


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("reminders", seed_sql=SEED_SQL)


@pytest.fixture
def replica() -> Replica:
    return Replica()


@pytest.fixture
async def running(replica: Replica, url: str) -> AsyncIterator[RunningService]:
    async with run_service(replica.service, url) as running:
        yield running


async def fire(running: RunningService) -> int:
    return await run_jobs(running.context)


async def sent(url: str) -> list[tuple[str, str]]:
    return await rows(url, "SELECT * FROM sent ORDER BY key, note")


async def until_true(url: str, condition: str) -> None:
    await until(lambda: rows(url, f"SELECT WHERE {condition}"))


async def audit(url: str) -> list[type]:
    async with open_databases({"reminders": url}) as db:
        findings = [
            finding
            for check in (timers_fire, operator_warnings)
            async for finding in check.check(db)
        ]
    return [
        type(finding)
        for finding in findings
        if isinstance(finding, Violation | InFlight | AuditWarning)
    ]


async def backlog(running: RunningService) -> tuple[bool, int, int]:
    values = {"kinds": ["timer:remind", "timer:hurry", "timer:other"], "components": ["timers"] * 3}
    backlogs = await running.context.database.execute_write(JOBS_BACKLOG, values)
    ((_, lag_seconds, due, parked),) = [row for row in backlogs if row[0] == "timers"]
    return lag_seconds > 0, due, parked


async def test_the_last_change_of_a_key_counts(replica: Replica, running: RunningService) -> None:
    await replica.schedule("postponed")
    await replica.schedule("cancelled later")
    async with replica.service.transaction() as tx:
        tx.schedule(replica.remind, Reminder("first"), after=NOW, key="replaced")
        tx.schedule(
            replica.remind, Reminder("second"), at=datetime(2001, 1, 1, tzinfo=UTC), key="replaced"
        )
        tx.schedule(replica.other, Reminder("other command"), after=NOW, key="replaced")
        tx.schedule(replica.remind, Reminder(), after=NOW, key="cancelled")
        tx.cancel_timer(replica.remind, "cancelled")
        tx.cancel_timer(replica.remind, "cancelled later")
        tx.schedule(replica.remind, Reminder(), at=tx.now + timedelta(days=1), key="postponed")
    assert (await audit(running.url), await backlog(running)) == ([InFlight] * 2, (True, 2, 0))
    assert await fire(running) == 2
    assert await sent(running.url) == [("replaced", "other command"), ("replaced", "second")]
    assert await running.rows("SELECT key FROM dockyard.jobs") == [("postponed",)]
    assert (await audit(running.url), await backlog(running)) == ([], (False, 0, 0))


async def test_a_rejection_discards_writes_and_successors_and_ends_the_timer(
    replica: Replica, running: RunningService
) -> None:
    with pytest.raises(RejectedError):
        await replica.remind(Reminder("rejected", repeats=1), key="request")
    await replica.schedule("a", "rejected", repeats=1)
    assert await fire(running) == 1
    assert await sent(running.url) == await running.rows("TABLE dockyard.jobs") == []


async def test_a_mistake_is_refused_where_it_is_made(
    replica: Replica, running: RunningService
) -> None:
    mistakes: list[tuple[dict[str, Any], type[Exception]]] = [
        ({}, ValueError),
        ({"after": NOW, "at": datetime(2030, 1, 1, tzinfo=UTC)}, ValueError),
        ({"at": datetime(2030, 1, 1, tzinfo=UTC).replace(tzinfo=None)}, ValueError),
        ({"after": timedelta.max}, ValueError),
        ({"after": NOW, "key": "\0"}, InvalidRequestError),
        ({"after": NOW, "request": "text"}, TypeError),
        ({"after": NOW, "request": Reminder("x" * 300_000)}, InvalidRequestError),
        ({"after": NOW, "command": Replica().remind}, ValueError),
    ]
    async with replica.service.transaction() as tx:
        for mistake, error in mistakes:
            with pytest.raises(error):
                tx.schedule(**{"command": replica.remind, "request": Reminder(), **mistake})


async def test_two_replicas_fire_each_timer_and_its_successors_once(url: str) -> None:
    first, second = Replica(), Replica()
    async with (
        run_service(first.service, url, background_tasks=True),
        run_service(second.service, url, background_tasks=True),
    ):
        await asyncio.gather(
            *((first, second)[n % 2].schedule(f"{n:02}", repeats=2) for n in range(30))
        )
        await until_true(url, "NOT EXISTS (TABLE dockyard.jobs)")
    assert await sent(url) == [(f"{n:02}", "") for n in range(30) for _ in range(3)]


async def test_a_handler_that_outlasts_its_claim_does_not_run_twice(
    replica: Replica, running: RunningService
) -> None:
    await replica.schedule("a", "gated")
    second = Replica(is_repaired=True)
    async with asyncio.TaskGroup() as group, run_service(second.service, running.url) as other:
        group.create_task(fire(running))
        await replica.entered.wait()
        claimed = await fire(other)
        replica.released.set()
    assert (claimed, second.calls, await sent(running.url)) == (0, {}, [("a", "gated")])


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_a_change_that_commits_first_rolls_the_running_handler_back(
    replica: Replica, running: RunningService, is_replaced: bool
) -> None:
    await replica.schedule("a", "gated", repeats=1)
    async with asyncio.TaskGroup() as group:
        group.create_task(fire(running))
        await replica.entered.wait()
        await (replica.schedule("a", days=1) if is_replaced else replica.cancel("a"))
        replica.released.set()
    assert await sent(running.url) == []
    assert (
        await running.rows("SELECT due_at > now(), error FROM dockyard.jobs")
        == [(True, "")] * is_replaced
    )


async def test_a_cancellation_that_loses_deletes_the_successor(
    replica: Replica, running: RunningService
) -> None:
    await running.rows(
        "CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql"
        " AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END'"
    )
    await running.rows(
        "CREATE CONSTRAINT TRIGGER pause_commit AFTER INSERT ON sent INITIALLY DEFERRED"
        " FOR EACH ROW EXECUTE FUNCTION pause()"
    )
    await replica.schedule("a", repeats=1)
    waiters = "(SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')"
    jobs = running.context.get(JobQueue)
    async with asyncio.TaskGroup() as group, running.locking("SELECT pg_advisory_xact_lock(1)"):
        group.create_task(jobs._attempt(*await jobs._claim(jobs._kinds)))
        await until_true(running.url, f"{waiters} = 1")
        group.create_task(replica.cancel("a"))
        await until_true(running.url, f"{waiters} = 2")
    assert (await sent(running.url), await running.rows("TABLE dockyard.jobs")) == ([("a", "")], [])


async def test_hanging_and_failing_handlers_delay_no_other_timer(
    replica: Replica, url: str
) -> None:
    async with run_service(replica.service, url, background_tasks=True), AsyncExitStack() as stack:
        stack.callback(replica.released.set)
        await replica.schedule("hanging", "gated")
        await replica.entered.wait()
        await replica.schedule("failing", "broken")
        await replica.schedule("same command")
        await until_true(url, "(SELECT count(*) FROM sent) = 1")
        for number in range(20):
            await replica.schedule(f"hanging {number}", "gated")
        async with replica.service.transaction() as tx:
            tx.schedule(
                replica.other, Reminder(), after=timedelta(milliseconds=50), key="other command"
            )
        await until_true(url, "(SELECT count(*) FROM sent) = 2")


@pytest.mark.parametrize(
    ("note", "action"),
    [
        ("broken", "retry"),
        pytest.param("gated", "skip", marks=pytest.mark.real_timeouts),
        ("needs a caller", "skip"),
    ],
)
async def test_a_failing_timer_becomes_a_dead_letter(
    replica: Replica, running: RunningService, note: str, action: str
) -> None:
    async with replica.service.transaction() as tx:
        tx.schedule(
            replica.hurry if note == "gated" else replica.remind, Reminder(note), after=NOW, key="a"
        )
    for _ in range(MAX_FAILURES):
        await fire(running)
    assert await fire(running) == 0
    assert (await audit(running.url), await backlog(running)) == ([AuditWarning], (False, 0, 1))
    (letter,) = (await running.admin_http.get("/v1/messages")).json()["messages"]
    assert (letter["subject"], letter["state"], letter["failures"]) == (
        "a",
        "dead-lettered",
        MAX_FAILURES,
    )

    replica.is_repaired = True
    body = {"justification": "repaired"} | (
        {"evidence": "sent by hand"} if action == "skip" else {}
    )
    response = await running.admin_http.post(
        f"/v1/messages/{letter['message_id']}/{action}", json=body
    )
    assert (response.json()["kind"], response.json()["subject"]) == ("timer", "a")
    await fire(running)
    assert await sent(running.url) == [("a", note)] * (action == "retry")
    assert await running.rows("TABLE dockyard.jobs") == []


async def test_the_audit_reports_a_timer_that_is_long_overdue(
    replica: Replica, running: RunningService
) -> None:
    await replica.schedule("outage", "unavailable")
    await fire(running)
    await pass_time(running.url, timedelta(hours=1))
    assert await audit(running.url) == [Violation]


async def test_a_timer_of_a_prepared_transaction_waits_for_the_commit(
    replica: Replica, running: RunningService
) -> None:
    gid = f"timers/{running.context.database.name}"
    await replica.schedule("replaced", "old")
    async with replica.service.transaction() as tx:
        tx.schedule(replica.remind, Reminder("new"), after=NOW, key="replaced")
        tx.connection.prepare_as(gid)
    try:
        assert await fire(running) == 0
    finally:
        await running.rows(f"COMMIT PREPARED '{gid}'")
    await fire(running)
    assert await sent(running.url) == [("replaced", "new")]


async def test_a_timer_has_its_own_trace_with_a_link_to_its_cause(
    replica: Replica, running: RunningService
) -> None:
    with recording() as spans:
        with trace.get_tracer(__name__).start_as_current_span("request") as request:
            await replica.schedule("a")
        await fire(running)
    (span,) = (span for span in spans.get_finished_spans() if span.name == "timer remind")
    assert span.parent is None
    assert [link.context.span_id for link in span.links] == [request.get_span_context().span_id]


async def test_operators_list_timers_by_due_time(replica: Replica, running: RunningService) -> None:
    for key, days in {"c": 2, "a": 0, "b": 1}.items():
        await replica.schedule(key, days=days)
    first = (await running.admin_http.get("/v1/timers", params={"page_size": 2})).json()
    second = (
        await running.admin_http.get("/v1/timers", params={"page_token": first["next_page_token"]})
    ).json()
    listed = [(timer["key"], timer["state"]) for timer in first["timers"] + second["timers"]]
    assert (listed, second["next_page_token"]) == (
        [("a", "due"), ("b", "scheduled"), ("c", "scheduled")],
        "",
    )
    assert (await running.admin_http.get("/v1/timers", params={"command": "other"})).json()[
        "timers"
    ] == []


async def test_the_guide_reminds_until_the_book_is_back(url: str) -> None:
    loan = library.Loan(book_id="emma")
    async with run_service(library.service, url) as running:
        await library.lend(loan, key=None)
        for weeks in (4, 1):
            assert await fire(running) == 0
            await pass_time(url, timedelta(weeks=weeks))
            assert await fire(running) == 1
        await library.return_book(loan, key=None)
        assert await running.rows("SELECT subject FROM dockyard.outbox") == [("emma",)] * 2
        assert await running.rows("TABLE dockyard.jobs") == []
