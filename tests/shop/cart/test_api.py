"""Tests of the cart service's REST and gRPC APIs."""

import httpx

from dockyard.testing import RunningSystem
from shop.cart.v1 import cart_pb2
from shop.cart.v1.cart_pb2_grpc import CartServiceStub
from shop.kernel.v1.kernel_pb2 import Address
from tests.shop.support.clients import (
    ADDRESS,
    ONE_UNIT_GIVEN,
    ONE_UNIT_SOLD,
    WAIT,
    Customer,
    Json,
    Staff,
    read_json,
    read_problem,
)

CART = "/v1/carts/home"


def edit(customer: Customer, device: str, seen: Json, sku: str, quantity: int) -> httpx.Response:
    change = {"device": device, "seen": seen, "sku": sku, "quantity": quantity}
    return customer.http("cart").post(f"{CART}/edits", json={"edits": [change]})


def check_out(customer: Customer, seen: Json) -> httpx.Response:
    body = {"seen": seen, "card_token": "tok_ok", "ship_to": ADDRESS}
    return customer.http("cart").post(f"{CART}/checkout", json=body)


def get_items(customer: Customer) -> dict[str, int]:
    cart = read_json(customer.http("cart").get(CART))
    return {item["sku"]: item["quantity"] for item in cart["items"]}


def test_edits_of_two_devices_are_merged_for_their_customer_only(
    system: RunningSystem, customer: Customer
) -> None:
    read_json(edit(customer, "phone", {}, "lamp", 1))
    read_json(edit(customer, "laptop", {}, "mug", 2))

    assert get_items(customer) == {"lamp": 1, "mug": 2}
    assert get_items(Customer(system)) == {}


def test_cart_is_ordered_once_and_then_closed(customer: Customer, staff: Staff, sku: str) -> None:
    cart = read_json(edit(customer, "phone", {}, sku, 1))

    ordered = read_json(check_out(customer, cart["version"]))

    assert read_json(check_out(customer, cart["version"])) == ordered
    assert staff.audit_order(ordered["order_id"]) == ONE_UNIT_SOLD
    assert read_problem(edit(customer, "laptop", {}, "mug", 1), 409) == "cart-ordered"


def test_free_cart_is_ordered_without_a_charge(
    customer: Customer, staff: Staff, free_sku: str
) -> None:
    cart = read_json(edit(customer, "phone", {}, free_sku, 1))

    ordered = read_json(check_out(customer, cart["version"]))

    assert staff.audit_order(ordered["order_id"]) == ONE_UNIT_GIVEN


def test_cart_that_the_customer_has_not_seen_is_not_ordered(customer: Customer, sku: str) -> None:
    cart = read_json(edit(customer, "phone", {}, sku, 1))
    read_json(edit(customer, "laptop", cart["version"], sku, 5))

    assert read_problem(check_out(customer, cart["version"]), 409) == "cart-changed"


def test_erasure_deletes_the_cart(customer: Customer) -> None:
    read_json(edit(customer, "phone", {}, "lamp", 1))

    erasure = read_json(customer.http("order").delete("/v1/customers/me", headers=WAIT))

    assert erasure["status"] == "completed"
    assert get_items(customer) == {}


def test_grpc_edits_and_orders_a_cart(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    system.wait_until_settled()  # The order service then knows the product.
    edits = cart_pb2.EditCartRequest(
        cart_id="home", edits=[cart_pb2.Edit(device="phone", sku=sku, quantity=1)]
    )

    with customer.channel("cart") as channel:
        stub = CartServiceStub(channel)
        cart = stub.EditCart(edits, metadata=customer.metadata).cart

        checkout = cart_pb2.CheckoutCartRequest(
            cart_id="home", seen=cart.version, card_token="tok_ok", ship_to=Address(**ADDRESS)
        )
        ordered = stub.CheckoutCart(checkout, metadata=customer.metadata).cart

    assert staff.audit_order(ordered.order_id) == ONE_UNIT_SOLD
