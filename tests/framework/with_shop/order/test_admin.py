"""The admin API and the timeline for an order's checkouts. tests/framework/saga covers sagas in general."""

import msgspec
import pytest

from dockyard.saga.log.entries import Parked, Started, StepDone, StepRejected, UndoDecided
from order.domain import ORCHESTRATED
from shop.checkout import PARTICIPANTS
from shop.order.v1 import order_pb2
from tests.framework.with_shop.order.api_harness import open_api
from tests.framework.with_shop.order.harness import TRACEPARENT
from tests.framework.with_shop.order.operator_harness import Operator
from tests.support.coordination_modes import CHOREOGRAPHED
from tests.support.tokens import bearer


async def test_aggregate_history_has_the_state_after_each_event_and_needs_its_own_scope(
    operator: Operator,
) -> None:
    order_id = await operator.orders.place()
    await operator.orders.confirm(order_id)
    path = f"/v1/aggregates/{order_id}"

    versions = (await operator.http.get(path)).json()["versions"]

    assert [(item["type"], item["state"]["status"]) for item in versions] == [
        ("OrderPlaced", "pending"),
        ("OrderConfirmed", "confirmed"),
    ]
    assert (
        await operator.http.get(path, headers=bearer("rita", "operator:read"))
    ).status_code == 403
    assert (await operator.http.get("/v1/aggregates/ord_0")).status_code == 404


async def test_compensating_a_saga_aborts_its_order(operator: Operator) -> None:
    order_id = await operator.orders.place(ORCHESTRATED)

    assert await operator.act("compensate", order_id) == "aborted"

    assert await operator.orders.confirm(order_id) == "compensated-by-operator"


async def test_order_that_was_rejected_at_once_has_no_purged_records(operator: Operator) -> None:
    order_id = await operator.orders.place(ORCHESTRATED, "unknown")

    assert await operator.descriptions(order_id) == ["OrderPlaced", "OrderRejected"]
    assert await operator.progress(order_id) == ("compensated", "")


async def test_public_timeline_is_the_same_over_rest_and_grpc(operator: Operator) -> None:
    order_id = await operator.orders.place(ORCHESTRATED)
    operator.participants.effects[order_id]["charge"] = False

    async with open_api(operator.orders) as api:
        rest = (await api.rest.client.get(f"/v1/orders/{order_id}/timeline")).json()
        proto = await api.grpc.stub.GetOrderTimeline(
            order_pb2.GetOrderTimelineRequest(order_id=order_id)
        )
        assert (await api.rest.client.get("/v1/orders/ord_404/timeline")).status_code == 404

    expected = (TRACEPARENT.split("-")[1], ORCHESTRATED, "running", "place-order (attempt 1)")
    assert (rest["trace_id"], rest["coordination"], rest["state"], rest["waits_for"]) == expected
    assert (proto.trace_id, proto.coordination, proto.state, proto.waits_for) == expected
    services = sorted(["order", *PARTICIPANTS])
    assert sorted(entry["service"] for entry in rest["entries"]) == services
    assert sorted(entry.service for entry in proto.entries) == services
    assert len(rest["holds"]) == len(proto.holds) == len(PARTICIPANTS)


@pytest.mark.parametrize("mode", [ORCHESTRATED, CHOREOGRAPHED])
async def test_a_customer_sees_no_notes_of_an_operator(operator: Operator, mode: str) -> None:
    order_id = await operator.orders.place(mode)
    notes = {"justification": "a duplicate of grace's order"}
    assert await operator.act("compensate", order_id, **notes) == "aborted"
    if mode == CHOREOGRAPHED:
        await operator.orders.rows("UPDATE dockyard.tracked_choreographies SET status = 'parked'")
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
    assert (
        await operator.act("close", order_id, evidence="refunded to grace", force=True, **notes)
        == "closed-rejected"
    )

    async with open_api(operator.orders) as api:
        for view in ("history", "timeline"):
            text = (
                (await api.rest.client.get(f"/v1/orders/{order_id}/{view}")).raise_for_status().text
            )
            assert "OrderRejected" in text
            assert [word for word in ("olga", "grace", "tok_ok") if word in text] == [], view
