"""The contract of a transaction with several sagas: each has its own effects, and `undo` reverses all that it names."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from itertools import count
from typing import Any

import pytest
import pytest_asyncio
from sqlalchemy import text

from dockyard import (
    Action,
    ConflictError,
    RejectedError,
    RetryPolicy,
    Saga,
    SagaRun,
    Service,
    Transaction,
)
from dockyard.audit import audit
from dockyard.choreography import Choreography, ChoreographyStep
from examples.how_to import refunds
from tests.framework.saga.trips import until_joined
from tests.support.event_delivery import deliver
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_SECRET, bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

LEDGER = "CREATE TABLE ledger (number serial, transaction_id text, step text, amount int)"
POST = text("INSERT INTO ledger (transaction_id, step, amount) VALUES (:id, :step, :amount)")
OPTIONS: dict[str, Any] = {
    "retry": RetryPolicy(3, 0, 0.01),
    "timeout_seconds": WAIT_TIMEOUT_SECONDS,
}
# The bank refuses to return this amount.
FINAL_AMOUNT = 13
LOSE_RECORDS = (
    "WITH lost AS (DELETE FROM dockyard.barrier RETURNING *) SELECT json_agg(lost)::text FROM lost"
)
REPAIR_RECORDS = (
    "INSERT INTO dockyard.barrier SELECT * FROM"
    " json_populate_recordset(NULL::dockyard.barrier, $1::text::json)"
)

every_variant = pytest.mark.parametrize(
    "variant", [lambda saga: saga, Saga.as_tcc, Saga.as_two_phase], ids=["saga", "tcc", "twophase"]
)


@dataclass(frozen=True)
class Payment:
    amount: int


@dataclass(frozen=True)
class Order:
    amounts: tuple[int, ...] = ()
    is_rejected: bool = False
    needs_approval: bool = False
    undoes: str = ""


PAY = Action("bank", "pay", request=Payment, result=Payment)
TRANSFER = Action("bank", "transfer", request=Payment, result=Payment)


async def post(tx: Transaction, amount: int) -> None:
    await tx.session.execute(POST, {"id": tx.id, "step": tx.step, "amount": amount})


def declare_bank() -> Service:
    bank = Service("bank")

    @bank.action(PAY)
    async def pay(tx: Transaction, payment: Payment) -> Payment:
        await post(tx, payment.amount)
        return payment

    @pay.compensate
    @pay.cancel
    async def recall(tx: Transaction, payment: Payment) -> None:
        if payment.amount == FINAL_AMOUNT:
            raise RejectedError("the payment is final", code="final")
        await post(tx, -payment.amount)

    @pay.confirm
    async def confirm(tx: Transaction, payment: Payment) -> None: ...

    pay.try_(pay.function)
    transfer = bank.action(TRANSFER)(pay.function)
    transfer.compensate(recall)

    @transfer.find
    async def find_transfer(tx: Transaction) -> Payment:
        return Payment(1)

    return bank


def declare_order(
    *, can_wait: bool = False, has_items: bool = True, step: str = "fee"
) -> Saga[Order]:
    """Declare a saga that books its total locally, and pays a fee of 1 and each amount."""
    saga = Saga("order", input=Order, completion_retry=OPTIONS["retry"])

    @saga.local(timeout_seconds=WAIT_TIMEOUT_SECONDS)
    async def book(tx: Transaction, run: SagaRun[Order]) -> None:
        await post(tx, 1 + sum(run.input.amounts))

    @book.compensate
    async def unbook(tx: Transaction, run: SagaRun[Order], result: None) -> None:
        await post(tx, -1 - sum(run.input.amounts))

    saga.step(PAY, lambda run: Payment(1), name=step, **OPTIONS)
    if can_wait:
        saga.wait(
            "approval",
            signal=Payment,
            timeout=timedelta(days=1),
            when=lambda run: run.input.needs_approval,
        )
    if has_items:
        saga.for_each(
            PAY,
            lambda run: map(Payment, run.input.amounts),
            key=lambda item: item.amount,
            max_items=5,
            **OPTIONS,
        )

    @saga.pivot
    async def close(tx: Transaction, run: SagaRun[Order]) -> None:
        if run.input.is_rejected:
            raise RejectedError("not allowed")

    return saga


def declare_undo(name: str = "cancel", **options: Any) -> Saga[Order]:
    saga = Saga(name, input=Order)
    saga.undo(PAY, pivot=True, **OPTIONS, **options)
    return saga


def declare_named_undo() -> Saga[Order]:
    return declare_undo("revoke", saga_id=lambda run: run.id + run.input.undoes)


class Market:
    """A coordinator with these sagas, and its participant."""

    def __init__(
        self, bank: RunningService, url: str, *sagas: Saga[Order], service: Service | None = None
    ) -> None:
        self.bank, self.url, self.service = bank, url, service or Service("market")
        self.sagas = self.service.coordinator(*sagas)
        self._action_numbers = count()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Market]:
        async with run_coordinator(self.service, self.url, self.bank) as self.market:
            yield self

    async def run(
        self, saga: Saga[Order], saga_id: str, order: Order = Order(), state: str = "completed"
    ) -> str:
        async with self.service.transaction() as tx:
            saga_id = saga_id or tx.new_id("ord")
            self.sagas.start(tx, saga, saga_id, order)
        assert (await self.sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)).state == state
        return saga_id

    async def paid(self) -> dict[str, int]:
        """Return the amounts that are in effect at the bank, by key."""
        return dict(
            await self.bank.rows(
                "SELECT step, sum(amount) FROM ledger GROUP BY 1 HAVING sum(amount) <> 0"
            )
        )

    async def violations(self) -> list[str]:
        report = await audit({"market": self.url, "bank": self.bank.url})
        return [violation.message for violation in report.violations]

    async def parked_reason(self) -> str:
        [(reason,)] = await self.market.rows(
            "SELECT parked_reason FROM dockyard.sagas WHERE status = 'parked'"
        )
        return str(reason)

    async def act(self, action: str, saga_id: str, **fields: object) -> Any:
        headers = {
            "Idempotency-Key": f"{action}-{next(self._action_numbers)}",
            **bearer("olga", "operator"),
        }
        body = {"justification": "a test", **fields}
        return (
            await self.market.admin_http.post(
                f"/v1/transactions/{saga_id}/{action}", json=body, headers=headers
            )
        ).json()

    async def state_after(self, action: str, saga_id: str, **fields: object) -> str:
        assert "code" not in await self.act(action, saga_id, **fields)
        stopped = (
            "SELECT FROM dockyard.sagas WHERE saga_id = $1 AND status IN ('parked',"
            " 'ended') AND NOT should_resume"
        )
        await until(lambda: self.market.rows(stopped, saga_id))
        return (await self.sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)).state


@asynccontextmanager
async def run_coordinator(
    service: Service, url: str, bank: RunningService
) -> AsyncIterator[RunningService]:
    async with bank.serve_grpc("internal") as address:
        peers: dict[str, Any] = {"peers": {"bank": address}, "peer_secrets": {"bank": PEER_SECRET}}
        async with run_service(service, url, background_tasks=True, **peers) as running:
            await until_joined(running.context)
            yield running


def run_bank(service: Service, url: str) -> Any:
    peers: dict[str, Any] = {
        "peers": {"market": "127.0.0.1:1"},
        "peer_secrets": {"market": PEER_SECRET},
    }
    return run_service(service, url, callers=["market"], **peers)


Start = Callable[..., Any]


@pytest_asyncio.fixture
async def start(make_database: DatabaseFactory) -> AsyncIterator[Start]:
    """Provide a function that runs a release of the coordinator, always with the same databases."""
    url = await make_database("market", seed_sql=[LEDGER])
    async with run_bank(declare_bank(), await make_database("bank", seed_sql=[LEDGER])) as bank:
        yield lambda *sagas: Market(bank, url, *sagas).running()


@every_variant
async def test_each_saga_has_its_own_effects_and_undo_reverses_those_of_one(
    start: Start, variant: Callable[[Saga[Order]], Saga[Order]]
) -> None:
    later, cancel, revoke = declare_order(), declare_undo(), declare_named_undo()
    first, long_suffix = variant(later), f"/{'x' * 40}" * 4
    async with start(*{first, later}, cancel, revoke) as market:
        order_id = await market.run(first, "", Order((10, 20)))
        await market.run(later, f"{order_id}/more/1", Order((10,)))
        await market.run(
            later, f"{order_id}/more/2", Order((10, 25), is_rejected=True), "compensated"
        )
        others = {"fee.more.1": 1, "pay.more.1:10": 10}
        assert await market.paid() == {"fee": 1, "pay:10": 10, "pay:20": 20, **others}
        booked = await market.market.rows("SELECT step, sum(amount) FROM ledger GROUP BY 1")
        assert dict(booked) == {"book": 31, "book.more.1": 11, "book.more.2": 0}

        await market.run(later, order_id + long_suffix, Order((10, 20)))
        assert len(await market.paid()) == 8
        await market.run(revoke, f"{order_id}/revoke", Order(undoes=long_suffix))
        for suffix in ("cancel", "cancel-again"):
            await market.run(cancel, f"{order_id}/{suffix}")
            assert await market.paid() == others

        assert await market.violations() == []
        timeline = await market.sagas.timeline(f"{order_id}/cancel")
        assert [step.name for step in timeline.steps][1:] == [
            "undo-pay:pay:20",
            "undo-pay:pay:10",
            "undo-pay:fee",
        ]


@pytest.mark.parametrize(
    ("lost_record", "recorded"),
    [("step = 'pay.more:10'", "3 and 2"), ("step = 'pay:10' AND operation = 'undo'", "4 and 1")],
)
async def test_audit_finds_a_shared_effect_and_an_item_that_was_not_undone(
    start: Start, lost_record: str, recorded: str
) -> None:
    order, cancel = declare_order(), declare_undo()
    async with start(order, cancel) as market:
        order_id = await market.run(order, "", Order((10,)))
        await market.run(order, f"{order_id}/more", Order((10,)))
        await market.run(cancel, f"{order_id}/cancel")
        await market.bank.rows(f"DELETE FROM dockyard.barrier WHERE {lost_record}")  # noqa: S608

        claim = "the sagas have done pay 4 times and undone it 2 times"
        assert await market.violations() == [f"{claim}, but bank has recorded {recorded}"]


async def test_undo_of_one_step_keeps_the_others(start: Start) -> None:
    order, cancel = declare_order(), declare_undo(step="pay")
    async with start(order, cancel) as market:
        await market.run(cancel, f"{await market.run(order, '', Order())}/cancel")
        await market.run(cancel, f"{await market.run(order, '', Order((10, 20)))}/cancel")
        assert await market.paid() == {"fee": 2}
        assert await market.violations() == []


@pytest.mark.parametrize(
    ("amounts", "state", "left"),
    [((10, FINAL_AMOUNT), "compensated", 24), ((FINAL_AMOUNT, 10), "parked", 14)],
)
async def test_cancellation_can_fail_only_until_it_has_undone_an_item(
    start: Start, amounts: tuple[int, ...], state: str, left: int
) -> None:
    order, cancel = declare_order(), declare_undo()
    async with start(order, cancel) as market:
        await market.run(
            cancel, f"{await market.run(order, '', Order(amounts))}/cancel", state=state
        )
        assert sum((await market.paid()).values()) == left


async def test_undo_does_not_finish_while_the_other_saga_may_start_items(start: Start) -> None:
    order, cancel = declare_order(can_wait=True), declare_undo()
    async with start(order, cancel) as market:
        order_id = await market.run(order, "", Order((10,), needs_approval=True), "waiting")
        cancel_id = await market.run(cancel, f"{order_id}/cancel", state="parked")
        assert "may still run pay" in await market.parked_reason()

        await market.act("signal", order_id, signal={"amount": 0})
        await until(
            lambda: market.market.rows("SELECT FROM dockyard.sagas WHERE outcome = 'completed'")
        )
        await market.act("retry", cancel_id)
        assert (await market.sagas.wait(cancel_id, WAIT_TIMEOUT_SECONDS)).state == "completed"
        assert await market.paid() == {}


@pytest.mark.parametrize(("has_items", "is_purged"), [(True, False), (True, True), (False, True)])
async def test_undo_finds_the_steps_of_a_removed_version_or_parks(
    start: Start, has_items: bool, is_purged: bool
) -> None:
    old = declare_order(has_items=has_items, step="old-fee")
    async with start(old) as market:
        order_id = await market.run(old, "", Order((10,)))
        if is_purged:
            await market.market.rows(
                "WITH log AS (DELETE FROM dockyard.saga_log) DELETE FROM dockyard.sagas"
            )
    cancel, state = declare_undo(), "parked" if has_items and is_purged else "completed"
    async with start(declare_order(has_items=False), cancel) as market:
        await market.run(cancel, f"{order_id}/cancel", state=state)
        if state == "parked":
            assert "the items of pay cannot be listed" in await market.parked_reason()
        else:
            assert await market.paid() == {}


@pytest.mark.parametrize(
    ("undoes", "problem"),
    [
        ("/typo", "has not started"),
        ("-other", "is not the id of a saga of the transaction"),
        ("/revoke", "no such step"),
    ],
)
async def test_undo_of_the_wrong_saga_is_parked(start: Start, undoes: str, problem: str) -> None:
    order, revoke = declare_order(), declare_named_undo()
    async with start(order, revoke) as market:
        await market.run(
            revoke, f"{await market.run(order, '')}/revoke", Order(undoes=undoes), "parked"
        )
        assert problem in await market.parked_reason()


async def test_undo_waits_for_a_step_after_the_pivot_and_cannot_be_skipped_meanwhile(
    start: Start,
) -> None:
    order, cancel = Saga("order", input=Order), Saga("cancel", input=Order)
    order.step(PAY, lambda run: Payment(1), name="fee", pivot=True, **OPTIONS)
    order.sleep("cool-off", timedelta(days=1))
    order.step(PAY, lambda run: Payment(10), **OPTIONS)
    cancel.undo(PAY, step="fee", pivot=True, **OPTIONS)
    cancel.undo(PAY, step="pay", **OPTIONS)
    async with start(order, cancel) as market:
        order_id = await market.run(order, "", state="waiting")
        cancel_id = await market.run(cancel, f"{order_id}/cancel", state="parked")
        assert "may still run pay" in await market.parked_reason()
        assert (await market.act("skip", cancel_id, evidence="the bank has nothing"))[
            "code"
        ] == "not-skippable"


async def test_step_that_was_not_needed_is_not_the_pivot_of_an_undo(start: Start) -> None:
    order, cancel = Saga("order", input=Order), declare_undo()
    order.step(PAY, lambda run: Payment(FINAL_AMOUNT), **OPTIONS)
    order.step(PAY, lambda run: Payment(1), name="tip", when=lambda run: False, **OPTIONS)
    async with start(order, cancel) as market:
        await market.run(cancel, f"{await market.run(order, '')}/cancel", state="compensated")


@pytest.mark.parametrize(("undoes_both", "state"), [(True, "completed"), (False, "parked")])
async def test_undo_of_an_action_that_the_saga_lacks_needs_an_undo_of_those_it_has(
    start: Start, undoes_both: bool, state: str
) -> None:
    order, newer, cancel = declare_order(), Saga("newer", input=Order), Saga("cancel", input=Order)
    newer.step(TRANSFER, lambda run: Payment(1), pivot=True, **OPTIONS)
    cancel.undo(TRANSFER, pivot=True, **OPTIONS)
    if undoes_both:
        cancel.undo(PAY, **OPTIONS)
    async with start(order, newer, cancel) as market:
        order_id = await market.run(order, "")
        await market.run(cancel, f"{order_id}/cancel", state=state)
        await market.run(newer, f"{order_id}/transfer")
        await market.run(cancel, f"{order_id}/cancel-again", state="parked")


def declare_release(
    version: int, deposit: Action[Payment, Payment], *, takes: bool, returns: bool
) -> list[Saga[Order]]:
    """Declare an order with a fee, and its cancellation. They may also take and return a deposit."""
    order, cancel = (Saga(name, input=Order, version=version) for name in ("order", "cancel"))
    order.step(PAY, lambda run: Payment(1), name="fee", **OPTIONS)
    cancel.undo(PAY, step="fee", pivot=True, **OPTIONS)
    if takes:
        order.step(deposit, lambda run: Payment(10), name="deposit", **OPTIONS)
    if returns:
        cancel.undo(deposit, step="deposit", **OPTIONS)
    if deposit is PAY:
        order.step(TRANSFER, lambda run: Payment(0), name="never-undone", **OPTIONS)
    return [order, cancel]


@pytest.mark.parametrize("deposit", [PAY, TRANSFER], ids=["shared-action", "own-action"])
async def test_undo_outlives_its_step(start: Start, deposit: Action[Payment, Payment]) -> None:
    order, cancel = declare_release(1, deposit, takes=True, returns=True)
    async with start(order, cancel) as market:
        old_id = await market.run(order, "")
    order, cancel = declare_release(2, deposit, takes=False, returns=True)
    async with start(order, cancel) as market:
        for order_id in (old_id, await market.run(order, "")):
            await market.run(cancel, f"{order_id}/cancel")
        assert await market.paid() == {}


@pytest.mark.parametrize(
    ("version", "takes", "state"),
    [(3, False, "parked"), (1, False, "parked"), (3, True, "completed")],
    ids=["both-removed", "rolled-back", "no-longer-refundable"],
)
async def test_cancellation_is_parked_if_a_release_lacks_a_step_and_its_undo(
    start: Start, version: int, takes: bool, state: str
) -> None:
    order, cancel = declare_release(2, TRANSFER, takes=True, returns=True)
    async with start(order, cancel) as market:
        old_id = await market.run(order, "")
    order, cancel = declare_release(version, TRANSFER, takes=takes, returns=False)
    async with start(order, cancel) as market:
        await market.run(cancel, f"{old_id}/cancel", state=state)
        await market.run(cancel, f"{await market.run(order, '')}/cancel")


@every_variant
async def test_cancellation_is_parked_until_a_lost_record_is_repaired(
    start: Start, variant: Callable[[Saga[Order]], Saga[Order]]
) -> None:
    order, cancel = variant(declare_order()), declare_undo()
    async with start(order, cancel) as market:
        order_id = await market.run(order, "", Order((10,)))
        rejected_id = await market.run(order, "", Order(is_rejected=True), "compensated")
        [(records,)] = await market.bank.rows(LOSE_RECORDS)
        cancel_id = await market.run(cancel, f"{order_id}/cancel", state="parked")
        assert await market.state_after("retry", cancel_id) == "parked"
        assert "record-lost" in await market.parked_reason()

        await market.bank.rows(REPAIR_RECORDS, records)
        assert (await market.state_after("retry", cancel_id), await market.paid()) == (
            "completed",
            {},
        )
        await market.bank.rows(LOSE_RECORDS)
        await market.run(cancel, f"{rejected_id}/cancel")


async def test_compensation_of_a_lost_record_is_parked_and_only_force_skips_it(
    start: Start,
) -> None:
    order = declare_order(can_wait=True)
    async with start(order) as market:
        order_id = await market.run(order, "", Order(needs_approval=True), "waiting")
        await market.bank.rows(LOSE_RECORDS)
        assert await market.state_after("compensate", order_id) == "parked"
        assert (await market.act("skip", order_id, evidence="the bank has nothing"))[
            "code"
        ] == "not-skippable"
        assert (
            await market.state_after("skip", order_id, evidence="paid in cash", force=True)
            == "compensated"
        )


async def test_undo_needs_no_record_after_a_forced_skip_or_a_possible_purge(start: Start) -> None:
    order, cancel = Saga("order", input=Order), Saga("cancel", input=Order)
    order.step(PAY, lambda run: Payment(0), pivot=True, **OPTIONS)
    order.step(TRANSFER, lambda run: Payment(run.input.amounts[0]), **OPTIONS)
    cancel.undo(TRANSFER, pivot=True, **OPTIONS)
    async with start(order, cancel) as market:
        skipped_id = await market.run(order, "", state="parked")
        assert (
            await market.state_after("skip", skipped_id, evidence="waived", force=True)
            == "completed"
        )
        await market.run(cancel, f"{skipped_id}/cancel")

        purged_id = await market.run(order, "", Order((1,)))
        await market.bank.rows(LOSE_RECORDS)
        await market.bank.rows(
            "INSERT INTO dockyard.barrier_purge_watermark VALUES ('ord_', $1)", purged_id
        )
        await market.run(cancel, f"{purged_id}/cancel")
        assert await market.paid() == {}


async def test_undo_needs_the_record_of_a_step_that_a_tracker_saw_succeed(
    make_database: DatabaseFactory,
) -> None:
    step, cancel, service = (
        ChoreographyStep(PAY, completed=Order),
        declare_undo(),
        Service("market"),
    )
    tracker = service.track(payments := Choreography("payments", starter="market", steps=[step]))
    async with run_bank(declare_bank(), await make_database("bank", seed_sql=[LEDGER])) as bank:
        market = Market(
            bank, await make_database("market", seed_sql=[LEDGER]), cancel, service=service
        )
        async with market.running():
            async with market.service.transaction() as tx:
                paid_id, unpaid_id = tx.new_id("ord"), tx.new_id("ord")
                tracker.start(tx, paid_id, Payment(1))
                tracker.start(tx, unpaid_id, Payment(1))
            await deliver(market.service, payments.topic, (paid_id, Order()))
            await market.run(cancel, f"{unpaid_id}/cancel")
            await market.run(cancel, f"{paid_id}/cancel", state="parked")
            assert "record-lost" in await market.parked_reason()


async def test_start_that_would_have_no_effect_is_refused(start: Start) -> None:
    order, cancel, revoke = declare_order(), declare_undo(), declare_named_undo()
    async with start(order, cancel, revoke) as market:
        order_id = await market.run(order, "", Order((10,)))
        await market.run(order, order_id, Order((10,)))
        for saga, other in ((order, Order((25,))), (revoke, Order((10,)))):
            with pytest.raises(ConflictError, match="add another suffix"):
                await market.run(saga, order_id, other)
        with pytest.raises(ValueError, match="undoes another saga"):
            await market.run(cancel, "")
        assert await market.paid() == {"fee": 1, "pay:10": 10}


@pytest.mark.parametrize(("others", "step", "choices"), [(0, "", "none"), (1, "fees", "fee, pay")])
def test_undo_of_an_undeclared_step_is_refused(others: int, step: str, choices: str) -> None:
    with pytest.raises(ValueError, match=f"has such a step; those that call bank.pay: {choices}"):
        Service("market").coordinator(declare_undo(step=step), *[declare_order()][:others])


async def test_guide_refunds_parts_of_an_order_and_cancels_the_rest(
    make_database: DatabaseFactory,
) -> None:
    bank_url = await make_database(
        "bank", seed_sql=["CREATE TABLE balances (order_id text, seller text, amount int)"]
    )
    market_url = await make_database("market", seed_sql=["SELECT 1"])
    payments = [refunds.Payment(seller=seller, amount=40) for seller in ("ada", "bob")]
    async with (
        run_bank(refunds.bank, bank_url) as bank,
        run_coordinator(refunds.market, market_url, bank),
    ):
        async with refunds.market.transaction() as tx:
            order_id = tx.new_id("order")
            refunds.sagas.start(tx, refunds.checkout, order_id, refunds.Order(payments=payments))
        await refunds.sagas.wait(order_id, WAIT_TIMEOUT_SECONDS)
        for amount, state in ((10, "completed"), (25, "completed"), (10, "compensated")):
            request = refunds.RefundRequest(
                order_id=order_id, payment=refunds.Payment(seller="ada", amount=amount)
            )
            started = await refunds.request_refund(request, key=None)
            assert (await refunds.sagas.wait(started.saga_id, WAIT_TIMEOUT_SECONDS)).state == state
        assert dict(await bank.rows("SELECT seller, amount FROM balances")) == {"ada": 5, "bob": 40}

        await refunds.cancel_order(order_id)
        await refunds.sagas.wait(f"{order_id}/cancel", WAIT_TIMEOUT_SECONDS)
        assert dict(await bank.rows("SELECT seller, amount FROM balances")) == {"ada": 0, "bob": 0}
