"""Tests of the inventory service's REST and gRPC APIs."""

import grpc
import pytest

from dockyard.testing import RunningSystem
from shop.inventory.v1 import inventory_pb2
from shop.inventory.v1.inventory_pb2_grpc import InventoryServiceStub
from shop.kernel.v1.kernel_pb2 import Line
from shop.scopes import CATALOGUE, DISPATCH
from tests.shop.support.clients import STOCK, Customer, Staff, euros, read_json, read_problem


def test_listing_a_product_again_changes_its_price_but_not_its_stock(
    staff: Staff, sku: str
) -> None:
    listing = {"sku": sku, "name": "Lamp", "price": euros(5900), "on_hand": 1000}

    read_json(staff.http("inventory").post("/v1/products", json={"products": [listing]}))

    product = staff.get_product(sku)
    assert product["price"] == euros(5900)
    assert product["on_hand"] == STOCK


def test_repeated_delivery_is_counted_once(staff: Staff, sku: str) -> None:
    inventory = staff.http("inventory")
    headers = {"Idempotency-Key": "delivery"}

    for _ in range(2):
        read_json(
            inventory.post(f"/v1/products/{sku}/receipts", json={"quantity": 5}, headers=headers)
        )

    assert staff.get_product(sku)["on_hand"] == STOCK + 5


def test_deduction_takes_all_of_its_lines_or_none(staff: Staff, sku: str) -> None:
    sold_out = staff.add_product(on_hand=0)
    lines = [{"sku": sku, "quantity": 1}, {"sku": sold_out, "quantity": 1}]

    response = staff.http("inventory").post("/v1/deductions", json={"lines": lines})

    assert read_problem(response, 409) == "out-of-stock"
    assert staff.get_product(sku)["on_hand"] == STOCK


def test_deduction_can_be_restocked(staff: Staff, sku: str) -> None:
    inventory = staff.http("inventory")
    body = {"lines": [{"sku": sku, "quantity": 3}]}

    deduction = read_json(inventory.post("/v1/deductions", json=body))
    assert staff.get_product(sku)["on_hand"] == STOCK - 3

    read_json(inventory.post(f"/v1/deductions/{deduction['transaction_id']}/restock"))
    assert staff.get_product(sku)["on_hand"] == STOCK


def test_only_catalogue_staff_may_call(system: RunningSystem, sku: str) -> None:
    path = f"/v1/products/{sku}"

    assert system.http("inventory", user=None).get(path).status_code == 401
    assert system.http("inventory").get(path).status_code == 403
    assert system.http("inventory", scopes=[DISPATCH]).get(path).status_code == 403
    assert system.http("inventory", scopes=[CATALOGUE]).get(path).status_code == 200


def test_grpc_deducts_once_for_each_transaction(staff: Staff, sku: str) -> None:
    deduction = inventory_pb2.DeductStockRequest(
        transaction_id=staff.new_transaction_id(), lines=[Line(sku=sku, quantity=3)]
    )

    with staff.channel("inventory") as channel:
        stub = InventoryServiceStub(channel)
        stub.DeductStock(deduction, metadata=staff.metadata)
        stub.DeductStock(deduction, metadata=staff.metadata)
        found = stub.GetProduct(inventory_pb2.GetProductRequest(sku=sku), metadata=staff.metadata)

    assert found.product.sold == 3


def test_grpc_refuses_a_customer(customer: Customer, sku: str) -> None:
    delivery = inventory_pb2.ReceiveStockRequest(idempotency_key="gift", sku=sku, quantity=1)

    with customer.channel("inventory") as channel, pytest.raises(grpc.RpcError) as raised:
        InventoryServiceStub(channel).ReceiveStock(delivery, metadata=customer.metadata)

    assert raised.value.code() == grpc.StatusCode.PERMISSION_DENIED
