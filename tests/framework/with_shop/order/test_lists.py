"""Tests of the list of orders by status and date: its bounds, its pages, its errors and its query plans."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime
from itertools import combinations
from typing import Any

import pytest
import pytest_asyncio
from google.protobuf.timestamp_pb2 import Timestamp

from dockyard import InvalidRequestError
from dockyard.grpc.client import call_unary
from dockyard.http import encode_page_token
from order.read.projection import order_view
from shop.order.v1 import order_pb2, order_pb2_grpc
from shop.scopes import ORDERS
from tests.framework.with_shop.order.api_harness import OrderApi, open_api
from tests.framework.with_shop.order.harness import OrderHarness
from tests.support.query_plans import explain, record_queries
from tests.support.tokens import bearer, called_by, sign_in
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

INSERT_ORDERS = """
    INSERT INTO order_view
    SELECT id, customer, status, '', 'orchestrated', '[]', 0, 'EUR', NULL, at::timestamptz, now(), 1
      FROM ({rows}) AS given (id, customer, status, at)
"""
# The ids are not in the order of the times, and two orders have the same time.
FEW_ORDERS = """
    VALUES ('ord_5', 'ada', 'confirmed', '2026-01-30T23:59:59.999999Z'),
           ('ord_1', 'ada', 'confirmed', '2026-01-31T00:00:00Z'),
           ('ord_2', 'bob', 'confirmed', '2026-01-31T12:00:00Z'),
           ('ord_3', 'ada', 'rejected', '2026-01-31T12:00:00Z'),
           ('ord_4', 'bob', 'confirmed', '2026-02-01T00:00:00Z')
"""
# 200 orders a day for 100 days, 100 for each customer. 1 in 49 is rejected, and the others are shipped.
MANY_ORDERS = """
    SELECT 'ord_' || to_char(n, 'FM00000'), 'customer-' || n % 200,
           CASE n % 49 WHEN 0 THEN 'rejected' ELSE 'shipped' END,
           timestamptz '2026-01-01Z' + n * interval '432 seconds'
      FROM generate_series(1, 20000) AS n
