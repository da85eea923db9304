"""Operators' entrances: the same over REST and gRPC, with the errors that every entrance has."""

from collections.abc import AsyncIterator
from typing import Any

import grpc
import httpx
import pytest
import pytest_asyncio

from dockyard_contracts.order.v1 import admin_pb2
from services.order.config import OrderSettings
from services.order.domain import TCC
from services.order.main import ADMIN_SERVICES, SERVICES, build
from tests.cards import PUBLIC_KEY
from tests.integration.edge.serving import serve_admin, serve_http
from tests.integration.order.operated import (
    AT_A_CONFIRM,
    AT_THE_ORDER,
    AT_THE_REFUND,
    SERVICE,
    OperatedOrders,
    serving_grpc,
    serving_rest,
)
from tests.integration.order.running_orders import RunningOrders

SAID = {"operator": "olga", "justification": "the bank was down"}


@pytest_asyncio.fixture
async def operated(orders: RunningOrders) -> AsyncIterator[OperatedOrders]:
    yield OperatedOrders(orders)


@pytest_asyncio.fixture
async def rest(operated: OperatedOrders) -> AsyncIterator[httpx.AsyncClient]:
    async with serving_rest(operated) as client:
        yield client


async def do(rest: httpx.AsyncClient, path: str, key: str = "k1", **body: Any) -> httpx.Response:
    return await rest.post(f"/v1/transactions/{path}", json={**SAID, **body}, headers={"Idempotency-Key": key})


async def test_transactions_are_listed_and_shown(operated: OperatedOrders, rest: httpx.AsyncClient) -> None:
    for order_id in ("o1", "o2", "o3"):
        await operated.park(order_id, *AT_THE_REFUND)
    first = (await rest.get("/v1/transactions", params={"state": "parked", "page_size": 2})).json()
    assert [one["transaction_id"] for one in first["transactions"]] == ["o1", "o2"]
    query = {"state": "parked", "page_size": 2, "page_token": first["next_page_token"]}
    last = (await rest.get("/v1/transactions", params=query)).json()
    assert ([one["transaction_id"] for one in last["transactions"]], last["next_page_token"]) == (["o3"], "")
    shown = (await rest.get("/v1/transactions/o1")).json()
    assert shown["transaction"] | {"age_seconds": 0, "started_at": ""} == {
        "transaction_id": "o1",
        "order_id": "o1",
        "coordination": "orchestrated",
        "status": "parked",
        "phase": "parked-compensating",
        "reason": "undo of charge failed 60 times",
        "waits_for": "an operator since 2026-01-31T12:00:00.000+00:00: undo of charge failed 60 times",
        "started_at": "",
        "since": "2026-01-31T12:00:00Z",
        "age_seconds": 0,
        "skippable": ["charge", "deduct-stock"],
        "customer_id": "ada",
        "step": "charge",
    }
    assert shown["actions"] == []


async def test_each_verb_answers_what_was_done_and_where_the_transaction_is(
    operated: OperatedOrders, rest: httpx.AsyncClient
) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    await operated.park("o2", *AT_THE_REFUND)
    await operated.park("o3", *AT_THE_ORDER)
    await operated.orders.place("o4", TCC)
    done = [
        (await do(rest, "o1/retry", "k1")).json(),
        (await do(rest, "o2/skip", "k2", step="deduct-stock", evidence="counted")).json(),
        (await do(rest, "o3/close", "k3")).json(),
        (await do(rest, "o4/compensate", "k4")).json(),
    ]
    assert [(one["action"]["outcome"], one["transaction"]["status"]) for one in done] == [
        ("resumed", "compensating"),
        ("skipped", "compensating"),
        ("order-rejected", "ended"),
        ("aborted", "running"),
    ]
    page = (await rest.get("/v1/transactions/actions", params={"transaction": "o2"})).json()
    assert [(one["action_type"], one["step"], one["operator"], one["evidence"]) for one in page["actions"]] == [
        ("skip", "deduct-stock", "olga", "counted")
    ]
    every = (await rest.get("/v1/transactions/actions", params={"page_size": 3})).json()
    assert [one["transaction_id"] for one in every["actions"]] == ["o4", "o3", "o2"]
    assert every["next_page_token"]
    # A cancellation's id has slashes.
    await operated.orders.place("o5", TCC)
    await operated.orders.confirm("o5")
    await operated.orders.cancel("o5")
    assert (await rest.get("/v1/transactions/o5/cancel/3")).json()["transaction"]["coordination"] == "cancellation"
    assert (await do(rest, "o5/cancel/3/retry", "k5")).json()["code"] == "not-parked"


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
        ("o1/retry", {"whom": "me"}, 422, "invalid-request"),
        ("a%00b/retry", {}, 422, "invalid-request"),
        ("o1/delete", {}, 405, "method-not-allowed"),
    ],
)
async def test_a_refusal_is_a_problem(
    operated: OperatedOrders, rest: httpx.AsyncClient, path: str, body: dict[str, str], status: int, code: str
) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    refused = await do(rest, path, **body)
    assert (refused.status_code, refused.json()["code"]) == (status, code), refused.text
    assert refused.headers["content-type"] == "application/problem+json"


