"""One catalogue of failures, for saga steps and each kind of job that runs an application's function (G9, G15, G16)."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any

import httpx
import pytest
from sqlalchemy import text

from dockyard import (
    Action,
    ExecutionMode,
    InDoubtError,
    OverloadedError,
    RetryPolicy,
    Saga,
    SagaRun,
    Service,
    Topic,
    Transaction,
    UnavailableError,
)
from dockyard.errors import UnknownContractError
from dockyard.jobs import queue
from dockyard.jobs.queue import MAX_FAILURES, JobQueue
from dockyard.jobs.suspects import PARKED_LEVEL, Suspects
from dockyard.jobs.table import Job, NewJob, append_jobs, finish_jobs, promote_successors
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.event_queue import to_job
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.participant.termination import CoordinatorDirectory, CoordinatorOutcome
from tests.framework.participant.expired_holds import EXPIRE_HOLDS, FixedCoordinator
from tests.framework.saga.unit.scheduler_harness import http_error
from tests.support.jobs import pass_time, run_jobs
from tests.support.running_service import RunningService, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

KINDS = {
    "timer": "timer:work",
    "event": "event:notes-notes",
    "delivery": "external:notes:work",
    "call": "call:call",
    "hold": "hold:hold:reserve",
}
SELECT_STATE = "SELECT failures, parked FROM dockyard.jobs WHERE split_part(key, ' ', 1) = 'a'"
SELECT_DELAY = "SELECT round(extract(epoch FROM due_at - failing_since))::int FROM dockyard.jobs"
COUNT_READ_ROWS = text(
    "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'jobs'"
)
COUNT_READ_ENTRIES = text(
    "SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid)) FROM pg_stat_user_indexes WHERE relname = 'jobs'"
)
OUTAGES = [
    UnavailableError("down"),
    InDoubtError("lost", code="timeout"),
    http_error(503),
    http_error(502),
    httpx.ReadError("lost"),
    ExceptionGroup("tasks", [UnavailableError("down"), httpx.ConnectError("refused")]),
]
BUGS = [
    ValueError("a bug \0"),
    FileNotFoundError(),
    http_error(400),
    ExceptionGroup("tasks", [UnavailableError("down"), KeyError()]),
]


@dataclass(frozen=True)
class Note:
    key: str


NOTES = Topic("notes", events=[Note], publishers=["notes"], subscribers=["notes"])
CALL, HOLD = (Action("notes", name, request=Note, result=Note) for name in ("call", "hold"))
WAITS = [http_error(429, "900"), OverloadedError("wait", retry_after_seconds=900)]


class Worker:
    """A replica whose one function raises `errors[key]`, waits if the key is in `hanging`, or records the key."""

    running: RunningService

    def __init__(self, kind: str, url: str, redis_url: str) -> None:
        self.kind, self.url, self.redis_url = kind, url, redis_url
        self.errors: dict[str, Exception] = {}
        self.hanging: set[str] = set()
        self._stopping = asyncio.Event()
        self.begun: list[str] = []
        self.done: list[str] = []

    async def work(self, _: Any, note: Note) -> None:
        self.begun.append(note.key)
        if note.key in self.hanging:
            await self._stopping.wait()
            raise UnavailableError("stopping")
        if note.key in self.errors:
            raise self.errors[note.key]
        self.done.append(note.key)

    async def echo(self, _: Any, note: Note) -> Note:
        return note

    async def work_and_echo(self, _: Any, note: Note) -> Note:
        await self.work(None, note)
        return note

    @asynccontextmanager
    async def run(self, *, background_tasks: bool = False) -> AsyncIterator[Worker]:
        async def release() -> None:
            self._stopping.set()

        service: Service[Any] = Service("notes")
        service.registry.add_resource(
            lambda context: context.lifecycle.drain_hooks.insert(0, release)
        )
        self.command = service.command(name="work")(self.work)
        service.subscribe(NOTES, Note)(self.work)
        service.subscribe_external(NOTES, Note, name="work", timeout_seconds=WAIT_TIMEOUT_SECONDS)(
            self.work
        )
        service.external_action(CALL, key_lifetime=None)(self.work_and_echo)
        hold = service.action(HOLD)(self.echo)
        hold.try_(self.echo), hold.confirm(self.work), hold.cancel(self.work)
        settings: dict[str, Any] = {
            "call_park_after_seconds": 0,
            "redis_url": self.redis_url,
            "redis_namespace": NAMESPACE,
        }
        async with run_service(
            service, self.url, background_tasks=background_tasks, **settings
        ) as self.running:
            yield self

    async def add(self, *keys: str) -> None:
        if self.kind == "hold":
            return await self._add_holds(keys)
        async with self.running.service.transaction() as tx:
            for key in keys:
                await self._add(tx, key)

    async def _add_holds(self, keys: tuple[str, ...]) -> None:
        context = self.running.context
        context.get(CoordinatorDirectory).add("trips", FixedCoordinator(CoordinatorOutcome.CONFIRM))
        for key in keys:
            step = context.ids.new("step")
            await self.running.execute(
                HOLD, key, Note(key), step=step, mode=ExecutionMode.RESERVE, coordinator="trips"
            )
        await self.running.rows(EXPIRE_HOLDS)
        await context.get(ParticipantRuntime).holds.sweep()

    async def _add(self, tx: Transaction, key: str) -> None:
        if self.kind == "call":
            command = ActionCommand(CALL, key, request=Note(key), step=tx.new_id("step"))
            await tx.unit.context.get(ParticipantRuntime).execute_in_unit(tx.unit, [command])
            return
        if self.kind == "timer":
            tx.schedule(self.command, Note(key), after=timedelta(), key=key)
            return
        data, time = NOTES.codec(Note).encode(Note(key)), "2026-01-31T00:00:00+00:00"
        event = DeliveredEvent(
            key, "notes", "Note", "/services/notes", key, time, "", data, "notes:notes:0", 1
        )
        await append_jobs(tx.connection, KINDS[self.kind], [to_job(event)])

    async def attempt(self, times: int = 1) -> list[tuple[Any, ...]]:
        """Attempt each job `times` times, and return the failures of the job `a` and whether it is parked."""
        for _ in range(times):
            await run_jobs(self.running.context)
        return await self.running.rows(SELECT_STATE)


@pytest.fixture(params=KINDS)
async def stopped(
    request: pytest.FixtureRequest, make_database: DatabaseFactory, clean_redis: str
) -> Worker:
    return Worker(request.param, await make_database("notes", seed_sql=["SELECT 1"]), clean_redis)


@pytest.fixture
async def worker(stopped: Worker) -> AsyncIterator[Worker]:
    async with stopped.run():
        yield stopped


async def test_a_bug_parks_only_its_job_until_an_operator_retries_it(worker: Worker) -> None:
    for error in BUGS:
        worker.errors["a"] = error
        await worker.add("a", "b")
        assert await worker.attempt(MAX_FAILURES - 1) == [(MAX_FAILURES - 1, False)]
        assert await worker.attempt(2) == [(MAX_FAILURES, True)]
        (letter,) = (await worker.running.admin_http.get("/v1/messages")).json()["messages"]
        assert (letter["kind"], letter["subject"], "http://bank" in letter["error"]) == (
            worker.kind,
            "a",
            False,
        )
        worker.errors.clear()
        await worker.running.admin_http.post(
            f"/v1/messages/{letter['message_id']}/retry", json={"justification": "ok"}
        )
        assert await worker.attempt() == []
    assert worker.done == ["b", "a"] * len(BUGS)


async def test_an_outage_never_counts_and_slows_the_attempts_down(worker: Worker) -> None:
    await worker.add("a")
    for error in OUTAGES:
        worker.errors["a"] = error
        assert await worker.attempt() == [(0, False)]
        await pass_time(worker.url, timedelta(days=1))
    ((seconds,),) = await worker.running.rows(SELECT_DELAY)
    assert seconds >= timedelta(days=len(OUTAGES) - 1).total_seconds() + 5


async def test_the_error_of_a_socket_counts_only_inside_a_transaction(worker: Worker) -> None:
    worker.errors["a"] = ConnectionRefusedError()
    await worker.add("a")
    assert await worker.attempt() == [(int(worker.kind in {"timer", "event"}), False)]


async def test_an_outage_of_one_job_counts_after_a_day(
    worker: Worker, monkeypatch: pytest.MonkeyPatch
) -> None:
    worker.errors["a"] = OUTAGES[0]
    await worker.add("a", "b")
    await worker.attempt()
    await pass_time(worker.url, timedelta(days=1))
    assert await worker.attempt() == [(0, False)], "the others have only just recovered"
    monkeypatch.setattr(queue, "RECOVERY_SECONDS", 0)
    monkeypatch.setattr(queue, "RECENT_SUCCESS_SECONDS", WAIT_TIMEOUT_SECONDS)
    assert await worker.attempt() == [(1, False)]


@pytest.mark.parametrize("error", WAITS, ids=repr)
async def test_a_request_to_wait_is_obeyed_and_counts_after_a_day(
    worker: Worker, error: Exception
) -> None:
    worker.errors["a"] = error
    await worker.add("a")
    assert (await worker.attempt(), await worker.running.rows(SELECT_DELAY)) == (
        [(0, False)],
        [(900,)],
    )
    await pass_time(worker.url, timedelta(days=1))
    assert await worker.attempt() == [(1, False)]


async def test_work_that_this_release_cannot_read_counts_after_the_rollout(worker: Worker) -> None:
    worker.errors["a"] = UnknownContractError("a newer release wrote this")
    await worker.add("a")
    assert await worker.attempt(MAX_FAILURES) == [(0, False)]
    await pass_time(worker.url, timedelta(minutes=10))
    assert await worker.attempt(MAX_FAILURES) == [(MAX_FAILURES, True)]


async def test_a_job_that_keeps_killing_its_process_is_parked_and_its_neighbour_is_not(
    worker: Worker, caplog: pytest.LogCaptureFixture
) -> None:
    await worker.add("a", "b")
    claimed = []
    while not await worker.running.rows(
        "SELECT FROM dockyard.jobs WHERE open_attempts >= $1", PARKED_LEVEL
    ):
        await pass_time(worker.url, timedelta(hours=1))
        process = JobQueue(worker.running.context)
        process._kinds = worker.running.context.get(JobQueue)._kinds
        claimed.append(jobs := await process._claim(process._kinds))
        if [job.key[0] for job in jobs] == ["b"]:  # Any process that has claimed `a` dies.
            await process._attempt(jobs[0])
            await process._store_results()
    assert [len(jobs) for jobs in claimed] == [2, 2, 1, 1, 1, 1]
    assert (await worker.attempt(), worker.begun) == ([(1, True)], ["b"])
    assert [
        vars(record)["key"][0] for record in caplog.records if "dead letter" in record.message
    ] == ["a"]


@pytest.mark.parametrize("stopped", ["timer"], indirect=True)
@pytest.mark.parametrize(("slots", "sizes"), [(20, [20, 20, 16, 4, 1]), (6, [6, 6, 4, 1, 1])])
async def test_crashes_narrow_the_suspect_jobs_in_steps(
    worker: Worker, slots: int, sizes: list[int]
) -> None:
    await worker.add(*map(str, range(20)))
    kind = worker.running.context.get(JobQueue)._kinds[KINDS["timer"]].kind
    for size in sizes:
        await worker.running.rows("UPDATE dockyard.jobs SET due_at = now()")
        process = JobQueue(worker.running.context)
        process.declare(replace(kind, max_concurrency=slots))
        levels = [job.level for job in await process._claim([kind.name])]
        assert levels.count(max(levels)) == size
        assert len(levels) <= slots


@pytest.mark.parametrize("stopped", ["timer"], indirect=True)
async def test_crashes_narrow_other_suspects_in_steps(worker: Worker) -> None:
    async with AsyncExitStack() as interrupted, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        for size, room in [(100, 1), (64, 0), (16, 0), (4, 0), (1, 0), (1, 0), (1, 0)]:
            process = Suspects(worker.running.context)
            await asyncio.gather(
                *(interrupted.enter_async_context(process.guard(str(work))) for work in range(size))
            )
            assert process.room == room
    parked = await worker.running.rows(
        "SELECT work FROM dockyard.interruptions WHERE count = $1", PARKED_LEVEL
    )
    assert parked == [("0",)]


async def test_a_shutdown_does_not_count(stopped: Worker) -> None:
    async def has_begun() -> bool:
        return bool(stopped.begun)

    stopped.hanging.add("a")
    async with stopped.run(background_tasks=True) as worker:
        await worker.add("a")
        await until(has_begun)
    assert await worker.running.rows("SELECT sum(open_attempts + failures) FROM dockyard.jobs") == [
        (0,)
    ]


@pytest.mark.parametrize("stopped", ["delivery"], indirect=True)
async def test_the_lease_of_a_running_job_is_renewed(worker: Worker) -> None:
    await worker.add("a")
    jobs = worker.running.context.get(JobQueue)
    await jobs._claim(jobs._kinds)
    await worker.running.rows("UPDATE dockyard.jobs SET due_at = now()")
    assert await jobs._claim(jobs._kinds) == []
    assert await worker.running.rows("SELECT attempt, due_at > now() FROM dockyard.jobs") == [
        (1, True)
    ]


@pytest.mark.parametrize("stopped", ["timer", "event", "delivery"], indirect=True)
async def test_a_new_claim_fences_the_former_worker(worker: Worker) -> None:
    await worker.add("a")
    jobs = worker.running.context.get(JobQueue)
    for error in (None, BUGS[0]):
        await pass_time(worker.url, timedelta(hours=1))
        (former,) = await jobs._claim(jobs._kinds)
        await worker.running.rows("UPDATE dockyard.jobs SET attempt = attempt + 1")
        worker.errors = {"a": error} if error else {}
        await jobs._attempt(former)
        await jobs._store_results()
        assert await worker.running.rows(SELECT_STATE) == [(0, False)]


async def test_jobs_that_no_release_runs_are_parked_after_the_rollout(worker: Worker) -> None:
    await worker.add("a", "b")
    database, none = worker.running.context.database, {"kinds": ["timer:other"]}
    await database.execute_write(queue.PARK_UNDECLARED, none)
    await pass_time(worker.url, timedelta(hours=1))
    await database.execute_write(queue.PARK_UNDECLARED, {"kinds": [KINDS[worker.kind]]})
    await worker.running.rows(
        "UPDATE dockyard.jobs SET attempt = 1, due_at = now() WHERE key LIKE 'b%'"
    )
    await database.execute_write(
        queue.PARK_UNDECLARED, none
    )  # A replica of another release works on the backlog.
    assert await worker.running.rows(SELECT_STATE) == [(0, False)]
    await pass_time(worker.url, timedelta(hours=1))
    async with run_service(Service("notes"), worker.url, background_tasks=True):
        await until(
            lambda: worker.running.rows("SELECT FROM dockyard.jobs HAVING bool_and(parked)")
        )


@pytest.mark.parametrize("stopped", ["delivery"], indirect=True)
async def test_a_locked_key_delays_the_jobs_of_no_other_kind(worker: Worker) -> None:
    await worker.add("a")
    async with worker.running.locking(
        f"SELECT pg_advisory_xact_lock(hashtext('{KINDS['delivery']}'), hashtext('a'))"
    ):
        await worker.attempt()
        worker.kind = "timer"
        await worker.add("b")
        assert (await worker.attempt(), worker.done) == ([(0, False)], ["a", "b"])
    await worker.add("c")
    assert (await worker.attempt(), worker.done) == ([], ["a", "b", "c"])


@pytest.mark.parametrize("stopped", ["delivery"], indirect=True)
async def test_the_backlog_of_one_key_is_not_read_for_another(worker: Worker) -> None:
    kind = KINDS["delivery"]
    await worker.running.rows(
        "INSERT INTO dockyard.jobs (kind, key, due_at) SELECT $1, 'deep', NULL FROM generate_series(1, 20000)",
        kind,
    )
    await worker.running.rows("ANALYZE dockyard.jobs")
    async with worker.running.service.transaction() as tx:
        for key in "aaz":
            await worker._add(tx, key)
        await promote_successors(tx.connection, kind, ["a", "gone"])
        assert await tx.connection.scalar(COUNT_READ_ROWS) < 100


@pytest.mark.parametrize("stopped", ["delivery"], indirect=True)
async def test_a_job_finds_its_successor_without_passing_the_finished_ones(worker: Worker) -> None:
    kind = KINDS["delivery"]
    async with worker.running.service.transaction() as tx:
        await append_jobs(tx.connection, kind, [NewJob("busy", b"")] * 2000)
    *_, (first_id,), (second_id,) = await worker.running.rows(
        "SELECT id FROM dockyard.jobs ORDER BY id"
    )
    first = Job(first_id, 0, kind, "busy", b"", "", 0, 0, 0, 0, attributes={}, claimed_at=0)

    # The entries of these jobs stay in the index, as they do while a backup has its snapshot.
    async with worker.running.service.transaction() as tx:
        await tx.session.execute(text("DELETE FROM dockyard.jobs WHERE id < :id"), {"id": first_id})
        await tx.session.execute(text("SET LOCAL enable_seqscan = off"))
        before = await tx.connection.scalar(COUNT_READ_ENTRIES)

        assert await finish_jobs(tx.connection, [first])
        assert await tx.connection.scalar(COUNT_READ_ENTRIES) - before < 100

    due = await worker.running.rows("SELECT id FROM dockyard.jobs WHERE due_at IS NOT NULL")
    assert due == [(second_id,)]


@pytest.mark.parametrize("step", ["local", "external"])
async def test_a_saga_parks_for_a_bug_and_waits_for_an_outage(
    make_database: DatabaseFactory, step: str
) -> None:
    catalogue = {str(number): error for number, error in enumerate([*BUGS, *WAITS, *OUTAGES])}
    attempts: Counter[str] = Counter()
    service, saga = Service("notes"), Saga("note", input=Note)
    retry = RetryPolicy(MAX_FAILURES, 0.001, 0.01)

    async def fail(run: SagaRun[Note]) -> None:
        attempts[run.input.key] += 1
        raise catalogue[run.input.key]

    async def work(_: Any, run: SagaRun[Note]) -> None:
        await fail(run)

    @saga.pivot
    async def decide(tx: Transaction, run: SagaRun[Note]) -> None: ...

    (saga.local if step == "local" else saga.external)(retry=retry)(work)
    sagas = service.coordinator(saga)
    url = await make_database("notes", seed_sql=["SELECT 1"])
    async with run_service(
        service, url, background_tasks=True, recovery_min_age_seconds=600
    ) as notes:
        for key in catalogue:
            await sagas.run(saga, Note(key), wait_seconds=0, key=None)

        async def list_parked() -> set[str]:
            return {
                key
                for (key,) in await notes.rows(
                    "SELECT input->>'key' FROM dockyard.sagas WHERE status = 'parked'"
                )
            }

        async def has_failed_often() -> bool:
            outages = [attempts[key] for key, error in catalogue.items() if error in OUTAGES]
            return min(outages) > 2 * MAX_FAILURES and len(await list_parked()) >= len(BUGS)

        await until(has_failed_often)
        assert await list_parked() == {key for key, error in catalogue.items() if error in BUGS}
    assert [attempts[key] for key in catalogue][: -len(OUTAGES)] == [MAX_FAILURES] * len(BUGS) + [
        1
    ] * len(WAITS)
