"""Tests of the storefront's pages and forms, with an HTTP client in place of a browser."""

import html
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import (
    ADDRESS,
    ONE_UNIT_SOLD,
    TIMEOUT_SECONDS,
    UNSERVED_ZONE,
    Customer,
    Staff,
    User,
    order_body,
    read_json,
    wait_until,
)

Form = dict[str, str]


def open_browser(system: RunningSystem, user: User | None, area: str = "customer") -> httpx.Client:
    address = system.platform.services["storefront"]
    cookies = {}
    if user:
        token = user.http("order").headers["Authorization"].removeprefix("Bearer ")
        cookies[f"storefront_{area}_{address.http_port}"] = token

    return httpx.Client(
        base_url=address.url,
        headers={"Sec-Fetch-Site": "same-origin"},
        cookies=cookies,
        follow_redirects=True,
        timeout=TIMEOUT_SECONDS,
        trust_env=False,
    )


@pytest.fixture
def browser(system: RunningSystem, customer: Customer) -> Iterator[httpx.Client]:
    with open_browser(system, customer) as browser:
        yield browser


def fill_checkout(browser: httpx.Client, sku: str, **fields: str) -> tuple[str, Form]:
    """Add a product to the cart, and return the checkout's path and its filled form."""
    (path,) = re.findall(r'href="(/checkout/[^"]+)"', browser.post(f"/cart/{sku}/add").text)
    (version,) = re.findall(r'name="version" value="([^"]+)"', browser.get(path).text)
    return path, {"version": html.unescape(version), "card_token": "tok_ok", **ADDRESS, **fields}


def list_order_ids(customer: Customer) -> list[str]:
    page = read_json(customer.http("order").get("/v1/orders", params={"up_to_date": True}))
    return [order["order_id"] for order in page["orders"]]


def wait_for_text(browser: httpx.Client, path: str, text: str) -> None:
    wait_until(lambda: text in browser.get(path).text)


def test_a_form_places_one_order_however_often_it_is_sent(
    browser: httpx.Client, customer: Customer, staff: Staff, sku: str
) -> None:
    path, form = fill_checkout(browser, sku)

    with ThreadPoolExecutor(3) as clicks:
        pages = [*clicks.map(lambda _: browser.post(path, data=form), range(3))]
    browser.post(f"/cart/{sku}/add")
    repeats = [browser.post(path, data=form | {"city": "Kiel"}), browser.get(path)]

    (order_id,) = list_order_ids(customer)
    assert {page.url.path for page in (*pages, *repeats)} == {f"/orders/{order_id}"}
    assert staff.audit_order(order_id) == ONE_UNIT_SOLD
    assert order_id in browser.get("/orders").text


def test_a_changed_cart_is_shown_before_it_is_ordered(
    browser: httpx.Client, customer: Customer, sku: str
) -> None:
    path, form = fill_checkout(browser, sku)
    browser.post(f"/cart/{sku}", data={"quantity": " 3 "})
    browser.post(f"/cart/{sku}/add")

    page = browser.post(path, data=form)

    assert page.status_code == 409
    assert "3 × Lamp" in page.text
    assert f'value="{ADDRESS["street"]}"' in page.text
    assert list_order_ids(customer) == []


def test_a_rejected_order_shows_its_compensation_and_returns_to_the_cart(
    browser: httpx.Client, sku: str
) -> None:
    path, form = fill_checkout(browser, sku, zone=UNSERVED_ZONE)

    order_path = browser.post(path, data=form).url.path

    wait_for_text(browser, order_path, "We could not complete your order")
    wait_for_text(browser, order_path, "We refunded your payment")
    wait_for_text(browser, "/cart", f"/cart/{sku}")


def test_an_order_that_cannot_be_priced_shows_no_total(
    browser: httpx.Client, customer: Customer
) -> None:
    order = customer.order(order_body("no-such-product"))

    pages = [browser.get(f"/orders/{order['order_id']}"), browser.get("/orders")]

    assert all("no-such-product" in page.text and "0.00" not in page.text for page in pages)


def test_pasted_spaces_are_removed_from_an_address(browser: httpx.Client, sku: str) -> None:
    path, form = fill_checkout(browser, sku, city=" Bad\tEms\u00a0")

    assert f"{ADDRESS['postcode']} Bad Ems," in browser.post(path, data=form).text


