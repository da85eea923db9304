"""Tests that a customer reaches only their own orders, over REST and gRPC, and that staff reach all."""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import msgspec
import pytest
import pytest_asyncio
from google.protobuf.timestamp_pb2 import Timestamp

from dockyard import DockyardError, InvalidRequestError
from dockyard.grpc.client import call_unary
from dockyard.saga.log.entries import Parked, Started
from order.domain import Order
from shop.order.v1 import order_pb2 as pb
from shop.order.v1 import products_pb2, products_pb2_grpc
from shop.scopes import ORDERS, PAYMENTS
from tests.framework.with_shop.order.api_harness import ADDRESS, GrpcOrderClient, OrderApi, open_api
from tests.framework.with_shop.order.harness import OrderHarness
from tests.support.tokens import bearer, sign_in
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

BODY = {"lines": [{"sku": "lamp", "quantity": 2}], "card_token": "tok_ok", "ship_to": ADDRESS}
MISSING_ID = "ord_" + "0" * 32


@pytest_asyncio.fixture
async def api(orders: OrderHarness) -> AsyncIterator[OrderApi]:
    async with open_api(orders) as api:
        yield api


def grpc_client(api: OrderApi, *user: str) -> GrpcOrderClient:
    return GrpcOrderClient(sign_in(api.channel, *user))


async def post_order(
    api: OrderApi, subject: str, key: str = "key", **fields: Any
) -> httpx.Response:
    return await api.rest.client.post(
        "/v1/orders", json=BODY | fields, headers={"Idempotency-Key": key, **bearer(subject)}
    )


async def try_rest_operations(api: OrderApi, order_id: str, *user: str) -> list[tuple[int, str]]:
    """Call every route of one order. Return the statuses, with the error messages without the order's id."""
    http, path, headers = api.rest.client, f"/v1/orders/{order_id}", bearer(*user)
    views = ("", "?as_of=1", "?as_of=2999-01-01T00:00:00Z", "/history", "/timeline")
    responses = [
        *[await http.get(path + view, headers=headers) for view in views],
        await http.get(path, headers=headers | {"Dockyard-After": "1"}),
        await http.post(
            f"{path}/cancel", headers=headers | {"Idempotency-Key": "cancel", "Prefer": "wait=1"}
        ),
        # These two are not found for any caller, but the message must not reveal the order to another customer.
        *[
            await http.get(f"{path}?as_of={as_of}", headers=headers)
            for as_of in ("99", "2000-01-01T00:00:00Z")
        ],
    ]
    return [
        (item.status_code, item.json().get("detail", "").replace(order_id, "ID"))
        for item in responses
    ]


async def try_grpc_operations(api: OrderApi, order_id: str, *user: str) -> list[str]:
    """Call every method of one order. Return "ok", or the error without the order's id."""
    stub = grpc_client(api, *user).stub
    calls: list[tuple[Any, Any]] = [
        (stub.GetOrder, pb.GetOrderRequest(order_id=order_id)),
        (stub.GetOrder, pb.GetOrderRequest(order_id=order_id, after="1")),
        (stub.GetOrder, pb.GetOrderRequest(order_id=order_id, version=1)),
        (stub.GetOrder, pb.GetOrderRequest(order_id=order_id, time=Timestamp(seconds=2**34))),
        (stub.GetOrderHistory, pb.GetOrderHistoryRequest(order_id=order_id)),
        (stub.GetOrderTimeline, pb.GetOrderTimelineRequest(order_id=order_id)),
        (stub.CancelOrder, pb.CancelOrderRequest(idempotency_key="cancel", order_id=order_id)),
        (stub.GetOrder, pb.GetOrderRequest(order_id=order_id, version=99)),
    ]
    outcomes = []
    for method, request in calls:
        try:
            await call_unary(method, request, WAIT_TIMEOUT_SECONDS)
            outcomes.append("ok")
        except DockyardError as error:
            outcomes.append(f"{error.code}: {error.message.replace(order_id, 'ID')}")
    return outcomes