async def test_a_verb_needs_a_key_and_a_page_its_bounds(rest: httpx.AsyncClient) -> None:
    assert (await rest.post("/v1/transactions/o1/retry", json=SAID)).status_code == 400
    for query in ({"page_size": 0}, {"page_size": 201}, {"state": "lost"}, {"page_token": "?"}):
        assert (await rest.get("/v1/transactions", params=query)).status_code in {400, 422}
    assert (await rest.get("/v1/transactions/a%00b")).status_code == 422
    assert (await rest.get("/v1/transactions/o404")).status_code == 404


async def test_grpc_sees_and_does_the_same(operated: OperatedOrders, rest: httpx.AsyncClient) -> None:
    for order_id in ("o1", "o2"):
        await operated.park(order_id, *AT_THE_REFUND)
    await operated.park("o3", *AT_THE_ORDER)
    await operated.park("o4", *AT_A_CONFIRM, coordination=TCC)
    await operated.orders.place("o5", TCC)
    said = {**SAID, "idempotency_key": "k1"}
    async with serving_grpc(operated) as stub:
        listed = await stub.ListTransactions(admin_pb2.ListTransactionsRequest(state="parked", page_size=3))
        assert [one.transaction_id for one in listed.transactions] == ["o1", "o2", "o3"]
        assert listed.next_page_token
        retried = await stub.RetryTransaction(admin_pb2.RetryTransactionRequest(transaction_id="o1", **said))
        assert (retried.action.outcome, retried.transaction.status) == ("resumed", "compensating")
        # The entrances share one memory of what was asked.
        again = await do(rest, "o1/retry", "k1")
        assert again.json()["action"]["action_id"] == retried.action.action_id
        operated.clerk.note("payment", "card charged")
        said["idempotency_key"] = "k2"
        skip = admin_pb2.SkipStepRequest(transaction_id="o2", evidence="counted", **said)  # type: ignore[arg-type]
        with pytest.raises(grpc.aio.AioRpcError, match="payment has card charged"):
            await stub.SkipStep(skip)
        skip.force = True
        skipped = (await stub.SkipStep(skip)).action
        assert (skipped.step, skipped.forced) == ("charge", True)
        operated.clerk.note("payment")
        said["idempotency_key"] = "k3"
        end = admin_pb2.CloseTransactionRequest(transaction_id="o3", evidence="seen", **said)  # type: ignore[arg-type]
        assert (await stub.CloseTransaction(end)).action.outcome == "order-rejected"
        said["idempotency_key"] = "k4"
        refused = admin_pb2.CompensateTransactionRequest(transaction_id="o4", **said)
        with pytest.raises(grpc.aio.AioRpcError, match="cancel it instead") as error:
            await stub.CompensateTransaction(refused)
        assert error.value.code() is grpc.StatusCode.FAILED_PRECONDITION
        withdraw = admin_pb2.CompensateTransactionRequest(transaction_id="o5", **said)
        assert (await stub.CompensateTransaction(withdraw)).action.outcome == "aborted"
        shown = await stub.GetTransaction(admin_pb2.GetTransactionRequest(transaction_id="o4"))
        assert shown.transaction.skippable == ["confirm-payment"]
        assert [one.outcome for one in shown.actions] == ["rejected: order-confirmed"]
        actions = await stub.ListOperatorActions(admin_pb2.ListOperatorActionsRequest(page_size=2))
        assert [one.transaction_id for one in actions.actions] == ["o5", "o4"]
        for bad in (
            admin_pb2.RetryTransactionRequest(transaction_id="o1", **SAID),
            admin_pb2.RetryTransactionRequest(transaction_id="o1", idempotency_key="k9", operator="olga"),
        ):
            with pytest.raises(grpc.aio.AioRpcError) as error:
                await stub.RetryTransaction(bad)
            assert error.value.code() is grpc.StatusCode.INVALID_ARGUMENT


async def test_the_process_serves_operators_where_callers_are_not(operated: OperatedOrders) -> None:
    await operated.park("o1", *AT_THE_REFUND)
    nobody = "127.0.0.1:9"
    settings = OrderSettings(
        database_url=operated.orders.url,
        http_port=1,
        admin_http_port=1,
        inventory_address=nobody,
        payment_address=nobody,
        shipping_address=nobody,
        card_public_key=PUBLIC_KEY,
    )
    async with build(settings) as entrances, serve_admin(entrances) as (client, _), serve_http(entrances.app) as public:
        assert (await client.get("/v1/transactions/o1")).json()["transaction"]["status"] == "parked"
        refused = await do(client, "o1/skip", evidence="seen")
        assert (refused.status_code, refused.json()["code"]) == (409, "evidence-contradicted")
        assert (await do(client, "o1/skip", "k2", evidence="seen", force=True)).json()["action"]["outcome"] == "skipped"
        assert (await public.get("/v1/orders/o1")).json()["order_id"] == "o1"
        assert (await client.get("/v1/orders/o1")).status_code == 404
        assert (await public.get("/v1/transactions/o1")).status_code == 404
    assert SERVICE in ADMIN_SERVICES and SERVICE not in SERVICES
