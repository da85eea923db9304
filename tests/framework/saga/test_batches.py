"""Sagas that continue after a rejection, take turns by a business key, or have steps that differ by version."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import timedelta
from typing import Any

import pytest
from pydantic import BaseModel

from dockyard import (
    Action,
    ExternalCall,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    RejectedError,
    RequestInProgressError,
    RetryPolicy,
    Saga,
    SagaRun,
    Service,
    Transaction,
)
from dockyard.audit.scan import wait_until_settled
from dockyard.errors import StartupError
from dockyard.testing import simulate
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

FAST = RetryPolicy(max_attempts=2, first_delay_seconds=0.001)
CLOSED = RejectedError("the account is closed", code="closed")


class Payout(BaseModel):
    name: str


class Payouts(BaseModel):
    names: list[str]


class Address(BaseModel):
    city: str | None = None
    floor: int = 0


class Patch(BaseModel):
    email: str | None = None
    is_active: bool = True
    addresses: list[Address] = []


PAY = Action("bank", "pay", request=Payout, result=Payout)
UPDATE = Action("bank", "update", request=Patch)


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("bank", seed_sql=["SELECT 1"])


@asynccontextmanager
async def running(service: Service[Any], url: str) -> AsyncIterator[RunningService]:
    async with run_service(service, url, background_tasks=True) as bank:
        yield bank


@pytest.mark.parametrize("last", ["ok", "doubt"])
async def test_a_batch_continues_after_rejections_but_not_after_a_doubt(
    url: str, last: str
) -> None:
    service, saga, refunded = Service("bank"), Saga("batch", input=Payouts, retry=FAST), []

    @service.action(PAY)
    async def pay(tx: Transaction, payout: Payout) -> Payout:
        if payout.name.startswith("closed"):
            raise CLOSED
        if payout.name == "doubt":
            raise InDoubtError("no answer")
        return payout

    @pay.compensate
    async def refund(tx: Transaction, payout: Payout) -> None:
        refunded.append(payout.name)

    def list_payouts(run: SagaRun[Payouts]) -> list[Payout]:
        return [Payout(name=name) for name in run.input.names]

    paid = saga.for_each(
        PAY, list_payouts, key=lambda item: item.name, max_items=9, continue_if_rejected=True
    )

    @saga.pivot
    async def close(tx: Transaction, run: SagaRun[Payouts]) -> None:
        assert list(run.rejections(paid)) == ["closed-1", "closed 2"]

    @saga.external(continue_if_rejected=True)
    async def mail(call: ExternalCall, run: SagaRun[Payouts]) -> None:
        raise CLOSED

    @saga.local(continue_if_rejected=True)
    async def archive(tx: Transaction, run: SagaRun[Payouts]) -> None:
        raise RejectedError("late", code=f"after-{getattr(run.rejection(mail), 'code', '')}")

    sagas = service.coordinator(saga)
    async with running(service, url) as bank:
        payouts = Payouts(names=["closed-1", "ada", "closed 2", last])
        await sagas.run(saga, payouts, key="k", wait_seconds=WAIT_TIMEOUT_SECONDS)
        status = await sagas.run(saga, payouts, key="k")  # From the log.
        timeline = await sagas.timeline(status.saga_id)
        assert (
            await bank.rows(
                "SELECT step FROM dockyard.barrier WHERE operation = 'undo' AND step ~ 'closed'"
            )
            == []
        )
    assert {key: failure.code for key, failure in status.rejections(paid).items()} == dict.fromkeys(
        ["closed-1", "closed 2"], "closed"
    )
    assert (timeline.steps[1].status, timeline.steps[1].detail) == ("rejected", CLOSED.message)
    if last == "doubt":
        assert (status.state, timeline.state, refunded) == ("compensated", "compensated", ["ada"])
    else:
        assert (status.state, [*status[paid]], archive in status) == (
            "completed",
            ["ada", "ok"],
            False,
        )
        assert status.rejections(archive)["archive"].code == "after-closed"


@pytest.mark.parametrize(
    ("error", "state"), [(NotFoundError, "completed"), (RequestInProgressError, "compensated")]
)
def test_a_saga_continues_only_after_a_stored_refusal(error: type[Exception], state: str) -> None:
    saga = Saga("payout", input=Payout)
    pay = saga.step(PAY, lambda run: run.input, continue_if_rejected=True)
    run = simulate(saga, Payout(name="a"), results={pay: error("refused")})
    assert (run.state, len(run.requests(pay))) == (state, 1)


def test_options_that_cannot_work_are_refused() -> None:
    saga = Saga("payout", input=Payout, version=2)
    for options in (
        {"continue_if_rejected": True, "pivot": True},
        {"since": 2, "pivot": True},
        {"since": 3},
        {"until": 2},
    ):
        with pytest.raises(ValueError, match=r"since|until"):
            saga.step(PAY, lambda run: run.input, **options)
    saga.step(PAY, lambda run: run.input, continue_if_rejected=True)
    with pytest.raises(ValueError, match="all of its holds or none"):
        saga.as_tcc()


class Bank:
    """A replica whose payouts take turns. Each notes its beginning and its end in `events`, and `stuck` is parked."""

    def __init__(self, events: list[str]) -> None:
        self.service, self.is_broken = Service("bank"), True
        self.saga = saga = Saga("payout", input=Payout, one_per_key=True, completion_retry=FAST)

        @saga.pivot
        async def begin(tx: Transaction, run: SagaRun[Payout]) -> None:
            tx.after_commit(
                lambda: events.append(run.input.name)
            )  # An invocation that does not commit is repeated.

        @saga.local()
        async def end(tx: Transaction, run: SagaRun[Payout]) -> None:
            if run.input.name == "stuck" and self.is_broken:
                raise KeyError("ledger")
            await asyncio.sleep(0)
            tx.after_commit(lambda: events.append(run.input.name))

        self.sagas = self.service.coordinator(saga)

    async def start(self, name: str, key: str = "account:42", saga_id: str = "") -> str:
        async with self.service.transaction() as tx:
            self.sagas.start(
                tx,
                self.saga,
                saga_id := saga_id or tx.new_id("pay"),
                Payout(name=name),
                business_key=key,
            )
        return saga_id

    async def wait(self, saga_id: str) -> str:
        return (await self.sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)).state


async def test_sagas_with_one_key_take_turns_in_order_across_replicas(url: str) -> None:
    events: list[str] = []
    first, second = Bank(events), Bank(events)
    async with running(first.service, url), running(second.service, url):
        for number in range(20):
            await (first, second)[number % 2].start(str(number))
        batch_id = first.service.context.ids.new("batch")
        starts = (
            (first, second)[number % 2].start(f"x{number}", saga_id=f"{batch_id}/{number}")
            for number in range(20)
        )
        await asyncio.gather(*starts)
        await wait_until_settled({"bank": url}, WAIT_TIMEOUT_SECONDS)
    assert (len(events), events[::2], events[:40:2]) == (
        80,
        events[1::2],
        [str(number) for number in range(20)],
    )


async def test_a_parked_saga_blocks_only_the_other_transactions_of_its_key(url: str) -> None:
    bank = Bank([])
    async with running(bank.service, url) as replica:
        stuck = await bank.start("stuck")
        assert await bank.wait(stuck) == "parked"
        blocked, aborted = await bank.start("blocked"), await bank.start("aborted")
        async with bank.service.transaction() as tx:
            await bank.sagas.abort(tx, aborted, "changed-mind", "")
        others = [
            aborted,
            await bank.start("other", "account:43"),
            await bank.start("own", saga_id=f"{stuck}/cancel"),
        ]
        assert [await bank.wait(saga_id) for saga_id in others] == [
            "compensated",
            "completed",
            "completed",
        ]
        await wait_until_settled({"bank": url}, WAIT_TIMEOUT_SECONDS)

        page = await replica.admin_http.get(
            "/v1/transactions", params={"business_key": "account:42"}
        )
        parked, queued = page.json()["transactions"]
        assert (
            "KeyError: 'ledger'; it blocks the later sagas with the key account:42"
            in parked["reason"]
        )
        assert (
            queued["waits_for"]
            == f"its turn: the key account:42 belongs to {stuck}, which is parked"
        )
        lags = await replica.rows("SELECT FROM dockyard.saga_log WHERE saga_id = $1", blocked)
        assert (lags, queued["business_key"]) == ([], "account:42")

        bank.is_broken = False
        retry = {"json": {"justification": "fixed"}, "headers": {"Idempotency-Key": "k"}}
        (
            await replica.admin_http.post(f"/v1/transactions/{stuck}/retry", **retry)  # type: ignore[arg-type]
        ).raise_for_status()
        assert await bank.wait(blocked) == "completed"


async def test_a_queued_payout_can_be_aborted_although_its_only_step_is_the_pivot(url: str) -> None:
    service, saga, paid = Service("bank"), Saga("payout", input=Payout, one_per_key=True), []

    @saga.external(pivot=True)
    async def pay(call: ExternalCall, run: SagaRun[Payout]) -> None:
        paid.append(run.input.name)

    saga.sleep("rest", timedelta(days=1))
    sagas = service.coordinator(saga)
    async with running(service, url):
        first = await sagas.run(
            saga, Payout(name="a"), key="k", business_key="x", wait_seconds=WAIT_TIMEOUT_SECONDS
        )
        with pytest.raises(IdempotencyKeyReusedError):
            await sagas.run(saga, Payout(name="a"), key="k", business_key="y")
        second = await sagas.run(saga, Payout(name="b"), business_key="x", wait_seconds=0, key=None)
        async with service.transaction() as tx:
            aborts = [
                await sagas.abort(tx, status.saga_id, "late", "")
                for status in (first, second, second)
            ]
        state = (await sagas.wait(second.saga_id, WAIT_TIMEOUT_SECONDS)).state
    assert (aborts, state, paid) == ([False, True, True], "compensated", ["a"])


async def test_a_turn_that_no_replica_has_passed_on_is_found(url: str) -> None:
    bank = Bank([])
    async with run_service(bank.service, url):
        saga_id = await bank.start("a")
        for key, error in (
            ("", ValueError),
            ("a\n", InvalidRequestError),
            ("a" * 300, InvalidRequestError),
        ):
            with pytest.raises(error, match="business_key"):
                await bank.sagas.run(bank.saga, Payout(name="a"), business_key=key, key=None)
    async with running(bank.service, url):
        assert await bank.wait(saga_id) == "completed"


def declare_release(
    version: int, calls: list[str], *, keeps_old: bool = True
) -> tuple[Service[Any], Any, Saga[Any]]:
    service, saga = Service("bank"), Saga("loan", input=Payout, version=version)
    saga.sleep("cool-off", timedelta(days=1))

    def add(name: str, **options: Any) -> None:
        @saga.external(name=name, compensate=False, **options)
        async def call(call: ExternalCall, run: SagaRun[Payout]) -> None:
            calls.append(f"{run.input.name} {name}")

    add("check")
    if keeps_old:
        add("fax", until=1 if version > 1 else None)
    if version > 1:
        add("mail", since=2 if keeps_old else 1)
    return service, service.coordinator(saga), saga


async def test_each_version_runs_its_own_steps_from_one_declaration(url: str) -> None:
    calls: list[str] = []
    service, sagas, saga = declare_release(1, calls)
    async with running(service, url):
        await sagas.run(saga, Payout(name="old"), key=None, wait_seconds=WAIT_TIMEOUT_SECONDS)
    with pytest.raises(StartupError, match="Version 1 of saga loan has 1 unfinished saga"):
        async with running(declare_release(2, calls, keeps_old=False)[0], url):
            pass
    service, sagas, saga = declare_release(2, calls)
    async with running(service, url) as bank:
        await sagas.run(saga, Payout(name="new"), key=None, wait_seconds=WAIT_TIMEOUT_SECONDS)
        await bank.rows(
            "WITH w AS (UPDATE dockyard.saga_waits SET deadline = now()) UPDATE dockyard.sagas SET wake_at = now()"
        )
        await until(
            lambda: bank.rows("SELECT FROM dockyard.sagas HAVING bool_and(outcome = 'completed')")
        )
    assert sorted(calls) == ["new check", "new mail", "old check", "old fax"]
    old = simulate(saga, Payout(name="old"), version=1)
    old.advance(timedelta(days=1))
    assert old.completed == ["cool-off", "check", "fax"]


@pytest.mark.parametrize("read", ["get", "__getitem__", "__contains__", "rejection"])
def test_a_step_cannot_read_a_parallel_one(read: str) -> None:
    saga = Saga("payout", input=Payout)
    with saga.parallel():
        first = saga.step(PAY, lambda run: run.input)

        @saga.local(compensate=False)
        async def second(tx: Transaction, run: SagaRun[Payout]) -> None:
            getattr(run, read)(first)

    with pytest.raises(pytest.fail.Exception, match="pay runs in parallel"):
        simulate(saga, Payout(name="a"), results={first: Payout(name="a")})


async def test_unset_fields_stay_unset_and_a_bug_is_named(url: str) -> None:
    service, saga, seen = Service("bank"), Saga("patch", input=Patch, retry=FAST), []

    @service.action(UPDATE)
    async def update(tx: Transaction, patch: Patch) -> None:
        seen.append(patch.model_dump(exclude_unset=True))
        raise ZeroDivisionError

    saga.step(UPDATE, lambda run: run.input, compensate=False)
    sagas, changes = service.coordinator(saga), {"email": None, "addresses": [{"floor": 0}, {}]}
    async with running(service, url):
        failure = (
            await sagas.run(
                saga, Patch.model_validate(changes), wait_seconds=WAIT_TIMEOUT_SECONDS, key=None
            )
        ).failure
    assert seen == [changes] * 2
    assert failure is not None and (failure.code, "ZeroDivisionError" in failure.message) == (
        "internal",
        True,
    )