@pytest.mark.parametrize("is_projected", [False, True])
async def test_another_customers_order_looks_like_a_missing_one(
    orders: OrderHarness, api: OrderApi, is_projected: bool
) -> None:
    order_id = (await api.rest.place("key")).order_id
    if is_projected:
        await orders.project()

    for asked_id in (order_id, MISSING_ID):
        assert set(await try_rest_operations(api, asked_id, "grace", PAYMENTS)) == {
            (404, "order ID not found")
        }
        assert set(await try_grpc_operations(api, asked_id, "grace", PAYMENTS)) == {
            "not-found: order ID not found"
        }
    assert await orders.event_types(order_id) == ["OrderPlaced"]


@pytest.mark.parametrize("user", [("ada",), ("sam", ORDERS)])
async def test_the_customer_and_staff_read_and_cancel_an_order(
    orders: OrderHarness, api: OrderApi, user: tuple[str, ...], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "order.api.ordering")
    order_id = (await api.rest.place("key")).order_id

    assert [status for status, _ in await try_rest_operations(api, order_id, *user)] == [
        200
    ] * 6 + [202, 404, 404]
    assert (await try_grpc_operations(api, order_id, *user))[:-1] == ["ok"] * 7
    assert await orders.event_types(order_id) == ["OrderPlaced", "CancelRequested"]
    assert {
        vars(record)["caller"] for record in caplog.records if "by staff" in record.message
    } == {user[0]} - {"ada"}


async def test_a_list_has_only_the_callers_orders_whatever_the_filter(
    orders: OrderHarness, api: OrderApi
) -> None:
    for customer_id in ("ada", "grace"):
        await post_order(api, customer_id)
    await orders.project()
    expected = {
        (("grace",), ""): ["grace"],
        (("grace",), "grace"): ["grace"],
        (("grace",), "ada"): [],
        (("sam", ORDERS), ""): ["ada", "grace"],
        (("sam", ORDERS), "ada"): ["ada"],
    }

    for (user, customer_id), customers in expected.items():
        rest = await api.rest.client.get(
            "/v1/orders", params={"customer": customer_id}, headers=bearer(*user)
        )
        proto = await grpc_client(api, *user).stub.ListOrders(
            pb.ListOrdersRequest(customer_id=customer_id)
        )
        assert sorted(order["customer_id"] for order in rest.json()["orders"]) == customers, (
            user,
            customer_id,
        )
        assert sorted(order.customer_id for order in proto.orders) == customers, (user, customer_id)


async def test_a_page_token_belongs_to_its_caller(orders: OrderHarness, api: OrderApi) -> None:
    for key in ("first", "second"):
        await api.rest.place(key)
    await orders.project()
    token = (await api.rest.client.get("/v1/orders", params={"page_size": 1})).json()[
        "next_page_token"
    ]
    request = pb.ListOrdersRequest(page_token=token)

    assert len((await api.grpc.stub.ListOrders(request)).orders) == 1
    stolen = await api.rest.client.get(
        "/v1/orders", params={"page_token": token}, headers=bearer("grace")
    )
    assert stolen.json()["code"] == "page-token-invalid"
    with pytest.raises(InvalidRequestError, match="page_token"):
        await call_unary(grpc_client(api, "grace").stub.ListOrders, request, WAIT_TIMEOUT_SECONDS)


async def test_an_idempotency_key_belongs_to_its_caller_over_rest_and_grpc(api: OrderApi) -> None:
    ada, grace = [
        (await post_order(api, subject)).json()["order_id"] for subject in ("ada", "grace")
    ]

    assert ada != grace
    assert [
        (await grpc_client(api, subject).place("key")).order_id for subject in ("ada", "grace")
    ] == [ada, grace]


