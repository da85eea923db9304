"""Tests that the order service's admin API behaves the same over REST and gRPC, and returns standard errors."""

from collections.abc import AsyncIterator
from typing import Any

import grpc
import httpx
import pytest
import pytest_asyncio

from order.config import OrderSettings
from order.domain import TCC
from order.main import ADMIN_GRPC_SERVICES, GRPC_SERVICES, build
from shop.order.v1 import admin_pb2
from shop.service_names import PARTICIPANTS
from tests.card_encryption_keys import PUBLIC_KEY
from tests.integration.edge.servers import serve_admin, serve_http
from tests.integration.order.admin_harness import (
    PARKED_AT_CONFIRM,
    PARKED_AT_LOCAL_STEP,
    PARKED_AT_REFUND,
    SERVICE,
    AdminActionHarness,
    serve_admin_grpc,
    serve_admin_rest,
)
from tests.integration.order.harness import OrderHarness

AUDIT_FIELDS = {"operator": "olga", "justification": "the bank was down"}


@pytest_asyncio.fixture
async def admin(orders: OrderHarness) -> AsyncIterator[AdminActionHarness]:
    yield AdminActionHarness(orders)


@pytest_asyncio.fixture
async def rest(admin: AdminActionHarness) -> AsyncIterator[httpx.AsyncClient]:
    async with serve_admin_rest(admin) as client:
        yield client


async def post_action(rest: httpx.AsyncClient, path: str, key: str = "k1", **body: Any) -> httpx.Response:
    return await rest.post(f"/v1/transactions/{path}", json={**AUDIT_FIELDS, **body}, headers={"Idempotency-Key": key})


async def test_transactions_are_listed_and_shown(admin: AdminActionHarness, rest: httpx.AsyncClient) -> None:
    for order_id in ("o1", "o2", "o3"):
        await admin.park(order_id, *PARKED_AT_REFUND)
    first = (await rest.get("/v1/transactions", params={"state": "parked", "page_size": 2})).json()
    assert [item["transaction_id"] for item in first["transactions"]] == ["o1", "o2"]
    query = {"state": "parked", "page_size": 2, "page_token": first["next_page_token"]}
    last = (await rest.get("/v1/transactions", params=query)).json()
    assert ([item["transaction_id"] for item in last["transactions"]], last["next_page_token"]) == (["o3"], "")
    detail = (await rest.get("/v1/transactions/o1")).json()
    assert detail["transaction"] | {"age_seconds": 0, "started_at": ""} == {
        "transaction_id": "o1",
        "order_id": "o1",
        "coordination": "orchestrated",
        "status": "parked",
        "phase": "parked-compensating",
        "reason": "compensation of charge failed 60 times",
        "waits_for": "an operator since 2026-01-31T12:00:00.000+00:00: compensation of charge failed 60 times",
        "started_at": "",
        "since": "2026-01-31T12:00:00Z",
        "age_seconds": 0,
        "skippable": ["charge", "deduct-stock"],
        "customer_id": "ada",
        "step": "charge",
    }
    assert detail["actions"] == []


async def test_each_action_returns_its_record_and_the_transaction(
    admin: AdminActionHarness, rest: httpx.AsyncClient
) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    await admin.park("o2", *PARKED_AT_REFUND)
    await admin.park("o3", *PARKED_AT_LOCAL_STEP)
    await admin.orders.place("o4", TCC)
    results = [
        (await post_action(rest, "o1/retry", "k1")).json(),
        (await post_action(rest, "o2/skip", "k2", step="deduct-stock", evidence="counted")).json(),
        (await post_action(rest, "o3/close", "k3")).json(),
        (await post_action(rest, "o4/compensate", "k4")).json(),
    ]
    assert [(item["action"]["outcome"], item["transaction"]["status"]) for item in results] == [
        ("resumed", "compensating"),
        ("skipped", "compensating"),
        ("order-rejected", "ended"),
        ("aborted", "running"),
    ]
    page = (await rest.get("/v1/transactions/actions", params={"transaction": "o2"})).json()
    assert [(item["action_type"], item["step"], item["operator"], item["evidence"]) for item in page["actions"]] == [
        ("skip", "deduct-stock", "olga", "counted")
    ]
    all_actions = (await rest.get("/v1/transactions/actions", params={"page_size": 3})).json()
    assert [item["transaction_id"] for item in all_actions["actions"]] == ["o4", "o3", "o2"]
    assert all_actions["next_page_token"]
    # The id of a cancellation contains slashes.
    await admin.orders.place("o5", TCC)
    await admin.orders.confirm("o5")
    await admin.orders.cancel("o5")
    assert (await rest.get("/v1/transactions/o5/cancel/3")).json()["transaction"]["coordination"] == "cancellation"
    assert (await post_action(rest, "o5/cancel/3/retry", "k5")).json()["code"] == "not-parked"


@pytest.mark.parametrize(
    ("path", "body", "status", "code"),
    [
        ("o1/compensate", {}, 409, "already-compensating"),
        ("o1/close", {}, 409, "steps-outstanding"),
        ("o1/skip", {"step": "place-order", "evidence": "seen"}, 409, "not-skippable"),
        ("o404/retry", {}, 404, "not-found"),
        ("o1/skip", {"step": "charge"}, 422, "invalid-request"),
        ("o1/retry", {"justification": ""}, 422, "invalid-request"),
        ("o1/retry", {"operator": "o" * 101}, 422, "invalid-request"),
        ("o1/retry", {"operator": " "}, 422, "invalid-request"),
        ("o1/retry", {"justification": "nul\0"}, 422, "invalid-request"),
        ("o1/retry", {"unknown_field": "x"}, 422, "invalid-request"),
        ("a%00b/retry", {}, 422, "invalid-request"),
        ("o1/delete", {}, 405, "method-not-allowed"),
    ],
)
async def test_rejections_are_problem_details(
    admin: AdminActionHarness, rest: httpx.AsyncClient, path: str, body: dict[str, str], status: int, code: str
) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    response = await post_action(rest, path, **body)
    assert (response.status_code, response.json()["code"]) == (status, code), response.text
    assert response.headers["content-type"] == "application/problem+json"


