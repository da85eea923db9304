"""Conformance tests for the in-memory and PostgreSQL logs of saga progress, plus tests specific to PostgreSQL."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
import pytest_asyncio
from msgspec.structs import replace
from sqlalchemy import text

from dockyard.clock import SystemClock
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, PendingError, RejectedError
from dockyard.request.metadata import Deadline
from dockyard.saga.declaration.definition import Decision, WaitActivity
from dockyard.saga.declaration.run import Failure
from dockyard.saga.log import decisions
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    ConditionDecided,
    DefaultUsed,
    Ended,
    FaultKind,
    ForceClosed,
    ItemsDecided,
    Parked,
    PivotDecided,
    Resumed,
    Skipped,
    Started,
    StepDone,
    StepFailed,
    StepPending,
    StepRejected,
    Suspended,
    TakenOver,
    UndoDecided,
    UndoDone,
    UndoFailed,
    WokeUp,
)
from dockyard.saga.log.interface import (
    COMPENSATING,
    ENDED,
    PARKED,
    RUNNING,
    WAITING,
    AppendResult,
    LogAppendRequest,
    LogConflictError,
    LogRecord,
    Room,
    SagaInstance,
    SagaLog,
    Verdict,
)
from dockyard.saga.log.postgres import PostgresSagaLog, append_records, hold_ownership, insert_sagas
from dockyard.saga.steps import waits
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.waits import SignalOutcome
from tests.support.fakes.saga_log import MemorySagaLog
from tests.support.fakes.saga_waits import MemoryWaits
from tests.support.temp_databases import rolled_back
from tests.support.waiting import until

MakeDatabase = Callable[..., Awaitable[str]]
NOON = datetime(2026, 3, 1, 12, 0, 0, 123456, UTC)
ROOM = Room(10, 10)
THREE_DAYS = timedelta(days=3)
ABORT = CancelRequested("the applicant withdrew", "withdrawn")

EVERY_ENTRY: tuple[AnyLogEntry, ...] = (
    Started(),
    TakenOver("run_1"),
    StepFailed("deduct", 1, FaultKind.IN_DOUBT, "no response"),
    StepDone("deduct", {"lines": [{"sku": "lamp", "quantity": 2}], "größe": None, "sum": 12.5}),
    StepRejected("charge", "card-declined", "insufficient funds"),
    ConditionDecided("approval", True),
    ItemsDecided("reserve", ("lamp",), ({"sku": "lamp"},)),
    StepPending("approval", "waiting for a signal", NOON, {"url": "https://example.com"}),
    DefaultUsed("approval", {"is_approved": False}),
    PivotDecided("confirm"),
    CancelRequested("changed my mind"),
    UndoDecided("charge", "card-declined", "insufficient funds"),
    UndoFailed("deduct", 1, "closed"),
    UndoDone("deduct", "restocked"),
    Parked("step notify failed"),
    Resumed("ops", "fixed"),
    Skipped("notify", "ops", "by phone", "ticket 7"),
    ForceClosed("ops", "cannot be fixed"),
    Ended("compensated"),
)


DISCONNECT_AT_COMMIT = (
    """
    CREATE FUNCTION cut() RETURNS trigger LANGUAGE plpgsql AS
    $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NULL; END $$
    """,
    """
    CREATE CONSTRAINT TRIGGER cut AFTER INSERT ON dockyard.saga_log DEFERRABLE INITIALLY DEFERRED
       FOR EACH ROW EXECUTE FUNCTION cut()
    """,
)
AWAITS_SAGA_LOG = text(
    "SELECT true FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
)


@dataclass
class SagaLogUnderTest:
    """A saga log under test, with the functions that change a saga's row in the caller's transaction."""

    log: SagaLog
    start: Callable[[Sequence[SagaInstance]], Awaitable[None]]
    wake: Callable[[str], Awaitable[None]]
    abort: Callable[[str], Awaitable[None]]
    attempt_wait: Callable[[WaitActivity, ActivityAttempt], Awaitable[Any]]
    store_signal: Callable[[str, str, Any], Awaitable[SignalOutcome]]


def _memory_backend() -> SagaLogUnderTest:
    memory = MemorySagaLog()
    memory_waits = MemoryWaits(memory, SystemClock())

    async def start(instances: Sequence[SagaInstance]) -> None:
        memory.start(instances)

    async def wake(saga_id: str) -> None:
        memory.wake(saga_id)

    async def abort(saga_id: str) -> None:
        memory.abort(saga_id, ABORT)

    return SagaLogUnderTest(
        memory, start, wake, abort, memory_waits.execute, memory_waits.store_signal
    )


def _postgres_backend(database: Database) -> SagaLogUnderTest:
    async def wake(saga_id: str) -> None:
        async with database.transaction() as connection:
            await waits.wake(connection, [saga_id])

    async def abort(saga_id: str) -> None:
        async with database.transaction() as connection:
            await decisions.record_abort(connection, saga_id, Failure(ABORT.code, ABORT.reason))

    async def store_signal(saga_id: str, step: str, signal: Any) -> SignalOutcome:
        async with database.transaction() as connection:
            is_aborted = (await decisions.lock(connection, saga_id)).decision == Decision.ABORT
            return await waits.store_signal(
                connection, saga_id, step, signal, dict, is_aborted=is_aborted
            )

    log, attempt_wait = PostgresSagaLog(database), waits.WaitRunner(database).execute
    return SagaLogUnderTest(log, _make_starter(database), wake, abort, attempt_wait, store_signal)


@asynccontextmanager
async def _postgres(make_database: MakeDatabase) -> AsyncIterator[Database]:
    database = Database(
        await make_database("saga-log", seed_sql=("SELECT 1",)), 4, "test", force_index_plans=True
    )
    yield database
    await database.close()


@pytest_asyncio.fixture
async def database(make_database: MakeDatabase) -> AsyncIterator[Database]:
    async with _postgres(make_database) as opened:
        yield opened


@pytest_asyncio.fixture(params=["memory", "postgres"])
async def backend(
    request: pytest.FixtureRequest, make_database: MakeDatabase
) -> AsyncIterator[SagaLogUnderTest]:
    if request.param == "memory":
        yield _memory_backend()
        return
    async with _postgres(make_database) as opened:
        yield _postgres_backend(opened)


def _make_starter(database: Database) -> Callable[[Sequence[SagaInstance]], Awaitable[None]]:
    async def start(instances: Sequence[SagaInstance]) -> None:
        async with database.transaction() as connection:
            await insert_sagas(connection, instances)

    return start


def instance(saga_id: str = "o1", kind: str = "checkout") -> SagaInstance:
    return SagaInstance(
        saga_id, kind, 3, {"id": saga_id, "skus": ["lamp", "chair"]}, "00-trace-01", NOON
    )


def log_append(
    saga_id: str,
    *entries: AnyLogEntry,
    after: int = 0,
    time_offset: timedelta = timedelta(),
    owner_token: int = 0,
) -> LogAppendRequest:
    records = [
        LogRecord(seq, NOON + timedelta(seconds=seq) + time_offset, entry)
        for seq, entry in enumerate(entries, after + 1)
    ]
    return LogAppendRequest(saga_id, records, owner_token)


async def refused(log: SagaLog, *appends: LogAppendRequest) -> dict[str, AppendResult]:
    """Write to the log, and return the results of the appends that were not written."""
    results = zip(appends, await log.write(appends), strict=True)
    return {request.saga_id: result for request, result in results if result is not Verdict.WRITTEN}


async def runnable(
    log: SagaLog, room: Room = ROOM, owners: Sequence[int] = (), ids: Sequence[str] = ()
) -> list[str]:
    return list(await log.find_runnable({"checkout": room}, owners, ids))


async def test_a_suspended_saga_has_no_owner_and_is_runnable_when_its_time_has_come(
    backend: SagaLogUnderTest,
) -> None:
    await backend.start([instance("due"), instance("later")])
    entries = {"due": Suspended(NOON), "later": Suspended(NOON + THREE_DAYS)}
    await backend.log.write(
        [log_append(key, Started(), entry, owner_token=7) for key, entry in entries.items()]
    )

    assert await runnable(backend.log, owners=[7]) == ["due"]
    assert not await refused(
        backend.log, log_append("due", WokeUp("run_2"), after=2, owner_token=8)
    )
    stored = await backend.log.load(["due", "later"])
    assert [(saga.status, saga.instance.owner_token) for saga in stored.values()] == [
        (RUNNING, 8),
        (WAITING, 0),
    ]


@pytest.mark.parametrize("event", ["wake", "abort"])
async def test_wake_up_ends_a_suspension_and_is_kept_if_it_comes_before(
    backend: SagaLogUnderTest, event: str
) -> None:
    wake, suspended, saga_ids = (
        getattr(backend, event),
        Suspended(NOON + THREE_DAYS),
        ["early", "late"],
    )
    await backend.start([instance(saga_id) for saga_id in saga_ids])
    await backend.log.write([log_append(saga_id, Started()) for saga_id in saga_ids])

    await wake("early")
    await backend.log.write([log_append(saga_id, suspended, after=1) for saga_id in saga_ids])
    await wake("late")

    assert await runnable(backend.log) == saga_ids
    stored = (await backend.log.load(saga_ids)).values()
    assert {saga.abort for saga in stored} == {ABORT if event == "abort" else None}
    await backend.log.write(
        [log_append(saga_id, WokeUp("run_2"), suspended, after=2) for saga_id in saga_ids]
    )
    # A wake-up ends one suspension. An abort stays, because the claim may be from before it.
    assert await runnable(backend.log, Room(0, 10) if event == "abort" else ROOM) == saga_ids * (
        event == "abort"
    )


async def test_decision_to_commit_is_written_unless_an_abort_came_first(
    backend: SagaLogUnderTest,
) -> None:
    await backend.start([instance("o1"), instance("o2")])
    await backend.abort("o1")
    decisions = [
        log_append(name, Started(), PivotDecided("decide"), StepDone("decide"))
        for name in ("o1", "o2")
    ]

    assert await refused(
        backend.log, *(replace(request, decides_commit=True) for request in decisions)
    ) == {"o1": ABORT}
    assert [len(saga.records) for saga in (await backend.log.load(["o1", "o2"])).values()] == [0, 3]


async def _perform(backend: SagaLogUnderTest, event: str) -> str:
    """Send a signal or an abort, or attempt the wait. `expired` is an attempt whose timeout has passed."""
    if event == "abort":
        await backend.abort("o1")
        return "aborted"
    if event in {"yes", "no"}:
        return await backend.store_signal("o1", "approval", {"verdict": event})
    timeout = -THREE_DAYS if event == "expired" else THREE_DAYS
    attempt = ActivityAttempt(
        "o1", "approval", "do", 1, Deadline.after(1, 0), "o1", wait_timeout=timeout
    )
    try:
        return str(
            (await backend.attempt_wait(WaitActivity(timeout, has_signal=True), attempt))["verdict"]
        )
    except (PendingError, RejectedError) as error:
        return error.code


@pytest.mark.parametrize(
    ("events", "results"),
    [
        ("attempt expired yes yes no attempt", "pending pending accepted duplicate too-late yes"),
        ("yes no expired attempt abort yes", "kept too-late yes yes aborted duplicate"),
        (
            "expired yes attempt yes attempt",
            "pending too-late wait-timed-out too-late wait-timed-out",
        ),
        ("attempt abort yes attempt", "pending aborted too-late pending"),
    ],
)
async def test_first_attempt_fixes_the_deadline_and_the_first_event_ends_the_wait(
    backend: SagaLogUnderTest, events: str, results: str
) -> None:
    await backend.start([instance()])

    assert [await _perform(backend, event) for event in events.split()] == results.split()


async def test_signal_is_too_late_if_the_log_shows_that_the_saga_cannot_use_it(
    backend: SagaLogUnderTest,
) -> None:
    outcomes: dict[AnyLogEntry, str] = {
        ConditionDecided("approval", True): "kept",
        ConditionDecided("another", False): "kept",
        ConditionDecided("approval", False): "too-late",
        Skipped("approval", "ops", "by phone", "ticket 7"): "too-late",
        UndoDecided("deduct", "no", ""): "too-late",
        ForceClosed("ops", "cannot be fixed"): "too-late",
        Ended("completed"): "too-late",
    }
    for number, (entry, outcome) in enumerate(outcomes.items()):
        await backend.start([instance(f"o{number}")])
        await backend.log.write([log_append(f"o{number}", Started(), entry)])

        assert await backend.store_signal(f"o{number}", "approval", {}) == outcome, entry


async def test_a_saga_is_read_back_as_it_was_started(backend: SagaLogUnderTest) -> None:
    await backend.start([instance("o1"), instance("o2")])
    stored = await backend.log.load(["o1", "o9"])
    assert list(stored) == ["o1"]
    assert (stored["o1"].instance, stored["o1"].status, list(stored["o1"].records)) == (
        instance("o1"),
        RUNNING,
        [],
    )


async def test_starting_a_saga_twice_is_idempotent(backend: SagaLogUnderTest) -> None:
    await backend.start([instance()])
    await backend.log.write([log_append("o1", Started(), StepDone("deduct"))])
    await backend.start([instance()])
    assert len((await backend.log.load(["o1"]))["o1"].records) == 2


async def test_every_entry_type_round_trips(backend: SagaLogUnderTest) -> None:
    await backend.start([instance()])
    written = log_append("o1", *EVERY_ENTRY)
    assert not await refused(backend.log, written)
    assert list((await backend.log.load(["o1"]))["o1"].records) == list(written.records)


async def test_entries_stay_in_order_across_writes_and_sagas(backend: SagaLogUnderTest) -> None:
    await backend.start([instance("o1"), instance("o2")])
    await backend.log.write(
        [log_append("o2", Started()), log_append("o1", Started(), StepDone("deduct"))]
    )
    await backend.log.write(
        [
            log_append("o1", StepDone("charge"), after=2),
            log_append("o2", StepDone("deduct"), after=1),
        ]
    )
    stored = await backend.log.load(["o1", "o2"])
    assert [record.entry for record in stored["o1"].records] == [
        Started(),
        StepDone("deduct"),
        StepDone("charge"),
    ]
    assert [record.entry for record in stored["o2"].records] == [Started(), StepDone("deduct")]


async def test_writing_the_same_entries_again_is_idempotent(backend: SagaLogUnderTest) -> None:
    """Check that writing the same saga log entries twice neither conflicts nor stores duplicates.

    A write is retried if the outcome of its commit is unknown.
    """
    await backend.start([instance("o1"), instance("o2")])
    appends = [log_append("o1", *EVERY_ENTRY), log_append("o2", Started(), Ended("completed"))]
    assert not await refused(backend.log, *appends)
    assert not await refused(backend.log, *appends)
    stored = await backend.log.load(["o1", "o2"])
    assert [len(stored[saga_id].records) for saga_id in ("o1", "o2")] == [len(EVERY_ENTRY), 2]
    assert stored["o2"].status == ENDED


@pytest.mark.parametrize(
    "rival",
    [
        log_append("o1", Started(), TakenOver("run_2"), Ended("completed")),
        log_append("o1", Started(), StepDone("deduct"), Ended("compensated")),
        log_append("o1", Started(), TakenOver("run_1"), time_offset=timedelta(microseconds=1)),
    ],
    ids=["another entry", "another result", "another time"],
)
async def test_conflicting_write_is_reported_and_stores_nothing(
    backend: SagaLogUnderTest, rival: LogAppendRequest
) -> None:
    await backend.start([instance("o1"), instance("o2")])
    first = log_append("o1", Started(), TakenOver("run_1"), StepDone("deduct"))
    await backend.log.write([first])
    assert await refused(backend.log, rival, log_append("o2", Started(), Ended("completed"))) == {
        "o1": Verdict.CONFLICT
    }
    stored = await backend.log.load(["o1", "o2"])
    assert list(stored["o1"].records) == list(first.records)
    assert stored["o1"].status == RUNNING
    assert (stored["o2"].status, len(stored["o2"].records)) == (ENDED, 2)


async def test_the_last_decision_is_the_status(backend: SagaLogUnderTest) -> None:
    undo, parked = UndoDecided("deduct", "no", ""), Parked("stuck")
    resumed, skipped = Resumed("ops", "fixed"), Skipped("deduct", "ops", "by hand", "ticket 7")
    statuses: dict[tuple[AnyLogEntry, ...], str] = {
        (StepDone("deduct"), PivotDecided("confirm")): RUNNING,
        (undo,): COMPENSATING,
        (undo, UndoFailed("deduct", 1, "")): COMPENSATING,
        (parked,): PARKED,
        (parked, resumed): RUNNING,
        (parked, skipped): RUNNING,
        (undo, parked, resumed): COMPENSATING,
        (undo, parked, skipped): COMPENSATING,
        (parked, resumed, parked): PARKED,
        (parked, ForceClosed("ops", "cannot be fixed")): ENDED,
        (undo, Ended("compensated")): ENDED,
    }
    for number, (entries, status) in enumerate(statuses.items()):
        await backend.start([instance(saga_id := f"o{number}")])
        for seq, entry in enumerate((Started(), *entries)):
            await backend.log.write([log_append(saga_id, entry, after=seq)])
        assert (await backend.log.load([saga_id]))[saga_id].status == status, entries


async def test_each_kind_has_a_queue_of_ordinary_sagas_and_one_of_urgent_ones(
    backend: SagaLogUnderTest,
) -> None:
    await backend.start([instance("another kind", "signup")])
    for name in ("first", "second", "ended", "parked", "interrupted", "urgent"):
        await backend.start([instance(name)])
    await backend.log.write(
        [
            log_append("ended", Started(), Ended("completed")),
            log_append("parked", Started(), Parked("stuck")),
            log_append("interrupted", Started(), owner_token=7),
            replace(log_append("urgent", Started(), owner_token=8), is_urgent=True),
        ]
    )
    assert await runnable(backend.log) == ["urgent", "interrupted", "first", "second"]
    assert await runnable(backend.log, Room(2, 0)) == ["interrupted", "first"]
    assert await runnable(backend.log, Room(1, 1), owners=[7, 8], ids=["first"]) == ["second"]


async def test_a_search_ends_with_the_saga_that_uses_up_the_bytes(
    backend: SagaLogUnderTest,
) -> None:
    large = {"text": "é" * 50_000}
    for name in ("large-result", "small", "large-input", "last"):
        await backend.start([replace(instance(name), input=large if name == "large-input" else {})])
    await backend.log.write([log_append("large-result", Started(), StepDone("deduct", large))])

    assert await runnable(backend.log, Room(10, 10, 1)) == ["large-result"]
    found = await backend.log.find_runnable({"checkout": Room(10, 10, 150_000)}, [], [])
    sizes = {name: round(saga.size_bytes, -3) for name, saga in found.items()}
    assert sizes == {"large-result": 100_000, "small": 0, "large-input": 100_000}


async def test_a_turn_passes_in_order_when_its_whole_transaction_has_ended(
    backend: SagaLogUnderTest,
) -> None:
    log, turns = (
        backend.log,
        {"c": "x", "b": "x", "a": "x", "c/2": "x", "c/3": "y", "d": "y", "e": "z"},
    )
    await backend.start([replace(instance(saga_id), turn=turn) for saga_id, turn in turns.items()])
    assert await runnable(log) == []
    await log.pass_turns(["x", "y"])
    assert sorted(await runnable(log)) == ["c", "c/2", "c/3"]
    await backend.abort("a")
    for saga_id, following in (
        ("a", "c c/2 c/3 e"),
        ("c", "c/2 c/3 e"),
        ("c/2", "b c/3 e"),
        ("c/3", "b d e"),
    ):
        assert saga_id in await runnable(log)
        await log.write([log_append(saga_id, Started(), Ended("completed"))])
        await log.pass_turns(None)
        assert sorted(await runnable(log)) == following.split()


async def test_saga_parked_while_compensating_resumes_as_compensating(
    backend: SagaLogUnderTest,
) -> None:
    await backend.start([instance("o1"), instance("o2")])
    await backend.log.write(
        [log_append("o1", Started(), UndoDecided("deduct", "no", ""), Parked("stuck"))]
    )
    await backend.log.write([log_append("o2", Started(), Parked("stuck"))])
    resumed = Resumed("ops", "fixed")
    await backend.log.write(
        [log_append("o1", resumed, after=3), log_append("o2", resumed, after=2)]
    )
    stored = await backend.log.load(["o1", "o2"])
    assert {name: saga.status for name, saga in stored.items()} == {
        "o1": COMPENSATING,
        "o2": RUNNING,
    }


async def test_second_concurrent_admin_action_conflicts(backend: SagaLogUnderTest) -> None:
    await backend.start([instance()])
    await backend.log.write([log_append("o1", Started(), Parked("stuck"))])
    await backend.log.write([log_append("o1", Resumed("ann", "fixed"), after=2)])
    assert await refused(
        backend.log, log_append("o1", ForceClosed("bob", "cannot be fixed"), after=2)
    ) == {"o1": Verdict.CONFLICT}
    assert (await backend.log.load(["o1"]))["o1"].status == RUNNING


async def test_only_the_owner_can_write_a_saga_log(backend: SagaLogUnderTest) -> None:
    await backend.start([instance("o1"), instance("o2")])
    await backend.log.write(
        [log_append("o1", Started(), owner_token=7), log_append("o2", Started(), owner_token=8)]
    )
    appends = [
        log_append(name, StepDone("deduct"), after=1, owner_token=8) for name in ("o1", "o2")
    ]
    assert await refused(backend.log, *appends) == {"o1": Verdict.CONFLICT}
    assert [len(saga.records) for saga in (await backend.log.load(["o1", "o2"])).values()] == [1, 2]


async def test_takeover_fences_off_the_previous_owner(backend: SagaLogUnderTest) -> None:
    await backend.start([instance("o1"), instance("o2")])
    assert not await refused(
        backend.log, log_append("o1", Started(), StepDone("deduct"), owner_token=7)
    )
    assert not await refused(
        backend.log, log_append("o1", TakenOver("run_2"), after=2, owner_token=9)
    )
    assert (await backend.log.load(["o1"]))["o1"].instance.owner_token == 9
    # The previous owner is fenced off for every sequence number and entry type.
    for after in (1, 2, 3):
        for entry in (StepDone("charge"), UndoDecided("deduct", "no", ""), Ended("completed")):
            assert await refused(
                backend.log, log_append("o1", entry, after=after, owner_token=7)
            ) == {"o1": Verdict.CONFLICT}
    assert not await refused(backend.log, log_append("o2", Started(), owner_token=7))
    assert not await refused(
        backend.log, log_append("o1", UndoDecided("deduct", "no", ""), after=3, owner_token=9)
    )
    stored = await backend.log.load(["o1"])
    assert (len(stored["o1"].records), stored["o1"].status) == (4, COMPENSATING)


async def test_undecodable_saga_does_not_prevent_loading_the_others(database: Database) -> None:
    await _make_starter(database)([instance("o1"), instance("o2")])
    log = PostgresSagaLog(database)
    await log.write([log_append("o1", Started()), log_append("o2", Started())])
    async with database.transaction() as connection:
        await connection.execute(
            text(
                "UPDATE dockyard.saga_log SET entry = jsonb_build_object('type', 'New') WHERE saga_id = 'o1'"
            )
        )
    assert list(await log.load(["o1", "o2"])) == ["o2"]


async def test_row_and_log_are_loaded_from_one_snapshot(database: Database) -> None:
    """With an older row, a replica would run a saga whose status is `waiting`, and miss its next wake-up."""
    log = PostgresSagaLog(database)
    await _make_starter(database)([instance()])

    async def load() -> tuple[str, int]:
        stored = (await log.load(["o1"]))["o1"]
        return stored.status, len(stored.records)

    async def is_blocked() -> bool:
        async with database.read() as connection:
            return bool(await connection.scalar(AWAITS_SAGA_LOG))

    async with asyncio.TaskGroup() as group, database.transaction() as connection:
        await connection.execute(text("LOCK TABLE dockyard.saga_log"))
        await append_records(connection, [log_append("o1", Started(), Suspended(NOON))])
        loaded = group.create_task(load())
        await until(is_blocked)

    assert loaded.result() in {(RUNNING, 0), (WAITING, 2)}


async def test_only_one_of_two_claims_succeeds(backend: SagaLogUnderTest) -> None:
    await backend.start([instance()])
    assert not await refused(backend.log, log_append("o1", Started(), owner_token=8))
    assert await refused(backend.log, log_append("o1", Started(), owner_token=9)) == {
        "o1": Verdict.CONFLICT
    }
    assert (await backend.log.load(["o1"]))["o1"].instance.owner_token == 8


async def test_resumed_saga_has_no_owner(backend: SagaLogUnderTest) -> None:
    await backend.start([instance()])
    await backend.log.write([log_append("o1", Started(), Parked("stuck"), owner_token=7)])
    await backend.log.write([log_append("o1", Resumed("ops", "fixed"), after=2)])
    assert await runnable(backend.log, owners=[7]) == ["o1"]


async def test_a_forced_end_has_an_outcome(database: Database) -> None:
    log = PostgresSagaLog(database)
    await _make_starter(database)([instance()])
    await log.write(
        [log_append("o1", Started(), Parked("stuck"), ForceClosed("ops", "cannot be fixed"))]
    )
    async with database.read() as connection:
        row = (
            await connection.execute(
                text("SELECT status, outcome, parked_reason FROM dockyard.sagas")
            )
        ).one()
    assert tuple(row) == ("ended", "forced", "")


async def test_a_write_does_not_wait_for_a_locked_saga(database: Database) -> None:
    """A writer that never waits cannot deadlock with another, and is not delayed by a slow pivot or abort."""
    log = PostgresSagaLog(database)
    await _make_starter(database)([instance("o1"), instance("o2")])
    appends = [log_append(name, Started(), TakenOver("mine")) for name in ("o1", "o2")]
    async with rolled_back(database) as connection:
        await connection.execute(text("SELECT FROM dockyard.sagas WHERE saga_id = 'o2' FOR UPDATE"))
        assert await refused(log, *appends, log_append("o3", Started())) == {
            "o2": Verdict.LOCKED,
            "o3": Verdict.CONFLICT,
        }
    assert not await refused(log, *appends)


async def test_a_local_step_in_progress_delays_only_a_takeover_and_the_end(
    database: Database,
) -> None:
    log = PostgresSagaLog(database)
    await _make_starter(database)([instance("o1")])
    await log.write([log_append("o1", Started(), owner_token=7)])
    takeover = log_append("o1", TakenOver("run_2"), after=2, owner_token=9)
    async with rolled_back(database) as connection:
        await hold_ownership(connection, {"o1": 7})
        assert not await refused(
            log, log_append("o1", StepDone("parallel"), after=1, owner_token=7)
        )
        for delayed in (takeover, log_append("o1", Ended("compensated"), after=2, owner_token=7)):
            assert await refused(log, delayed) == {"o1": Verdict.LOCKED}

    for write, token in (
        (takeover, 7),
        (log_append("o1", Ended("compensated"), after=3, owner_token=9), 9),
    ):
        assert not await refused(log, write)
        async with rolled_back(database) as connection:
            with pytest.raises(LogConflictError):
                await hold_ownership(connection, {"o1": token})


async def test_a_write_whose_commit_was_lost_is_in_doubt_and_may_be_repeated(
    database: Database,
) -> None:
    """Check that a saga log write raises `InDoubtError` if its connection drops during commit, and can be retried."""
    log = PostgresSagaLog(database)
    await _make_starter(database)([instance("o1")])
    async with database.transaction() as connection:
        for statement in DISCONNECT_AT_COMMIT:
            await connection.execute(text(statement))
    records = [log_append("o1", Started(), StepDone("deduct"))]
    with pytest.raises(InDoubtError):
        await log.write(records)
    async with database.transaction() as connection:
        await connection.execute(text("DROP TRIGGER cut ON dockyard.saga_log"))
    assert not await refused(log, *records)
    assert len((await log.load(["o1"]))["o1"].records) == 2