"""
JANUARY_31 = {"placed_from": "2026-01-31", "placed_before": "2026-02-01"}


@pytest_asyncio.fixture
async def api(orders: OrderHarness) -> AsyncIterator[OrderApi]:
    async with open_api(orders) as api:
        api.rest.client.headers.update(bearer("sam", ORDERS))
        yield api


async def get_page(api: OrderApi, **query: Any) -> tuple[list[str], str]:
    response = await api.rest.client.get("/v1/orders", params=query)
    page = response.raise_for_status().json()
    return [order["order_id"] for order in page["orders"]], page["next_page_token"]


async def list_ids(api: OrderApi, page_size: int, **filters: str) -> list[str]:
    order_ids, token = await get_page(api, page_size=page_size, **filters)
    while token:
        more, token = await get_page(api, page_size=page_size, page_token=token, **filters)
        order_ids += more
    return order_ids


async def list_over_grpc(api: OrderApi, **fields: Any) -> Any:
    stub = order_pb2_grpc.OrderServiceStub(sign_in(api.channel, "sam", ORDERS))
    request = order_pb2.ListOrdersRequest(**fields)
    return await call_unary(stub.ListOrders, request, WAIT_TIMEOUT_SECONDS)


async def test_filters_select_the_same_orders_with_any_page_size(
    orders: OrderHarness, api: OrderApi
) -> None:
    await orders.rows(INSERT_ORDERS.format(rows=FEW_ORDERS))
    cases = [
        ({}, "5 4 3 2 1"),
        ({"status": "confirmed"}, "4 2 1 5"),
        ({"status": "pending"}, ""),
        (JANUARY_31, "3 2 1"),
        (JANUARY_31 | {"status": "confirmed"}, "2 1"),
        (JANUARY_31 | {"customer": "ada"}, "3 1"),
        ({"placed_from": "2026-01-31T14:00:00+02:00"}, "4 3 2"),
        ({"placed_from": "", "placed_before": "2026-01-31T12:00:00Z"}, "1 5"),
    ]

    for filters, numbers in cases:
        expected = [f"ord_{number}" for number in numbers.split()]
        assert await list_ids(api, 1, **filters) == expected, filters
        assert await list_ids(api, 50, **filters) == expected, filters


async def test_customer_filters_only_their_own_orders(orders: OrderHarness, api: OrderApi) -> None:
    await orders.rows(INSERT_ORDERS.format(rows=FEW_ORDERS))
    api.rest.client.headers.update(bearer("bob"))

    assert await list_ids(api, 1, status="confirmed") == ["ord_4", "ord_2"]
    assert await list_ids(api, 1, status="confirmed", customer="ada") == []


async def test_grpc_continues_a_filtered_list(orders: OrderHarness, api: OrderApi) -> None:
    await orders.rows(INSERT_ORDERS.format(rows=FEW_ORDERS))
    _, token = await get_page(api, page_size=1, status="confirmed", **JANUARY_31)

    page = await list_over_grpc(
        api,
        page_token=token,
        status=order_pb2.ORDER_STATUS_CONFIRMED,
        placed_from=datetime(2026, 1, 31, tzinfo=UTC),
        placed_before=datetime(2026, 2, 1, tzinfo=UTC),
    )

    assert [order.order_id for order in page.orders] == ["ord_1"]
    assert page.next_page_token == ""


async def test_invalid_filter_is_named(orders: OrderHarness, api: OrderApi) -> None:
    await orders.rows(INSERT_ORDERS.format(rows=FEW_ORDERS))
    _, token = await get_page(api, page_size=1, status="confirmed")
    with called_by("sam"):
        bad_tokens = [
            encode_page_token(key, "orders", "", "confirmed", "", "")
            for key in (
                "ord_1",
                "2026-01-31/ord_1",
                "0001-01-01T00:00+01:00/a",
                "2026-01-31T00Z/\0",
            )
        ]

    queries = [
        ("status", {"status": "lost"}),
        ("placed_from", {"placed_from": "yesterday"}),
        ("placed_from", {"placed_from": "2026-02-30"}),
        ("placed_from", {"placed_from": "2026-01-31T12:00:00"}),
        ("placed_before", {"placed_before": "0001-01-01"}),
        ("placed_before", {"placed_from": "2026-01-31", "placed_before": "2026-01-31"}),
        ("page_token", {"page_token": token}),
        ("page_token", {"page_token": token, "status": "rejected"}),
        ("page_token", {"page_token": token, "status": "confirmed", **JANUARY_31}),
        *(("page_token", {"page_token": bad, "status": "confirmed"}) for bad in bad_tokens),
    ]
    for field, query in queries:
        response = await api.rest.client.get("/v1/orders", params=query)
        assert response.status_code == 422, query
        assert [error["pointer"] for error in response.json()["errors"]] == [f"/query/{field}"]

    for field, value in {"status": 99, "placed_before": Timestamp(seconds=2**60)}.items():
        with pytest.raises(InvalidRequestError, match=f"{field} must be"):
            await list_over_grpc(api, **{field: value})


async def test_list_and_its_indexes_survive_a_rebuild(orders: OrderHarness, api: OrderApi) -> None:
    first, _, last = [await orders.place() for _ in range(3)]
    await orders.confirm(first)
    await orders.confirm(last)
    await orders.project()
    select_indexes = "SELECT indexdef FROM pg_indexes WHERE tablename = 'order_view' ORDER BY 1"
    indexes = await orders.rows(select_indexes)
    before, token = await get_page(api, page_size=1, status="confirmed")

    await orders.rows("DELETE FROM order_view")
    while not (await order_view.rebuild("key")).is_done:
        pass

    after, _ = await get_page(api, page_token=token, status="confirmed")
    assert before + after == [last, first]
    assert await orders.rows(select_indexes) == indexes


async def test_each_combination_of_filters_uses_an_index(
    orders: OrderHarness, api: OrderApi
) -> None:
    await orders.rows(INSERT_ORDERS.format(rows=MANY_ORDERS))
    await orders.rows("ANALYZE order_view")
    filters = [
        ("customer", "customer-0"),
        ("status", "rejected"),
        ("status", "shipped"),
        ("placed_from", "2026-01-10"),
        ("placed_before", "2026-03-20"),
    ]
    subsets = [subset for size in range(5) for subset in combinations(filters, size)]

    for query in (dict(subset) for subset in subsets if len(dict(subset)) == len(subset)):
        with record_queries("order_view") as queries:
            _, token = await get_page(api, page_size=10, **query)
            await get_page(api, page_size=10, page_token=token, **query)
        assert len(queries) == 2

        # A query reads about one page. For a customer, it may also skip the rows of other customers.
        max_rows = 2500 if "customer" in query else 20
        for access in await explain(orders.url, "order_view", queries):
            assert access.indexes, query
            assert access.rows <= max_rows, (query, access)