async def test_a_request_cannot_name_a_customer_or_a_price(api: OrderApi) -> None:
    cent = {"minor_units": 1, "currency": "EUR"}
    line = {"sku": "lamp", "quantity": 1, "unit_price": cent}
    response = await post_order(api, "grace", customer_id="ada", total=cent, lines=[line])
    refused = {error["pointer"] for error in response.json()["errors"]}
    assert refused == {"/body/customer_id", "/body/total", "/body/lines/0/unit_price"}


async def test_the_subjects_of_real_providers_are_customer_ids(
    orders: OrderHarness, api: OrderApi
) -> None:
    for subject in (
        "0b9c2f6e-6f0e-4c53-9d3a-5a1d7c0e2b41",
        "auth0|123",
        "ada.o'neil+shop@example.com",
        "x" * 255,
    ):
        order_id = (await post_order(api, subject)).json()["order_id"]
        await orders.project()
        page = await grpc_client(api, subject).stub.ListOrders(
            pb.ListOrdersRequest(customer_id=subject)
        )
        assert [(order.order_id, order.customer_id) for order in page.orders] == [
            (order_id, subject)
        ]


async def test_any_other_subject_is_refused(api: OrderApi) -> None:
    for subject in ("Ada Lovelace", "tenant/ada", "zoë"):
        for response in (
            await post_order(api, subject),
            await api.rest.client.get("/v1/orders", headers=bearer(subject)),
        ):
            assert (response.status_code, response.json()["code"]) == (403, "invalid-subject")
        assert (await grpc_client(api, subject).place("key")).error_code == "invalid-subject"


async def test_only_products_are_read_without_a_token(api: OrderApi) -> None:
    del api.rest.client.headers["authorization"]

    for client in (api.rest, GrpcOrderClient(api.channel)):
        assert (await client.place("key")).error_code == "unauthenticated"
        assert await client.list_orders() == ([], "unauthenticated")
    assert (await api.rest.client.get("/v1/products/lamp")).status_code == 200
    stub = products_pb2_grpc.ProductServiceStub(api.channel)
    assert (
        await stub.GetProduct(products_pb2.GetProductRequest(sku="lamp"))
    ).product.name == "Lamp"


async def test_only_staff_see_the_text_of_internal_errors(
    orders: OrderHarness, api: OrderApi
) -> None:
    error, parked, rejected = (
        "cannot connect to db7.internal",
        await orders.place(),
        await orders.place(),
    )
    park = "UPDATE dockyard.sagas SET status = 'parked', parked_reason = $2 WHERE saga_id = $1"
    await orders.rows(park, parked, error)
    for seq, entry in enumerate((Started(), Parked(error)), start=1):
        encoded = msgspec.json.encode(entry).decode()
        await orders.rows(
            "INSERT INTO dockyard.saga_log VALUES ($1, $2, now(), $3)", parked, seq, encoded
        )

    async with orders.service.transaction() as tx:
        order = await tx.load(Order, rejected)
        order.abort_checkout("unavailable", error, tx.now)
        order.close_unconfirmed("unavailable", error, tx.now)
    await orders.project()

    async def read_all(*user: str) -> list[str]:
        paths = ["", f"/{parked}", f"/{parked}/timeline"]
        paths += [f"/{rejected}/{view}" for view in ("history", "timeline", "events")]
        responses = [
            await api.rest.client.get(f"/v1/orders{path}", headers=bearer(*user)) for path in paths
        ]
        stub = grpc_client(api, *user).stub
        messages = [
            await stub.GetOrder(pb.GetOrderRequest(order_id=parked)),
            await stub.GetOrderHistory(pb.GetOrderHistoryRequest(order_id=rejected)),
            [item async for item in stub.WatchOrder(pb.WatchOrderRequest(order_id=rejected))],
        ]
        return [*(response.raise_for_status().text for response in responses), *map(str, messages)]

    assert [error in text for text in await read_all("ada")] == [False] * 9
    assert [error in text for text in await read_all("olga", ORDERS)] == [True] * 9
    assert (await api.rest.client.get(f"/v1/orders/{parked}")).json()["parked_reason"]
