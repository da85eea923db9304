"""The admin API and the timeline for an order's checkouts. tests/integration/coordinator covers sagas in general."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import httpx
import msgspec
import pytest
import pytest_asyncio

from dockyard import UnavailableError
from dockyard.clock import SystemClock
from dockyard.saga.log_entries import Parked, Started, StepDone, StepRejected, UndoDecided
from order.domain import ABANDONED_AFTER_SECONDS, CHOREOGRAPHED, NAIVE, ORCHESTRATED, Order
from shop.checkout_steps import PARTICIPANTS
from shop.order.v1 import order_pb2
from tests.conftest import DatabaseFactory
from tests.integration.coordinator.trips import FakeParticipant, serve_participant
from tests.integration.order.api_harness import open_api
from tests.integration.order.choreography_harness import (
    checkout_state,
    consume,
    consuming,
    expire_deadlines,
    handle_stalled,
    published_aborts,
    shipment_booked,
    stock_deducted,
    stock_returned,
)
from tests.integration.order.harness import MIGRATIONS, TRACEPARENT, OrderHarness, open_orders
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


class AdjustableClock(SystemClock):
    offset = timedelta()

    def now(self) -> datetime:
        return super().now() + self.offset


@dataclass
class Operator:
    """An operator's view of an order service whose three participants are one fake."""

    orders: OrderHarness
    participants: FakeParticipant
    clock: AdjustableClock
    http: httpx.AsyncClient

    async def act(self, action: str, order_id: str, **fields: object) -> str:
        """Return the action's outcome or its error code."""
        body = {"justification": "the bank was down", **fields}
        headers = {"Idempotency-Key": secrets.token_hex()}
        response = (await self.http.post(f"/v1/transactions/{order_id}/{action}", json=body, headers=headers)).json()
        return str(response.get("code") or response["action"]["outcome"])

    async def get(self, path: str = "", **params: Any) -> Any:
        return (await self.http.get(f"/v1/transactions{path}", params=params)).raise_for_status().json()

    async def progress(self, order_id: str) -> tuple[str, str]:
        timeline = await self.get(f"/{order_id}/timeline")
        return timeline["state"], timeline["waits_for"]

    async def descriptions(self, order_id: str) -> list[str]:
        return [entry["description"] for entry in (await self.get(f"/{order_id}/timeline"))["entries"]]

    async def park_choreography(self) -> str:
        order_id = await self.orders.place()
        for _stage in ("aborted", "parked"):
            await expire_deadlines(self.orders, order_id)
            await handle_stalled(self.orders)
        return order_id

    def let_time_pass(self) -> None:
        self.clock.offset += timedelta(seconds=10 * ABANDONED_AFTER_SECONDS)


@pytest_asyncio.fixture
async def operator(make_database: DatabaseFactory) -> AsyncIterator[Operator]:
    url, clock = await make_database("order", MIGRATIONS), AdjustableClock()
    async with serve_participant() as participants:
        participants.errors["do deduct-stock"] = UnavailableError("inventory is down")  # Stops naive checkouts.
        peers = dict.fromkeys(PARTICIPANTS, participants.address)
        async with (
            open_orders(url, peers=peers, clock=clock, audit_trail_timeout_seconds=WAIT_TIMEOUT_SECONDS) as orders,
            httpx.AsyncClient(transport=httpx.ASGITransport(orders.service.admin_app), base_url="http://admin") as http,
        ):
            http.headers.update(bearer("olga", "operator"))
            yield Operator(orders, participants, clock, http)


async def test_checkouts_of_all_modes_share_one_paged_list(operator: Operator) -> None:
    orders = operator.orders
    kinds = {await orders.place(mode): kind for mode, kind in ((NAIVE, NAIVE), (ORCHESTRATED, "checkout"))}
    parked, running, finished = await operator.park_choreography(), await orders.place(), await orders.place()
    kinds |= dict.fromkeys((parked, running), CHOREOGRAPHED)
    await consume(orders, shipment_booked(finished))
    await orders.project()

    first = await operator.get(page_size=3)
    last = await operator.get(page_size=3, page_token=first["next_page_token"])

    listed = [(item["transaction_id"], item["kind"]) for item in first["transactions"] + last["transactions"]]
    assert (listed, last["next_page_token"]) == (sorted(kinds.items()), "")
    assert (await operator.get(f"/{finished}"))["transaction"]["reason"] == "confirmed"
    assert [item["kind"] for item in (await operator.get(state="parked"))["transactions"]] == [CHOREOGRAPHED]
    operator.let_time_pass()
    assert {item["kind"] for item in (await operator.get(state="parked"))["transactions"]} == {CHOREOGRAPHED, NAIVE}


