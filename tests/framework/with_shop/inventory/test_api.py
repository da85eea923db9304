"""Tests that the inventory service's REST and gRPC APIs return the same results and errors."""

import asyncio
from typing import Any

import httpx
import pytest
from sqlalchemy import text

from dockyard.db import find_schema_differences
from dockyard.errors import (
    DockyardError,
    IdempotencyKeyReusedError,
    InvalidRequestError,
    NotFoundError,
    PermissionDeniedError,
    RejectedError,
)
from dockyard.grpc.client import call_unary
from inventory.main import service
from inventory.models import Base
from shop.events.v1 import events_pb2
from shop.fields import ID
from shop.inventory.v1 import inventory_pb2
from shop.inventory.v1.inventory_pb2_grpc import InventoryServiceStub
from shop.kernel.v1 import kernel_pb2
from shop.scopes import CATALOGUE
from tests.framework.with_shop.inventory.harness import InventoryHarness, deduct
from tests.support.running_service import parse_problem
from tests.support.tokens import PEER_METADATA, bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# REST API.


async def post(
    inventory: InventoryHarness, path: str, body: Any = None, key: str = "k"
) -> httpx.Response:
    return await inventory.http.post(
        path, json=body, headers={"Idempotency-Key": key} if key else {}
    )


def product_body(
    sku: str, on_hand: int = 0, minor_units: int = 4900, name: str = ""
) -> dict[str, Any]:
    price = {"minor_units": minor_units, "currency": "EUR"}
    return {"sku": sku, "name": name or sku.title(), "price": price, "on_hand": on_hand}


def catalogue_body(**stock: int) -> dict[str, Any]:
    return {"products": [product_body(sku, on_hand) for sku, on_hand in stock.items()]}


def lines_body(**quantities: int) -> dict[str, Any]:
    return {"lines": [{"sku": sku, "quantity": quantity} for sku, quantity in quantities.items()]}


async def get_stock_levels(inventory: InventoryHarness, sku: str) -> tuple[int, int, int]:
    """Return a product's (on hand, sold, received) counts from the REST API."""
    body = (await inventory.http.get(f"/v1/products/{sku}")).json()
    return body["on_hand"], body["sold"], body["received"]


async def test_a_product_can_be_read_as_it_was_created(inventory: InventoryHarness) -> None:
    created = (await post(inventory, "/v1/products", catalogue_body(anvil=3))).json()["products"]
    assert created == [(await inventory.http.get("/v1/products/anvil")).json()]
    assert created == [
        product_body("anvil", 3) | {"reserved": 0, "sold": 0, "received": 3, "revision": 1},
    ]


async def test_creating_an_existing_product_updates_price_but_not_stock(
    inventory: InventoryHarness,
) -> None:
    (lamp,) = (
        await post(
            inventory, "/v1/products", {"products": [product_body("lamp", 99, 5200, "Lamp 2")]}
        )
    ).json()["products"]
    assert (lamp["name"], lamp["price"]["minor_units"], lamp["revision"]) == ("Lamp 2", 5200, 2)
    assert await get_stock_levels(inventory, "lamp") == (10, 0, 10)


async def test_listing_is_published_on_creation_and_price_change(
    inventory: InventoryHarness,
) -> None:
    await inventory.create_products("same", lamp=99)
    await inventory.create_products("raise", 5200, lamp=99, bolt=1)
    rows = await inventory.rows(
        "SELECT data FROM dockyard.outbox WHERE topic = 'catalogue' ORDER BY sequence"
    )
    events = [events_pb2.ProductListed.FromString(data) for (data,) in rows]
    assert [(event.sku, event.price.minor_units, event.revision) for event in events] == [
        ("lamp", 4900, 1),
        ("rope", 4900, 1),
        ("bolt", 5200, 1),
        ("lamp", 5200, 2),
    ]


async def test_the_largest_catalogue_request_is_accepted(inventory: InventoryHarness) -> None:
    response = await post(
        inventory, "/v1/products", {"products": [product_body(f"s{n}") for n in range(1000)]}
    )
    assert len(response.json()["products"]) == 1000


