"""End-to-end tests of carts over REST and gRPC: merging, ownership, and ordering a cart once."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import httpx
import pytest

from shop.cart.v1 import cart_pb2, cart_pb2_grpc
from shop.kernel.v1.kernel_pb2 import Address
from tests.framework.with_shop.end_to_end.problem_responses import assert_problem
from tests.support.platform_client import SERVED_ADDRESS, PlatformClient, fresh_key
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

pytestmark = pytest.mark.xdist_group("shared-platform")


class Customer:
    """A new customer with the cart `home`."""

    def __init__(self, shop: PlatformClient) -> None:
        self.shop = shop
        self.headers = shop.user(fresh_key("customer"))

    def edit(self, device: str, seen: Mapping[str, int], sku: str, quantity: int) -> httpx.Response:
        edit = {"device": device, "seen": seen, "sku": sku, "quantity": quantity}
        return self.shop.post("cart", "/v1/carts/home/edits", {"edits": [edit]}, **self.headers)

    def cart(self) -> Any:
        return self.shop.get("cart", "/v1/carts/home", **self.headers).raise_for_status().json()

    def checkout(
        self, seen: Mapping[str, int], card: str = "tok_ok", city: str = "Hamburg"
    ) -> httpx.Response:
        body = {"seen": seen, "card_token": card, "ship_to": SERVED_ADDRESS | {"city": city}}
        return self.shop.post("cart", "/v1/carts/home/checkout", body, **self.headers)

    def place_directly(self) -> httpx.Response:
        """Place the order that a checkout of one lamp places, as if the response to the cart service had been lost."""
        body = {
            "lines": [{"sku": "lamp", "quantity": 1}],
            "card_token": "tok_ok",
            "ship_to": SERVED_ADDRESS,
        }
        return self.shop.post(
            "order", "/v1/orders", body, key="cart:home", **self.headers
        ).raise_for_status()


@pytest.fixture
def ada(shop: PlatformClient) -> Customer:
    return Customer(shop)


def test_an_offline_device_loses_no_item_and_brings_none_back(ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 1)
    ada.edit("laptop", {"phone": 1}, "lamp", 0)
    ada.edit("laptop", {"phone": 1, "laptop": 1}, "bulb", 2)

    ada.edit("phone", {}, "lamp", 1)
    merged = ada.edit("phone", {"phone": 1}, "shade", 1).json()

    assert merged == ada.cart()
    assert merged["items"] == [{"sku": "bulb", "quantity": 2}, {"sku": "shade", "quantity": 1}]
    assert (merged["version"], merged["stale"]) == ({"laptop": 2, "phone": 2}, False)


def test_a_checkout_passes_on_its_coordination_mode(shop: PlatformClient, ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 1)
    body = {
        "seen": {"phone": 1},
        "card_token": "tok_ok",
        "ship_to": SERVED_ADDRESS,
        "coordination": "tcc",
    }

    ordered = shop.post("cart", "/v1/carts/home/checkout", body, **ada.headers).raise_for_status()

    order = shop.get("order", f"/v1/orders/{ordered.json()['order_id']}?as_of=1", **ada.headers)
    assert order.json()["coordination"] == "tcc"


def test_customers_with_the_same_cart_id_share_nothing(shop: PlatformClient, ada: Customer) -> None:
    grace = Customer(shop)
    ada.edit("phone", {}, "lamp", 1)
    assert grace.cart()["items"] == []

    grace.edit("phone", {}, "lamp", 1)
    assert (
        ada.checkout({"phone": 1}).json()["order_id"]
        != grace.checkout({"phone": 1}).json()["order_id"]
    )


def test_concurrent_checkouts_place_one_order(shop: PlatformClient, ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 2)
    with ThreadPoolExecutor() as pool:
        responses = list(
            pool.map(lambda card: ada.checkout({"phone": 1}, card), ["tok_ok", "tok_flaky"] * 3)
        )

    (order_id,) = {response.json()["order_id"] for response in responses if response.is_success}
    assert {response.status_code for response in responses} <= {200, 409}
    assert ada.cart()["order_id"] == order_id
    order = shop.wait_for_status(order_id, "confirmed")
    assert [(line["sku"], line["quantity"]) for line in order["lines"]] == [("lamp", 2)]
    assert shop.get("order", f"/v1/orders/{order_id}", **ada.headers).status_code == 200
    assert_problem(ada.edit("laptop", {}, "shade", 1), 409, "cart-ordered")


def test_a_checkout_that_needs_3d_secure_closes_the_cart_and_waits_in_the_order(
    shop: PlatformClient, ada: Customer
) -> None:
    ada.edit("phone", {}, "lamp", 1)
    order_id = ada.checkout({"phone": 1}, "tok_3ds").raise_for_status().json()["order_id"]

    def find_page() -> Any:
        order = shop.get("order", f"/v1/orders/{order_id}", **ada.headers).json()
        assert order.get("payment_confirmation")
        return order["payment_confirmation"]

    page = eventually(find_page)
    assert (
        ada.checkout({"phone": 1}, "tok_3ds").json()["order_id"]
        == ada.cart()["order_id"]
        == order_id
    )
    shop.client.post(f"{page['url']}/confirm", follow_redirects=True).raise_for_status()
    shop.wait_for_status(order_id, "confirmed")


def test_a_newer_checkout_after_a_lost_response_names_the_order_and_closes_the_cart(
    ada: Customer,
) -> None:
    ada.edit("phone", {}, "lamp", 1)
    order_id = ada.place_directly().json()["order_id"]
    ada.edit("laptop", {}, "shade", 1)

    refusals = [ada.checkout({"phone": 1, "laptop": 1}) for _ in range(2)]

    for refusal in refusals:
        assert_problem(refusal, 409, "cart-ordered")
        assert refusal.json()["details"] == {"order_id": order_id}
    assert ada.cart()["order_id"] == order_id


def test_another_card_is_still_refused_after_a_lost_response(ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 1)
    order_id = ada.place_directly().json()["order_id"]

    for _ in range(2):
        assert_problem(ada.checkout({"phone": 1}, card="tok_flaky"), 409, "cart-ordered")
    assert ada.checkout({"phone": 1}).json()["order_id"] == order_id


def test_only_the_checkout_that_ordered_a_cart_succeeds_again(ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 1)
    ordered = ada.checkout({"phone": 1}).raise_for_status().json()

    assert_problem(ada.checkout({"phone": 1, "laptop": 1}), 409, "cart-ordered")
    assert_problem(ada.checkout({"phone": 1}, card="tok_flaky"), 409, "cart-ordered")
    assert_problem(ada.checkout({"phone": 1}, city="Bremen"), 409, "cart-ordered")
    assert ada.checkout({"phone": 1}).json() == ordered


def test_a_checkout_that_races_with_another_device_reports_only_ordered_items(
    shop: PlatformClient,
) -> None:
    for ada in (Customer(shop) for _ in range(3)):
        ada.edit("phone", {}, "lamp", 1)
        with ThreadPoolExecutor() as pool:
            phone = pool.submit(ada.checkout, {"phone": 1})
            ada.edit("laptop", {"phone": 1}, "shade", 1)
            laptop = ada.checkout({"phone": 1, "laptop": 1})
        for response in (
            phone.result(),
            laptop,
            ada.checkout({"phone": 1}),
            ada.checkout({"phone": 1, "laptop": 1}),
        ):
            if response.is_success:
                order = shop.get(
                    "order", f"/v1/orders/{response.json()['order_id']}?as_of=1"
                ).json()
                assert [item["sku"] for item in response.json()["items"]] == [
                    line["sku"] for line in order["lines"]
                ]
            else:
                assert response.status_code == 409


def test_of_concurrent_edits_with_one_counter_only_the_stored_one_is_acknowledged(
    ada: Customer,
) -> None:
    with ThreadPoolExecutor(8) as pool:
        responses = list(
            pool.map(lambda number: ada.edit("phone", {}, f"sku{number}", 1), range(8))
        )

    assert [response.json() for response in responses if response.is_success] == [ada.cart()]


def test_a_cart_that_changed_after_the_customer_saw_it_is_not_ordered(ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 1)
    ada.edit("laptop", {}, "shade", 1)

    assert_problem(ada.checkout({"phone": 1}), 409, "cart-changed")
    assert ada.cart()["order_id"] == ""


def test_grpc_edits_and_orders_the_same_cart(shop: PlatformClient, ada: Customer) -> None:
    ada.edit("phone", {}, "lamp", 1)
    metadata = tuple((name.lower(), value) for name, value in ada.headers.items())
    options: dict[str, Any] = {"metadata": metadata, "timeout": WAIT_TIMEOUT_SECONDS}
    with grpc.insecure_channel(shop.platform.addresses["cart"].grpc_address) as channel:
        stub = cart_pb2_grpc.CartServiceStub(channel)
        edit = cart_pb2.Edit(device="laptop", seen={"phone": -1}, sku="shade", quantity=1)
        with pytest.raises(grpc.RpcError, match=r"edits\.0\.seen\.phone"):
            stub.EditCart(cart_pb2.EditCartRequest(cart_id="home", edits=[edit]), **options)

        without_quantity = cart_pb2.Edit(device="laptop", seen={"phone": 1}, sku="lamp")
        with pytest.raises(grpc.RpcError, match=r"edits\.0\.quantity"):
            stub.EditCart(
                cart_pb2.EditCartRequest(cart_id="home", edits=[without_quantity]), **options
            )

        edit.seen["phone"] = 1
        cart = stub.EditCart(cart_pb2.EditCartRequest(cart_id="home", edits=[edit]), **options).cart
        request = cart_pb2.CheckoutCartRequest(
            cart_id="home", seen=cart.version, card_token="tok_ok"
        )
        request.ship_to.CopyFrom(Address(**SERVED_ADDRESS))
        ordered = stub.CheckoutCart(request, **options).cart

        assert [item.sku for item in ordered.items] == ["lamp", "shade"]
        assert stub.GetCart(cart_pb2.GetCartRequest(cart_id="home"), **options).cart == ordered
        assert ordered.order_id == ada.cart()["order_id"] != ""
