"""Tests of what follows a handler that is refused, runs a long statement, or takes long in the background."""

import asyncio
from collections.abc import Sequence
from datetime import timedelta
from functools import partial
from typing import Any

import pytest
from fastapi import Security
from sqlalchemy import text

from dockyard import (
    ConflictError,
    DockyardError,
    IdempotencyKey,
    NotFoundError,
    RequestInProgressError,
    Saga,
    Service,
    Topic,
    Transaction,
    UnavailableError,
    authenticate,
)
from tests.framework.handlers.bad_handlers import SEED_SQL
from tests.framework.handlers.handler_kinds import ONE_ATTEMPT, WRITE, Note
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until, work_for

SELECT_REFUSALS = "SELECT FROM dockyard.barrier WHERE convert_from(result, 'utf8') LIKE '%refused%'"


async def accept(tx: Transaction, argument: object) -> None:
    pass


@pytest.mark.parametrize("is_local", [False, True], ids=["action", "local"])
@pytest.mark.parametrize(
    ("error", "position", "state", "is_stored"),
    [
        (NotFoundError, "before", "compensated", True),
        (ConflictError, "continued", "completed", True),
        (NotFoundError, "after", "parked", False),
        (RequestInProgressError, "continued", "parked", False),
    ],
)
async def test_a_refusal_is_stored_only_for_a_step_that_may_fail(
    make_database: DatabaseFactory,
    *,
    is_local: bool,
    error: type[DockyardError],
    position: str,
    state: str,
    is_stored: bool,
) -> None:
    service, saga = (
        Service("notes"),
        Saga("write", input=Note, retry=ONE_ATTEMPT, completion_retry=ONE_ATTEMPT),
    )

    async def refuse(tx: Transaction, argument: object) -> Note:
        raise error("refused")

    service.action(WRITE)(refuse)
    options: dict[str, Any] = {
        "compensate": position != "before",
        "continue_if_rejected": position == "continued",
    }
    if position != "before":
        saga.pivot(accept)
    if is_local:
        saga.local(**options)(refuse)
    else:
        saga.step(WRITE, lambda run: run.input, **options)
    sagas = service.coordinator(saga)

    async with run_service(
        service, await make_database("notes", seed_sql=SEED_SQL), background_tasks=True
    ) as running:
        status = await sagas.run(saga, Note(""), key=None, wait_seconds=WAIT_TIMEOUT_SECONDS)
        assert (status.state, bool(await running.rows(SELECT_REFUSALS))) == (state, is_stored)


@pytest.mark.parametrize("is_saga", [False, True], ids=["command", "saga"])
async def test_a_route_cannot_forget_its_idempotency_key(
    make_database: DatabaseFactory, is_saga: bool
) -> None:
    service, saga = Service("notes"), Saga("write", input=Note)
    saga.pivot(accept)
    write: Any = (
        partial(service.coordinator(saga).run, saga) if is_saga else service.command()(accept)
    )

    @service.app.post("/notes", dependencies=[Security(authenticate)])
    async def post(key: IdempotencyKey) -> None:
        with pytest.raises(TypeError, match="key"):
            await write(Note(""))

    async with run_service(service, await make_database("notes", seed_sql=SEED_SQL)) as running:
        (await running.http.post("/notes", headers={"Idempotency-Key": "key"})).raise_for_status()


@pytest.mark.real_timeouts
async def test_a_statement_beyond_the_setting_is_the_handlers_own_timeout(
    make_database: DatabaseFactory,
) -> None:
    service = Service("notes")

    @service.command(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    async def export(tx: Transaction, note: Note) -> None:
        await tx.session.execute(text("SET LOCAL statement_timeout = '1h'"))
        await tx.session.execute(text("SELECT pg_sleep(600)"))

    async def has_ended() -> bool:
        return not await running.rows(
            "SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
        )

    async with run_service(
        service,
        await make_database("notes", seed_sql=SEED_SQL),
        database_statement_timeout_seconds=5,
    ) as running:
        with pytest.raises(UnavailableError, match="DATABASE_STATEMENT_TIMEOUT_SECONDS") as raised:
            await export(Note(""), key=None)
        await until(has_ended)
    assert raised.value.code == "handler-timeout"


@pytest.mark.parametrize(
    ("topic_count", "is_batch", "share"),
    [(0, False, 4), (8, False, 4), (8, True, 6)],
    ids=["timers", "subscribers", "batches"],
)
async def test_background_work_leaves_connections_for_requests(
    make_database: DatabaseFactory,
    clean_redis: str,
    topic_count: int,
    share: int,
    *,
    is_batch: bool,
) -> None:
    service, release, begun = Service("notes"), asyncio.Event(), list[Note]()

    async def hang(tx: Transaction, note: Note) -> None:
        begun.append(note)
        if note.name != "first":
            await release.wait()

    async def hang_batch(batch: Sequence[tuple[Transaction, Note]]) -> None:
        await hang(*batch[0])

    async def has_begun() -> bool:
        return len(begun) >= topic_count

    async def has_its_share() -> bool:
        return len(begun) >= topic_count + share

    order = service.command()(accept)
    timers = [
        service.command(name=name, timeout_seconds=WAIT_TIMEOUT_SECONDS)(hang)
        for name in ("a", "b", "c")
    ]
    topics = [
        Topic(f"t{n}", events=[Note], publishers=["notes"], subscribers=["notes"])
        for n in range(topic_count)
    ]
    for topic in topics:
        service.publishes(topic)
        if is_batch:
            service.subscribe_batch(topic, Note, timeout_seconds=WAIT_TIMEOUT_SECONDS)(hang_batch)
        else:
            service.subscribe(topic, Note, timeout_seconds=WAIT_TIMEOUT_SECONDS)(hang)

    url = await make_database("notes", seed_sql=SEED_SQL)
    async with run_service(
        service, url, background_tasks=True, redis_url=clean_redis, redis_namespace="notes"
    ):
        async with (
            service.transaction() as tx
        ):  # A consumer leaves the event that it finds at startup to a job.
            for topic in topics:
                tx.publish(topic, Note("first"), key="first")
        await until(has_begun)
        async with service.transaction() as tx:
            for timer in timers * 4:
                tx.schedule(timer, Note(""), after=timedelta(0))
            for topic in topics:
                tx.publish(topic, Note(""), key="key")
        try:
            await until(has_its_share)
            await work_for(1)  # More would begin meanwhile.
            await order(None, key=None)
            await service.context.database.ping()
        finally:
            release.set()