async def test_concurrent_requests_create_a_product_once_and_add_up_its_deliveries(
    inventory: InventoryHarness,
) -> None:
    await asyncio.gather(*(inventory.create_products(f"k{number}", anvil=3) for number in range(5)))
    path = "/v1/products/anvil/receipts"
    await asyncio.gather(
        *(post(inventory, path, {"quantity": 2}, f"k{number}") for number in range(5))
    )
    assert await get_stock_levels(inventory, "anvil") == (13, 0, 13)


async def test_products_are_listed_by_sku_page_by_page(inventory: InventoryHarness) -> None:
    skus, token = [], ""
    while True:
        page = (
            await inventory.http.get("/v1/products", params={"page_size": 1, "page_token": token})
        ).json()
        skus.append([item["sku"] for item in page["products"]])
        if not (token := page["next_page_token"]):
            break
    assert skus == [["lamp"], ["rope"]]


async def test_the_largest_documented_lookup_fits_in_a_url(inventory: InventoryHarness) -> None:
    document = (await inventory.http.get("/openapi.json")).json()
    parameters = document["paths"]["/v1/products"]["get"]["parameters"]
    (schema,) = (parameter["schema"] for parameter in parameters if parameter["name"] == "sku")
    skus = ["a" * schema["items"]["maxLength"]] * schema["maxItems"]

    largest = await inventory.http.get("/v1/products", params={"sku": skus})
    too_large = await inventory.http.get("/v1/products", params={"sku": [*skus, "lamp"]})

    assert largest.status_code == 200
    assert too_large.status_code == 422


async def test_lookup_by_sku_omits_unknown_products(inventory: InventoryHarness) -> None:
    body = (
        await inventory.http.get("/v1/products", params={"sku": ["rope", "kite", "lamp"]})
    ).json()
    assert [item["sku"] for item in body["products"]] == ["rope", "lamp"]
    request = inventory_pb2.ListProductsRequest(skus=["kite", "lamp"])
    (lamp,) = (
        await call_unary(inventory.stub.ListProducts, request, WAIT_TIMEOUT_SECONDS)
    ).products
    assert (lamp.sku, lamp.price.minor_units, lamp.revision) == ("lamp", 4900, 1)
    with pytest.raises(InvalidRequestError):
        await call_unary(
            inventory.stub.ListProducts,
            inventory_pb2.ListProductsRequest(skus=["lamp"] * 5001),
            WAIT_TIMEOUT_SECONDS,
        )


async def test_a_delivery_is_received_once(inventory: InventoryHarness) -> None:
    for _ in range(2):
        received = await post(inventory, "/v1/products/lamp/receipts", {"quantity": 5})
        assert (received.status_code, received.json()["on_hand"]) == (201, 15)
    assert await get_stock_levels(inventory, "lamp") == (15, 0, 15)


async def test_rest_deduction_and_restock_are_idempotent(inventory: InventoryHarness) -> None:
    taken, replayed = [
        await post(inventory, "/v1/deductions", lines_body(lamp=2)) for _ in range(2)
    ]
    transaction_id = taken.json()["transaction_id"]
    assert taken.status_code == replayed.status_code == 201
    assert (
        taken.json() == replayed.json() == {"transaction_id": transaction_id, **lines_body(lamp=2)}
    )
    assert await get_stock_levels(inventory, "lamp") == (8, 2, 10)
    for key in ("r1", "r1", "r2"):
        response = await post(inventory, f"/v1/deductions/{transaction_id}/restock", key=key)
        assert response.json() == {"transaction_id": transaction_id, **lines_body(lamp=2)}
    assert await get_stock_levels(inventory, "lamp") == (10, 0, 10)


async def test_out_of_stock_rejection_has_details_and_is_replayed(
    inventory: InventoryHarness,
) -> None:
    response = await post(inventory, "/v1/deductions", lines_body(lamp=1, rope=2))
    assert parse_problem(response) == (409, "out-of-stock")
    assert response.json()["details"] == {"sku": "rope", "requested": "2", "on_hand": "1"}
    await post(inventory, "/v1/products/rope/receipts", {"quantity": 5}, key="delivery")
    assert parse_problem(await post(inventory, "/v1/deductions", lines_body(lamp=1, rope=2))) == (
        409,
        "out-of-stock",
    )
    assert await get_stock_levels(inventory, "lamp") == (10, 0, 10)