async def test_idempotency_key_and_query_parameters_are_validated(rest: httpx.AsyncClient) -> None:
    assert (await rest.post("/v1/transactions/o1/retry", json=AUDIT_FIELDS)).status_code == 400
    for query in ({"page_size": 0}, {"page_size": 201}, {"state": "lost"}, {"page_token": "?"}):
        assert (await rest.get("/v1/transactions", params=query)).status_code in {400, 422}
    assert (await rest.get("/v1/transactions/a%00b")).status_code == 422
    assert (await rest.get("/v1/transactions/o404")).status_code == 404


async def test_grpc_api_matches_rest(admin: AdminActionHarness, rest: httpx.AsyncClient) -> None:
    for order_id in ("o1", "o2"):
        await admin.park(order_id, *PARKED_AT_REFUND)
    await admin.park("o3", *PARKED_AT_LOCAL_STEP)
    await admin.park("o4", *PARKED_AT_CONFIRM, coordination=TCC)
    await admin.orders.place("o5", TCC)
    fields = {**AUDIT_FIELDS, "idempotency_key": "k1"}
    async with serve_admin_grpc(admin) as stub:
        listed = await stub.ListTransactions(admin_pb2.ListTransactionsRequest(state="parked", page_size=3))
        assert [item.transaction_id for item in listed.transactions] == ["o1", "o2", "o3"]
        assert listed.next_page_token
        retried = await stub.RetryTransaction(admin_pb2.RetryTransactionRequest(transaction_id="o1", **fields))
        assert (retried.action.outcome, retried.transaction.status) == ("resumed", "compensating")
        # REST and gRPC share their idempotency keys.
        replay = await post_action(rest, "o1/retry", "k1")
        assert replay.json()["action"]["action_id"] == retried.action.action_id
        admin.state_reader.set_state("payment", "card charged")
        fields["idempotency_key"] = "k2"
        skip = admin_pb2.SkipStepRequest(transaction_id="o2", evidence="counted", **fields)  # type: ignore[arg-type]
        with pytest.raises(grpc.aio.AioRpcError, match="payment has card charged"):
            await stub.SkipStep(skip)
        skip.force = True
        skipped = (await stub.SkipStep(skip)).action
        assert (skipped.step, skipped.forced) == ("charge", True)
        admin.state_reader.set_state("payment")
        fields["idempotency_key"] = "k3"
        close = admin_pb2.CloseTransactionRequest(transaction_id="o3", evidence="seen", **fields)  # type: ignore[arg-type]
        assert (await stub.CloseTransaction(close)).action.outcome == "order-rejected"
        fields["idempotency_key"] = "k4"
        compensate_confirmed = admin_pb2.CompensateTransactionRequest(transaction_id="o4", **fields)
        with pytest.raises(grpc.aio.AioRpcError, match="cancel it instead") as error:
            await stub.CompensateTransaction(compensate_confirmed)
        assert error.value.code() is grpc.StatusCode.FAILED_PRECONDITION
        compensate_pending = admin_pb2.CompensateTransactionRequest(transaction_id="o5", **fields)
        assert (await stub.CompensateTransaction(compensate_pending)).action.outcome == "aborted"
        detail = await stub.GetTransaction(admin_pb2.GetTransactionRequest(transaction_id="o4"))
        assert detail.transaction.skippable == ["confirm-payment"]
        assert [item.outcome for item in detail.actions] == ["rejected: order-confirmed"]
        actions = await stub.ListOperatorActions(admin_pb2.ListOperatorActionsRequest(page_size=2))
        assert [item.transaction_id for item in actions.actions] == ["o5", "o4"]
        for invalid_request in (
            admin_pb2.RetryTransactionRequest(transaction_id="o1", **AUDIT_FIELDS),
            admin_pb2.RetryTransactionRequest(transaction_id="o1", idempotency_key="k9", operator="olga"),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as error:
                await stub.RetryTransaction(invalid_request)
            assert error.value.code() is grpc.StatusCode.INVALID_ARGUMENT


async def test_admin_and_public_apis_are_served_separately(admin: AdminActionHarness) -> None:
    await admin.park("o1", *PARKED_AT_REFUND)
    unreachable = "127.0.0.1:9"
    settings = OrderSettings(
        database_url=admin.orders.url,
        http_port=1,
        admin_http_port=1,
        peers=dict.fromkeys(PARTICIPANTS, unreachable),
        card_public_key=PUBLIC_KEY,
    )
    async with (
        build(settings) as components,
        serve_admin(components) as (client, _),
        serve_http(components.app) as public,
    ):
        assert (await client.get("/v1/transactions/o1")).json()["transaction"]["status"] == "parked"
        response = await post_action(client, "o1/skip", evidence="seen")
        assert (response.status_code, response.json()["code"]) == (409, "evidence-contradicted")
        assert (await post_action(client, "o1/skip", "k2", evidence="seen", force=True)).json()["action"][
            "outcome"
        ] == "skipped"
        assert (await public.get("/v1/orders/o1")).json()["order_id"] == "o1"
        assert (await client.get("/v1/orders/o1")).status_code == 404
        assert (await public.get("/v1/transactions/o1")).status_code == 404
    assert SERVICE in ADMIN_GRPC_SERVICES and SERVICE not in GRPC_SERVICES