async def test_ended_choreographies_are_listed_by_outcome(operator: Operator) -> None:
    orders = operator.orders
    confirmed, rejected, running = [await orders.place() for _ in range(3)]
    await consume(orders, shipment_booked(confirmed), stock_deducted(running))
    await operator.act("compensate", rejected)
    await consume(orders, stock_deducted(rejected))
    await consume(orders, stock_returned(rejected))
    await orders.project()

    async def listed(state: str, kind: str = "") -> list[str]:
        page = await operator.get(state=state, kind=kind, newest_first=True)
        return [item["transaction_id"] for item in page["transactions"]]

    async def steps(order_id: str) -> list[tuple[str, str | None]]:
        return [
            (step["status"], step["compensation"]) for step in (await operator.get(f"/{order_id}/timeline"))["steps"]
        ]

    assert [await listed(state) for state in ("completed", "compensated")] == [[confirmed], [rejected]]
    assert (await listed("all"), await listed("all", NAIVE)) == ([running, rejected, confirmed], [])
    assert (await steps(running))[:3] == [("done", None), ("running", None), ("waiting", None)]
    assert (await steps(rejected))[:2] == [("done", "done"), ("unknown", None)]


async def test_a_choreography_stays_completed_when_its_order_is_cancelled_later(operator: Operator) -> None:
    orders = operator.orders
    order_id = await orders.place()
    await consume(orders, shipment_booked(order_id))
    async with orders.service.transaction() as tx:
        order = await tx.load(Order, order_id)
        order.request_cancel("rain", tx.now)
        order.cancel(tx.now)
    await orders.project()

    (listed,) = (await operator.get(state="completed", kind=CHOREOGRAPHED))["transactions"]
    assert listed["state"] == (await operator.get(f"/{order_id}"))["transaction"]["state"] == "completed"
    assert (await operator.get(state="compensated"))["transactions"] == []


async def test_aggregate_history_has_the_state_after_each_event_and_needs_its_own_scope(operator: Operator) -> None:
    order_id = await operator.orders.place()
    await consume(operator.orders, shipment_booked(order_id))
    path = f"/v1/aggregates/{order_id}"

    versions = (await operator.http.get(path)).json()["versions"]

    assert [(item["type"], item["state"]["status"]) for item in versions] == [
        ("OrderPlaced", "pending"),
        ("OrderConfirmed", "confirmed"),
    ]
    assert (await operator.http.get(path, headers=bearer("rita", "operator:read"))).status_code == 403
    assert (await operator.http.get("/v1/aggregates/ord_0")).status_code == 404


async def test_compensating_a_saga_aborts_its_order(operator: Operator) -> None:
    order_id = await operator.orders.place(ORCHESTRATED)

    assert await operator.act("compensate", order_id) == "aborted"

    assert await operator.orders.confirm(order_id) == "compensated-by-operator"


async def test_compensating_a_choreography_publishes_one_abort(operator: Operator) -> None:
    order_id = await operator.orders.place()

    assert [await operator.act("compensate", order_id) for _ in range(2)] == ["aborted", "already-compensating"]

    assert await published_aborts(operator.orders) == [(order_id, "compensated-by-operator")]


async def test_retrying_a_parked_choreography_publishes_its_abort_again(operator: Operator) -> None:
    order_id = await operator.park_choreography()

    assert await operator.act("skip", order_id, evidence="ticket 7") == "no-coordinator"
    assert [await operator.act("retry", order_id) for _ in range(2)] == ["resumed", "not-parked"]

    assert await published_aborts(operator.orders) == [(order_id, "checkout-timed-out")] * 2
    assert await checkout_state(operator.orders, order_id) == "aborted CheckoutAborted"


async def test_parked_choreography_is_closed_only_with_evidence_that_the_participants_confirm(
    operator: Operator,
) -> None:
    order_id = await operator.park_choreography()
    operator.participants.effects[order_id]["charge"] = True

    assert await operator.act("close", order_id) == "steps-outstanding"
    assert await operator.act("close", order_id, evidence="refunded") == "evidence-contradicted"
    assert await operator.orders.status(order_id) == "pending"
    operator.participants.effects.clear()
    assert await operator.act("close", order_id, evidence="refunded") == "closed-rejected"

    assert await operator.orders.status(order_id) == "rejected force-closed"
    assert (await checkout_state(operator.orders, order_id)).startswith("ended")
    assert await operator.act("close", order_id, evidence="refunded") == "already-ended"


async def test_choreography_that_may_still_continue_cannot_be_closed(operator: Operator) -> None:
    order_id = await operator.orders.place()

    assert await operator.act("close", order_id, evidence="ticket 7") == "transaction-active"
    operator.let_time_pass()
    assert await operator.act("close", order_id, evidence="ticket 7") == "not-aborted"


async def test_close_loses_to_a_concurrent_event_that_resumes_the_choreography(operator: Operator) -> None:
    order_id = await operator.park_choreography()

    async with asyncio.TaskGroup() as group, consuming(operator.orders, stock_deducted(order_id)):
        close = group.create_task(operator.act("close", order_id, evidence="ticket 7"))
        await operator.orders.wait_for_lock_waiter()

    assert (close.result(), await operator.orders.status(order_id)) == ("concurrent-update", "pending")