async def test_idempotency_key_reuse_is_rejected(inventory: InventoryHarness) -> None:
    requests: tuple[tuple[str, Any, Any], ...] = (
        ("/v1/products", catalogue_body(anvil=1), catalogue_body(anvil=2)),
        ("/v1/products/lamp/receipts", {"quantity": 1}, {"quantity": 2}),
        ("/v1/deductions", lines_body(lamp=1), lines_body(lamp=2)),
        (
            "/v1/deductions",
            lines_body(lamp=1) | {"transaction_id": "t1"},
            lines_body(lamp=1) | {"transaction_id": "t2"},
        ),
    )
    for number, (path, first, other) in enumerate(requests):
        key = f"k{number}"
        assert (await post(inventory, path, first, key)).status_code == 201, path
        assert parse_problem(await post(inventory, path, other, key)) == (
            422,
            "idempotency-key-reused",
        ), path
    await post(inventory, "/v1/deductions/t1/restock", key="restock")
    other = await post(inventory, "/v1/deductions/t2/restock", key="restock")
    assert parse_problem(other) == (422, "idempotency-key-reused")
    assert await get_stock_levels(inventory, "lamp") == (10, 1, 11)


async def test_transaction_is_deducted_once_across_idempotency_keys(
    inventory: InventoryHarness,
) -> None:
    for key in ("k1", "k2"):
        response = await post(
            inventory, "/v1/deductions", lines_body(lamp=1) | {"transaction_id": "t1"}, key
        )
        assert response.status_code == 201
    assert await get_stock_levels(inventory, "lamp") == (9, 1, 10)


async def test_every_post_requires_an_idempotency_key(inventory: InventoryHarness) -> None:
    for path in (
        "/v1/products",
        "/v1/products/lamp/receipts",
        "/v1/deductions",
        "/v1/deductions/t1/restock",
    ):
        assert parse_problem(await post(inventory, path, {}, key="")) == (
            400,
            "idempotency-key-missing",
        )


INVALID_REQUESTS: tuple[tuple[str, Any], ...] = (
    ("/v1/products", {"products": []}),
    ("/v1/products", {"products": [product_body("a\0b")]}),
    ("/v1/products", {"products": [product_body("anvil", name="An\0vil")]}),
    ("/v1/products", {"products": [product_body("anvil", minor_units=-1)]}),
    ("/v1/products", {"products": [product_body("anvil", on_hand=-1)]}),
    ("/v1/products", {"products": [product_body(f"s{number}") for number in range(1001)]}),
    ("/v1/products/lamp/receipts", {"quantity": 0}),
    ("/v1/products/lamp/receipts", {"quantity": 10**12 + 1}),
    ("/v1/products/a%00b/receipts", {"quantity": 1}),
    ("/v1/deductions", lines_body()),
    ("/v1/deductions", lines_body(lamp=0)),
    ("/v1/deductions", lines_body(lamp=10_001)),
    ("/v1/deductions", lines_body(lamp=1) | {"transaction_id": "a b"}),
    ("/v1/deductions", lines_body(lamp=1) | {"tip": 1}),
    ("/v1/deductions", {"lines": lines_body(lamp=1)["lines"] * 2}),
    ("/v1/deductions", lines_body(**{f"s{number}": 1 for number in range(101)})),
    ("/v1/deductions/a%00b/restock", None),
)


async def test_invalid_rest_request_is_rejected(inventory: InventoryHarness) -> None:
    for number, (path, body) in enumerate(INVALID_REQUESTS):
        response = await post(inventory, path, body, key=f"k{number}")
        assert response.status_code == 422, (path, body)
    for path in (
        "/v1/products/a%00b",
        "/v1/products?page_size=0",
        "/v1/products?page_token=!",
        NUL_PAGE_TOKEN_PATH,
    ):
        assert (await inventory.http.get(path)).status_code == 422, path


async def test_validation_error_distinguishes_wrong_type_from_wrong_pattern(
    inventory: InventoryHarness,
) -> None:
    details = []
    for sku in (5, "a b"):
        response = await post(
            inventory, "/v1/deductions", {"lines": [{"sku": sku, "quantity": 1}]}, key="k"
        )
        details += [error["detail"] for error in response.json()["errors"]]
    assert details == ["Input should be a valid string", ID.requirement]


