"""Tests that a flow has its own id, runs each hook once, and is not aborted while its answer waits to be read."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest
from sqlalchemy import text

from dockyard import Action, ConflictError, RejectedError, Service, Transaction
from dockyard.choreography import Choreography
from dockyard.choreography.unread_answers import MAX_POSTPONEMENT_SECONDS
from dockyard.clock import SystemClock, sortable_id
from dockyard.jobs.queue import JobQueue
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.testing.deadlines import MOVES
from tests.support.checkout_event_helpers import publish
from tests.support.event_delivery import deliver, read_outbox
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import RunningService, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_SECRET


@dataclass
class Deposit:
    pass


@dataclass
class Credited:
    is_wanted: bool = True


DEPOSIT = Choreography(
    "deposit", starter="desk", steps=[Action("bank", "credit", request=Deposit, result=Credited)]
)
COMPENSATED = DEPOSIT.steps[0].compensated(code="any", message="")
PEERS: dict[str, Any] = {"peers": {"bank": "127.0.0.1:1"}, "peer_secrets": {"bank": PEER_SECRET}}
APPEND = text("INSERT INTO effects VALUES (:what)")

service = Service("desk")
deposits = service.track(DEPOSIT, describe=lambda event: event.typo)


@deposits.on_success
async def confirm(tx: Transaction, event: Credited) -> None:
    await tx.session.execute(APPEND, {"what": "success"})
    if not event.is_wanted:
        raise RejectedError("the desk has closed", code="closed")


@deposits.on_abort
@deposits.on_failure
async def note_failure(tx: Transaction, failure: Any) -> None:
    await tx.session.execute(APPEND, {"what": failure.code})


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("desk", seed_sql=["CREATE TABLE effects (what text)"])


@pytest.fixture
async def desk(url: str) -> AsyncIterator[RunningService]:
    async with run_service(service, url, breakpoint_seconds=0, **PEERS) as running:
        yield running


async def start(flow_id: str = "", times: int = 1) -> str:
    async with service.transaction() as tx:
        flow_id = flow_id or tx.new_id("deposit")
        for _ in range(times):
            deposits.start(tx, flow_id, Deposit())
    return flow_id


async def is_aborted_after_deadline(desk: RunningService) -> bool:
    for statement in MOVES:
        await desk.rows(statement, timedelta(seconds=30))
    assert await desk.context.get(JobQueue).run_due("timer")
    return bool(await desk.rows("TABLE effects"))


async def test_an_id_starts_only_one_flow(desk: RunningService) -> None:
    ended = await start()
    await deliver(service, DEPOSIT.topic, (ended, Credited()))
    for flow_id, times in ((ended, 1), ("", 2)):
        with pytest.raises(ConflictError, match="already in use"):
            await start(flow_id, times)
    for flow_id in ("wallet-1", sortable_id("purged", 1000, bytes(10))):
        with pytest.raises(ValueError, match="not a new id"):
            await start(flow_id)
    with pytest.raises(ValueError, match="may use the topic"):
        async with service.transaction() as tx:
            tx.publish(DEPOSIT.topic, Deposit(), key=ended)
    assert await read_outbox(service, DEPOSIT.topic) == [(ended, Deposit())]


async def test_a_repeated_success_runs_its_hook_once_although_describe_raises(
    desk: RunningService,
) -> None:
    await deliver(service, DEPOSIT.topic, *[(await start(), Credited())] * 2)
    assert await desk.rows("TABLE effects") == [("success",)]
    assert "`describe` raised AttributeError" in str(
        await desk.rows("TABLE dockyard.choreography_events")
    )


async def test_a_rejected_success_aborts_the_flow_and_each_hook_runs_once(
    desk: RunningService,
) -> None:
    flow_id = await start()
    await deliver(service, DEPOSIT.topic, (flow_id, Credited(is_wanted=False)))
    async with service.transaction() as tx:
        assert await deposits.abort(tx, flow_id, "again", "")
    await deliver(
        service,
        DEPOSIT.topic,
        *((flow_id, event) for event in (Credited(), COMPENSATED, COMPENSATED)),
    )
    assert await desk.rows("TABLE effects") == [("closed",), ("closed",)]


@pytest.mark.parametrize(
    "obstacle", ["none", "later event", "earlier event", "retry queue", "broker"]
)
async def test_a_deadline_waits_for_unread_answers_within_a_bound(
    url: str, clean_redis: str, obstacle: str
) -> None:
    clock, redis_url = ManualClock(), "redis://127.0.0.1:1" if obstacle == "broker" else clean_redis
    async with run_service(
        service,
        url,
        clock=clock,
        redis_url=redis_url,
        redis_namespace=NAMESPACE,
        breakpoint_seconds=0,
        **PEERS,
    ) as desk:
        flow_id = await start()
        if obstacle.endswith("event"):
            time = SystemClock().now() + timedelta(hours=1 if obstacle == "later event" else -1)
            await publish(
                redis_url,
                OutgoingEvent("evt", "deposit", "Credited", "bank", flow_id, time, "", b"{}"),
            )
        elif obstacle == "retry queue":
            await desk.rows(
                "INSERT INTO dockyard.jobs (kind, key) VALUES ('event:desk-deposit', $1)", flow_id
            )
        for _ in range(0 if obstacle in {"none", "later event"} else 2):
            assert not await is_aborted_after_deadline(desk)
            clock.advance(MAX_POSTPONEMENT_SECONDS * 0.6)
        await desk.rows("UPDATE dockyard.jobs SET failing_since = now() - interval '1 minute'")
        assert await is_aborted_after_deadline(desk)