def test_a_free_order_reports_no_charge(browser: httpx.Client, free_sku: str) -> None:
    path, form = fill_checkout(browser, free_sku)

    order_path = browser.post(path, data=form).url.path

    wait_for_text(browser, order_path, "We confirmed your order")
    assert "We charged" not in browser.get(order_path).text


@pytest.mark.parametrize("field", ["name", "postcode", "zone", "card_token", "coordination"])
def test_an_invalid_field_is_marked_and_the_input_stays_text(
    browser: httpx.Client, sku: str, field: str
) -> None:
    path, form = fill_checkout(browser, sku, city='"><b>Kiel', **{field: "x" * 300})

    page = browser.post(path, data=form)

    assert page.status_code == 422
    assert re.findall(r'id="(\w+)-problem"', page.text) == [field]
    assert 'value="&#34;&gt;&lt;b&gt;Kiel"' in page.text


@pytest.mark.parametrize("quantity", ["", "two", "1.5", "-1", "10001"])
def test_an_invalid_quantity_is_marked(browser: httpx.Client, sku: str, quantity: str) -> None:
    browser.post(f"/cart/{sku}/add")

    page = browser.post(f"/cart/{sku}", data={"quantity": quantity})

    assert page.status_code == 422
    assert f'value="{quantity}" aria-invalid="true"' in page.text


def test_a_post_without_a_session_returns_its_form(
    system: RunningSystem, browser: httpx.Client, sku: str
) -> None:
    path, form = fill_checkout(browser, sku)

    with open_browser(system, None) as expired:
        checkout = expired.post(path, data=form)
        edit = expired.post(f"/cart/{sku}", data={"quantity": "7"})
        assert expired.get(path).url.path == "/sign-in"

    assert [checkout.status_code, edit.status_code] == [401, 401]
    assert form["version"] in html.unescape(checkout.text)
    assert 'name="quantity" value="7"' in edit.text
    assert all('target="_blank" href="/sign-in' in page.text for page in (checkout, edit))


@pytest.mark.parametrize("site", ["cross-site", "same-site"])
def test_another_site_cannot_send_a_form(browser: httpx.Client, sku: str, site: str) -> None:
    response = browser.post(f"/cart/{sku}/add", headers={"Sec-Fetch-Site": site})

    assert response.status_code == 403
    assert "Your cart is empty" in browser.get("/cart").text


def test_a_customer_reaches_nothing_of_another(
    system: RunningSystem, browser: httpx.Client, customer: Customer, sku: str
) -> None:
    order = customer.order(order_body(sku))
    order_path = f"/orders/{order['order_id']}"
    checkout_path, form = fill_checkout(browser, sku)

    with open_browser(system, Customer(system)) as other:
        refused = [
            other.get(order_path),
            other.get(f"{order_path}/progress"),
            other.post(f"{order_path}/cancel", data={"version": order["version"]}),
        ]
        empty = [other.get(checkout_path), other.post(checkout_path, data=form)]
        assert order["order_id"] not in other.get("/orders").text

    assert [page.status_code for page in refused] == [404] * 3
    assert all("Your cart is empty" in page.text for page in empty)
    assert list_order_ids(customer) == [order["order_id"]]


def test_only_staff_see_and_dispatch_shipments(
    system: RunningSystem, browser: httpx.Client, customer: Customer, staff: Staff, sku: str
) -> None:
    order_id = customer.order(order_body(sku))["order_id"]
    system.wait_until_settled()
    shipment = staff.find_shipment(order_id)
    assert shipment
    dispatch = f"/staff/shipments/{shipment['shipment_id']}/dispatch"

    assert browser.get("/staff").url.path == "/staff/sign-in"
    with open_browser(system, customer, "staff") as intruder:
        assert intruder.get("/staff/").status_code == intruder.post(dispatch).status_code == 403

    with open_browser(system, None) as grace:
        assert "Dispatch" in grace.post("/staff/sign-in", data={"user": "grace"}).text
        assert [grace.post(dispatch).status_code for _ in range(2)] == [200, 200]

    wait_for_text(browser, f"/orders/{order_id}", "Your order is on its way")