async def test_abandoned_naive_checkout_is_shown_but_cannot_be_repaired(operator: Operator) -> None:
    order_id = await operator.orders.place(NAIVE)
    assert await operator.progress(order_id) == ("running", "a participant's response")

    operator.let_time_pass()

    assert (await operator.progress(order_id))[0] == "parked"
    assert await operator.act("close", order_id, evidence="ticket 7") == "no-coordinator"


async def test_participants_keep_their_records_of_unfinished_checkouts(operator: Operator) -> None:
    orders = operator.orders
    unfinished, finished = (
        [await orders.place(mode) for mode in (NAIVE, CHOREOGRAPHED, ORCHESTRATED)],
        await orders.place(),
    )
    await consume(orders, shipment_booked(finished))
    await orders.project()
    await orders.rows("UPDATE dockyard.tracked_choreographies SET last_progress_at = now() - interval '91 days'")

    outcomes = orders.package.checkout.coordinator.sagas._running().outcomes
    assert await outcomes.list_ended([*unfinished, finished]) == [finished]
    assert await outcomes.list_retained("ord_0", "ord_1") == sorted(unfinished)


async def test_timeline_follows_a_choreography_until_it_is_purged(operator: Operator) -> None:
    orders = operator.orders
    order_id = await orders.place()
    assert await operator.progress(order_id) == ("running", "the first participant event")
    await consume(orders, stock_deducted(order_id))
    assert await operator.progress(order_id) == ("running", "the next event after StockDeducted")
    await orders.cancel(order_id)
    assert await operator.progress(order_id) == ("compensating", "the next event after CheckoutAborted")
    await consume(orders, stock_returned(order_id))
    assert await operator.progress(order_id) == ("compensated", "")
    assert set(await operator.descriptions(order_id)) == {
        *("published OrderPlaced", "reacted to OrderPlaced, published StockDeducted", "CancelRequested"),
        *("published CheckoutAborted", "published StockReturned", "OrderCancelled"),
    }

    await orders.rows("DELETE FROM dockyard.tracked_choreographies")

    assert await operator.descriptions(order_id) == [
        "OrderPlaced",
        "CancelRequested",
        "OrderCancelled",
        "records purged",
    ]


async def test_order_that_was_rejected_at_once_has_no_purged_records(operator: Operator) -> None:
    order_id = await operator.orders.place(ORCHESTRATED, "unknown")

    assert await operator.descriptions(order_id) == ["OrderPlaced", "OrderRejected"]
    assert await operator.progress(order_id) == ("compensated", "")


async def test_public_timeline_is_the_same_over_rest_and_grpc(operator: Operator) -> None:
    order_id = await operator.orders.place(ORCHESTRATED)
    operator.participants.effects[order_id]["charge"] = False

    async with open_api(operator.orders) as api:
        rest = (await api.rest.client.get(f"/v1/orders/{order_id}/timeline")).json()
        proto = await api.grpc.stub.GetOrderTimeline(order_pb2.GetOrderTimelineRequest(order_id=order_id))
        assert (await api.rest.client.get("/v1/orders/ord_404/timeline")).status_code == 404

    expected = (TRACEPARENT.split("-")[1], ORCHESTRATED, "running", "place-order (attempt 1)")
    assert (rest["trace_id"], rest["coordination"], rest["state"], rest["waits_for"]) == expected
    assert (proto.trace_id, proto.coordination, proto.state, proto.waits_for) == expected
    services = sorted(["order", *PARTICIPANTS])
    assert sorted(entry["service"] for entry in rest["entries"]) == services
    assert sorted(entry.service for entry in proto.entries) == services
    assert len(rest["holds"]) == len(proto.holds) == 3


@pytest.mark.parametrize("mode", [ORCHESTRATED, CHOREOGRAPHED])
async def test_a_customer_sees_no_notes_of_an_operator(operator: Operator, mode: str) -> None:
    order_id = await operator.orders.place(mode)
    notes = {"justification": "a duplicate of grace's order"}
    assert await operator.act("compensate", order_id, **notes) == "aborted"
    if mode == CHOREOGRAPHED:
        await expire_deadlines(operator.orders, order_id)
        await handle_stalled(operator.orders)
    else:
        rejection = ("deduct-stock", "out-of-stock", "sold out")
        log = [
            Started(),
            StepDone("place-order", {}),
            StepRejected(*rejection),
            UndoDecided(*rejection),
            Parked("stuck"),
        ]
        for seq, entry in enumerate(log, start=1):
            encoded = msgspec.json.encode(entry).decode()
            await operator.orders.rows(
                "INSERT INTO dockyard.saga_log VALUES ($1, $2, now(), $3)", order_id, seq, encoded
            )
    assert await operator.act("close", order_id, evidence="refunded to grace", force=True, **notes) == "closed-rejected"

    async with open_api(operator.orders) as api:
        for view in ("history", "timeline"):
            text = (await api.rest.client.get(f"/v1/orders/{order_id}/{view}")).raise_for_status().text
            assert "OrderRejected" in text
            assert [word for word in ("olga", "grace", "tok_ok") if word in text] == [], view