NUL_PAGE_TOKEN_PATH = "/v1/products?page_token=AA"


async def test_unknown_product_returns_404(inventory: InventoryHarness) -> None:
    assert parse_problem(await inventory.http.get("/v1/products/unicorn")) == (404, "not-found")
    response = await post(inventory, "/v1/products/unicorn/receipts", {"quantity": 1})
    assert parse_problem(response) == (404, "not-found")


# Public gRPC methods.


def line(sku: str, quantity: int) -> kernel_pb2.Line:
    return kernel_pb2.Line(sku=sku, quantity=quantity)


async def test_grpc_create_receive_deduct_and_restock_flow(inventory: InventoryHarness) -> None:
    stub = inventory.stub
    price = kernel_pb2.Money(minor_units=700, currency="EUR")
    new_products = [
        inventory_pb2.NewProduct(sku=sku, name=sku.title(), price=price, on_hand=on_hand)
        for sku, on_hand in (("bolt", 5), ("anvil", 3))
    ]
    create = inventory_pb2.CreateProductsRequest(idempotency_key="k", products=new_products)
    created = (await call_unary(stub.CreateProducts, create, WAIT_TIMEOUT_SECONDS)).products
    assert [(item.sku, item.on_hand, item.price) for item in created] == [
        ("bolt", 5, price),
        ("anvil", 3, price),
    ]
    receive = inventory_pb2.ReceiveStockRequest(idempotency_key="k", sku="bolt", quantity=2)
    assert (await call_unary(stub.ReceiveStock, receive, WAIT_TIMEOUT_SECONDS)).product.on_hand == 7
    deduction = inventory_pb2.DeductStockRequest(transaction_id="t1", lines=[line("bolt", 4)])
    for _ in range(2):
        assert list(
            (await call_unary(stub.DeductStock, deduction, WAIT_TIMEOUT_SECONDS)).deducted.lines
        ) == [line("bolt", 4)]
    assert await get_stock_levels(inventory, "bolt") == (3, 4, 7)
    restock = inventory_pb2.RestockRequest(transaction_id="t1")
    assert list(
        (await call_unary(stub.Restock, restock, WAIT_TIMEOUT_SECONDS)).restocked.lines
    ) == [line("bolt", 4)]
    bolt = (
        await call_unary(
            stub.GetProduct, inventory_pb2.GetProductRequest(sku="bolt"), WAIT_TIMEOUT_SECONDS
        )
    ).product
    assert (bolt.on_hand, bolt.sold, bolt.received) == (7, 0, 7)
    first = await call_unary(
        stub.ListProducts, inventory_pb2.ListProductsRequest(page_size=3), WAIT_TIMEOUT_SECONDS
    )
    next_request = inventory_pb2.ListProductsRequest(page_size=3, page_token=first.next_page_token)
    second = await call_unary(stub.ListProducts, next_request, WAIT_TIMEOUT_SECONDS)
    assert [[item.sku for item in page.products] for page in (first, second)] == [
        ["anvil", "bolt", "lamp"],
        ["rope"],
    ]


def deduct_request(transaction_id: str = "t1", sku: str = "lamp", quantity: int = 1) -> Any:
    return inventory_pb2.DeductStockRequest(
        transaction_id=transaction_id, lines=[line(sku, quantity)]
    )


