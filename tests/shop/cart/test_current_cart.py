"""Tests of the current cart, as a web page uses it."""

from concurrent.futures import ThreadPoolExecutor

import httpx

from cart.domain import MAX_DEVICES
from dockyard.testing import RunningSystem
from shop.cart.v1 import cart_pb2
from shop.cart.v1.cart_pb2_grpc import CartServiceStub
from tests.shop.support.clients import (
    ADDRESS,
    ONE_UNIT_SOLD,
    WAIT,
    Customer,
    Json,
    Staff,
    read_json,
    read_problem,
    wait_until,
)


def get_cart(customer: Customer) -> Json:
    return read_json(customer.http("cart").get("/v1/current-cart"))


def get_items(customer: Customer) -> dict[str, int]:
    return {item["sku"]: item["quantity"] for item in get_cart(customer)["items"]}


def put(customer: Customer, sku: str, quantity: int) -> Json:
    path = f"/v1/current-cart/items/{sku}"
    return read_json(customer.http("cart").put(path, json={"quantity": quantity}))


def check_out(
    customer: Customer, cart: Json, card: str = "tok_ok", **fields: str
) -> httpx.Response:
    body = {"seen": cart["version"], "card_token": card, "ship_to": ADDRESS, **fields}
    return customer.http("cart").post(f"/v1/carts/{cart['cart_id']}/checkout", json=body)


def wait_for_bank(customer: Customer, order_id: str) -> Json:
    wait_until(lambda: customer.get_order(order_id)["payment_confirmation"])
    return customer.get_order(order_id)


def test_an_ordered_cart_is_followed_by_an_empty_one(
    system: RunningSystem, customer: Customer, staff: Staff, sku: str
) -> None:
    cart = put(customer, sku, 1)
    assert put(customer, sku, 1) == get_cart(customer) == cart
    assert get_items(Customer(system)) == {}

    order_id = read_json(check_out(customer, cart))["order_id"]

    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
    assert get_cart(customer)["cart_id"] == f"after-{order_id}"
    assert get_items(customer) == {}
    assert read_json(check_out(customer, cart))["order_id"] == order_id


def test_concurrent_tabs_lose_no_edit_and_count_as_one_device(customer: Customer) -> None:
    skus = [f"mug-{number}" for number in range(MAX_DEVICES + 1)]

    with ThreadPoolExecutor(4) as tabs:
        carts = list(tabs.map(lambda sku: put(customer, sku, 2), skus))

    assert len({cart["cart_id"] for cart in carts}) == 1
    assert get_items(customer) == dict.fromkeys(skus, 2)
    assert len(get_cart(customer)["version"]) == 1


def test_ordered_items_return_once_and_only_after_a_rejection(
    customer: Customer, staff: Staff, sku: str
) -> None:
    waiting_id = read_json(check_out(customer, put(customer, sku, 2), "tok_3ds"))["order_id"]
    waiting = wait_for_bank(customer, waiting_id)
    assert get_items(customer) == {}

    later_cart = put(customer, staff.add_product(), 1)
    customer.wait_for_outcome(read_json(check_out(customer, later_cart))["order_id"])
    assert get_items(customer) == {}

    customer.answer_bank(waiting, "decline")
    wait_until(lambda: get_items(customer) == {sku: 2})

    put(customer, sku, 0)
    assert get_items(customer) == {}


def test_an_edit_that_the_checkout_did_not_include_moves_to_the_next_cart(
    customer: Customer, sku: str
) -> None:
    cart = put(customer, sku, 1)
    # The order service refuses this checkout. The cart then is as it would be while a checkout is in flight.
    assert check_out(customer, cart, coordination="by-pigeon").status_code == 422
    put(customer, "mug", 3)

    order_id = read_json(check_out(customer, cart, "tok_3ds"))["order_id"]
    waiting = wait_for_bank(customer, order_id)
    wait_until(lambda: get_items(customer) == {"mug": 3})

    # The first order is still pending when the mug's cart ends, and must not bring the mug back.
    put(customer, "mug", 0)
    second_id = read_json(check_out(customer, put(customer, sku, 1)))["order_id"]
    customer.answer_bank(waiting, "confirm")

    assert customer.wait_for_outcome(order_id)["status"] == "confirmed"
    assert customer.wait_for_outcome(second_id)["status"] == "confirmed"
    assert get_items(customer) == {}


def test_no_cart_id_recurs_after_an_erasure(customer: Customer) -> None:
    erased_id = put(customer, "lamp", 1)["cart_id"]

    erasure = read_json(customer.http("order").delete("/v1/customers/me", headers=WAIT))

    assert erasure["status"] == "completed"
    assert get_cart(customer)["cart_id"] != erased_id
    assert get_items(customer) == {}


def test_a_retry_with_another_coordination_mode_is_another_checkout(
    customer: Customer, sku: str
) -> None:
    cart = put(customer, sku, 1)

    ordered = read_json(check_out(customer, cart, coordination="orchestrated"))

    assert read_json(check_out(customer, cart)) == ordered
    assert read_problem(check_out(customer, cart, coordination="tcc"), 409) == "cart-ordered"


def test_grpc_edits_and_reads_the_current_cart(customer: Customer) -> None:
    with customer.channel("cart") as channel:
        stub = CartServiceStub(channel)
        edit = cart_pb2.SetItemRequest(sku="lamp", quantity=2)

        edited = stub.SetItem(edit, metadata=customer.metadata).cart
        read = stub.GetCurrentCart(cart_pb2.GetCurrentCartRequest(), metadata=customer.metadata)

    assert read.cart == edited
    assert get_items(customer) == {"lamp": 2}