GRPC_ERROR_CASES: tuple[tuple[str, Any, type[DockyardError]], ...] = (
    ("DeductStock", inventory_pb2.DeductStockRequest(), InvalidRequestError),
    ("DeductStock", deduct_request("a\0b"), InvalidRequestError),
    ("DeductStock", deduct_request("x" * 261), InvalidRequestError),
    ("DeductStock", deduct_request(sku="a\0b"), InvalidRequestError),
    ("DeductStock", deduct_request(sku="x" * 65), InvalidRequestError),
    ("DeductStock", deduct_request(quantity=-1), InvalidRequestError),
    ("DeductStock", deduct_request("taken", quantity=2), IdempotencyKeyReusedError),
    ("DeductStock", deduct_request(quantity=11), RejectedError),
    ("Restock", inventory_pb2.RestockRequest(), InvalidRequestError),
    ("GetProduct", inventory_pb2.GetProductRequest(sku="\0"), InvalidRequestError),
    ("GetProduct", inventory_pb2.GetProductRequest(sku="unicorn"), NotFoundError),
    ("ListProducts", inventory_pb2.ListProductsRequest(page_size=-1), InvalidRequestError),
    ("ListProducts", inventory_pb2.ListProductsRequest(page_token="AA"), InvalidRequestError),
    (
        "CreateProducts",
        inventory_pb2.CreateProductsRequest(idempotency_key="k"),
        InvalidRequestError,
    ),
    (
        "CreateProducts",
        inventory_pb2.CreateProductsRequest(products=[inventory_pb2.NewProduct(sku="a")]),
        InvalidRequestError,
    ),
    (
        "ReceiveStock",
        inventory_pb2.ReceiveStockRequest(sku="lamp", quantity=1),
        InvalidRequestError,
    ),
    (
        "ReceiveStock",
        inventory_pb2.ReceiveStockRequest(idempotency_key="k", sku="unicorn", quantity=1),
        NotFoundError,
    ),
)


async def test_grpc_errors_map_to_platform_errors(inventory: InventoryHarness) -> None:
    await call_unary(inventory.stub.DeductStock, deduct_request("taken"), WAIT_TIMEOUT_SECONDS)
    for method, message, error in GRPC_ERROR_CASES:
        with pytest.raises(error):
            await call_unary(getattr(inventory.stub, method), message, WAIT_TIMEOUT_SECONDS)


async def test_the_migrations_match_the_models(inventory: InventoryHarness) -> None:
    assert service.migrations is not None
    assert (
        await find_schema_differences(inventory.running.url, Base.metadata, service.migrations)
        == []
    )


# Access.


async def test_another_service_may_only_list_products(inventory: InventoryHarness) -> None:
    stub = InventoryServiceStub(inventory.channel)

    listed = await stub.ListProducts(
        inventory_pb2.ListProductsRequest(skus=["lamp"]), metadata=PEER_METADATA
    )

    assert [product.sku for product in listed.products] == ["lamp"]
    with pytest.raises(PermissionDeniedError):
        await call_unary(stub.DeductStock, deduct_request(), WAIT_TIMEOUT_SECONDS, PEER_METADATA)


async def test_an_idempotency_key_belongs_to_its_caller(inventory: InventoryHarness) -> None:
    for subject in ("sam", "kim", "sam"):
        inventory.http.headers.update(bearer(subject, CATALOGUE))
        await post(inventory, "/v1/products/lamp/receipts", {"quantity": 5}, key="delivery")
        await post(inventory, "/v1/deductions", lines_body(lamp=1), key="sale")
    assert await get_stock_levels(inventory, "lamp") == (18, 2, 20)


async def test_staff_cannot_restock_an_order_directly(inventory: InventoryHarness) -> None:
    order_id = service.context.ids.new("ord")
    assert await inventory.execute(deduct(order_id, lamp=2)) == ["ok"]

    assert parse_problem(await post(inventory, f"/v1/deductions/{order_id}/restock")) == (
        403,
        "coordinated-transaction",
    )
    with pytest.raises(PermissionDeniedError, match="coordinator"):
        await call_unary(
            inventory.stub.Restock,
            inventory_pb2.RestockRequest(transaction_id=order_id),
            WAIT_TIMEOUT_SECONDS,
        )
    assert await inventory.stock("lamp") == (8, 0, 2)


async def test_a_purged_key_deducts_nothing_again_and_its_stock_can_be_returned(
    inventory: InventoryHarness,
) -> None:
    await post(inventory, "/v1/products", catalogue_body(anvil=3), key="products")
    created = (await post(inventory, "/v1/deductions", lines_body(anvil=1))).json()
    async with service.transaction() as tx:
        await tx.connection.execute(text("DELETE FROM dockyard.barrier"))

    again = await post(inventory, "/v1/deductions", lines_body(anvil=1))
    assert parse_problem(again) == (409, "idempotency-key-expired")
    (
        await post(inventory, f"/v1/deductions/{created['transaction_id']}/restock", key="r")
    ).raise_for_status()
    assert await get_stock_levels(inventory, "anvil") == (3, 0, 3)
