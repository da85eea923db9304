"""The storefront in headless Chromium, on real services. The stage `storefront` runs this file on its own."""

import re
import secrets
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

import httpx
import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Error, Page, Route, expect

from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.traces.spans import decode_spans
from dockyard_cli.traces.store import SpanStore
from tests.cli.console.browser import CHROMIUM, DESKTOP_WIDTH, PHONE_WIDTH, launch
from tests.framework.with_shop.storefront.browser import (
    ADDRESS,
    MAX_UNFINISHED_ORDERS,
    add_to_cart,
    fill_checkout,
    place_order,
    start_shop,
)
from tests.support.shop_system import ROOT
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

pytestmark = pytest.mark.skipif(CHROMIUM is None, reason="Chromium is not installed")
expect.set_options(timeout=1000 * WAIT_TIMEOUT_SECONDS)

SCREENSHOTS = ROOT / "build" / "screenshots"
CONFIRMED = "Your order is confirmed"
IN_DOUBT = "We are still waiting for an answer"


class Customer:
    """A new customer, with any number of browsers.

    Attributes:
        errors: What the browsers have logged. Chromium also logs each error status and each failed connection.
    """

    def __init__(self, browser: Browser, shop: LocalPlatform) -> None:
        self.token = shop.issuer.issue(f"customer-{secrets.token_hex(4)}")
        self.errors: list[str] = []
        self.browser = browser
        self.shop = shop

    def open_browser(self, *, is_signed_in: bool = True, **options: Any) -> Page:
        context = self.browser.new_context(base_url=self.shop.urls["storefront"], **options)
        context.set_default_timeout(1000 * WAIT_TIMEOUT_SECONDS)
        context.on("console", lambda message: self.errors.append(message.text))
        context.on("weberror", lambda error: self.errors.append(error.error.message))

        page = context.new_page()
        if is_signed_in:
            self.set_cookie(page, self.token)
        return page

    def set_cookie(self, page: Page, token: str) -> None:
        address = self.shop.services["storefront"]
        name = f"storefront_customer_{address.http_port}"
        page.context.add_cookies([{"name": name, "value": token, "url": address.url}])

    def count_orders(self) -> int:
        response = httpx.get(
            f"{self.shop.urls['order']}/v1/orders?up_to_date=true",
            headers={"Authorization": f"Bearer {self.token}"},
            timeout=WAIT_TIMEOUT_SECONDS,
        )
        return len(response.raise_for_status().json()["orders"])

    def expect_errors(self, pattern: str) -> None:
        self.errors[:] = [error for error in self.errors if not re.search(pattern, error)]


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with launch() as browser:
        yield browser


@pytest.fixture(scope="module")
def shop() -> Iterator[LocalPlatform]:
    with start_shop() as platform:
        yield platform


@pytest.fixture
def customer(browser: Browser, shop: LocalPlatform) -> Iterator[Customer]:
    customer = Customer(browser, shop)
    yield customer
    for context in browser.contexts:
        context.close()
    assert customer.errors == []


@pytest.fixture
def page(customer: Customer) -> Page:
    """Return a browser whose customer has a lamp in the cart."""
    page = customer.open_browser()
    add_to_cart(page)
    return page


@contextmanager
def frozen(shop: LocalPlatform, service: str) -> Iterator[None]:
    shop.kill(service, signal.SIGSTOP)
    try:
        yield
    finally:
        shop.kill(service, signal.SIGCONT)


def check_look(page: Page, name: str) -> None:
    """Check a page with axe and for overflow, at two widths and in both themes, and save its screenshots."""
    for width, theme in ((PHONE_WIDTH, "dark"), (DESKTOP_WIDTH, "light")):
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=theme)
        path = SCREENSHOTS / f"storefront-{name}-{width}.png"
        page.screenshot(path=path, full_page=True, caret="initial")

        assert page.evaluate("document.documentElement.scrollWidth") <= width
        found = Axe().run(page, options={"preload": False, "resultTypes": ["violations"]})
        assert [
            (item["id"], item["nodes"][0]["html"]) for item in found.response["violations"]
        ] == []


def expect_heading(page: Page, text: str) -> None:
    expect(page.get_by_role("heading", level=1)).to_have_text(text)


def expect_steps(page: Page, *texts: str) -> None:
    expect(page.locator(".steps li")).to_contain_text(list(texts))


def repeat_until(action: Callable[[], object], page: Page, text: str) -> None:
    """Repeat an action, as a customer does while a breaker is open."""

    def has_text() -> None:
        action()
        assert text in page.inner_text("main")

    eventually(has_text)


def test_a_sample_customer_buys_a_lamp_and_staff_dispatch_it(customer: Customer) -> None:
    page = customer.open_browser(is_signed_in=False)
    page.goto("/")
    expect(page.get_by_role("listitem").filter(has_text="lantern")).to_contain_text("Sold out")
    page.get_by_role("link", name="Sign in to buy").first.click()
    check_look(page, "sign-in")
    page.get_by_role("button", name="Ada").click()
    page.wait_for_url("/")
    assert page.evaluate("document.cookie") == ""

    add_to_cart(page, "Linen lampshade")
    page.goto("/")
    check_look(page, "products")
    add_to_cart(page)
    check_look(page, "cart")
    fill_checkout(page)
    check_look(page, "checkout")
    place_order(page)

    expect_heading(page, CONFIRMED)
    expect_steps(page, "received", "set your items aside", "charged", "booked", "confirmed")
    expect(page.locator("main")).to_contain_text(ADDRESS["Name"])
    order_id = page.url.rpartition("/")[2]
    expect(page.get_by_role("link", name="Trace in the console")).to_have_attribute(
        "href", f"{customer.shop.console_url}/transactions/{order_id}"
    )
    check_look(page, "order")

    staff = page.context.new_page()
    staff.goto("/orders")
    expect(staff.locator(f"a[href$={order_id}]")).to_be_visible()
    check_look(staff, "orders")

    staff.get_by_role("link", name="Staff").click()
    staff.get_by_role("button", name="Grace").click()
    staff.wait_for_url("/staff/")
    repeat_until(staff.reload, staff, order_id)
    repeat_until(staff.reload, staff, "Best day")
    expect(staff.locator(".chart rect")).to_have_count(1)
    check_look(staff, "staff")
    staff.get_by_role("button", name=f"Dispatch {order_id}").click()

    expect_heading(page, "Your order is on its way")
    page.get_by_role("button", name="Sign out").click()
    check_look(page, "signed-out")


def test_the_keyboard_is_enough_and_javascript_is_optional(customer: Customer) -> None:
    page = customer.open_browser(java_script_enabled=False)

    def tab_to(text: str) -> None:
        target = page.get_by_text(text, exact=True).or_(page.get_by_label(text, exact=True))
        for _ in range(40):
            page.keyboard.press("Tab")
            if target.and_(page.locator(":focus")).count():
                return
        pytest.fail(f"the keyboard does not reach {text}")

    page.goto("/")
    for text, url in (("Add to cart", "/cart"), ("Go to checkout", "/checkout/*")):
        tab_to(text)
        page.keyboard.press("Enter")
        page.wait_for_url(url)
    for label, value in ADDRESS.items():
        tab_to(label)
        page.keyboard.type(value)
    page.keyboard.press("Enter")

    page.wait_for_url("/orders/*")
    repeat_until(page.get_by_role("link", name="Check for news").click, page, CONFIRMED)


@pytest.mark.parametrize(
    ("mode", "undone"),
    [
        ("Orchestrated", ["charged", "cannot deliver", "refunded", "back on the shelf"]),
        ("Choreographed", ["charged", "cannot deliver", "refunded", "back on the shelf"]),
        ("Try-confirm-cancel", ["released the amount"]),
        ("Two-phase", ["reserved the amount", "cannot deliver", "released the amount"]),
    ],
)
def test_a_rejected_order_shows_what_was_undone(page: Page, mode: str, undone: list[str]) -> None:
    fill_checkout(page, mode, zone="AQ")
    place_order(page)

    expect_heading(page, "We could not complete your order")
    expect_steps(page, "received", *undone)
    expect(page.locator("#live section")).to_have_attribute("data-refresh-seconds", "0")
    check_look(page, f"rejected-{mode.lower()}")

    page.get_by_role("link", name="your cart").click()
    expect(page.get_by_label("Quantity of Desk lamp")).to_have_value("1")


def test_a_customer_confirms_the_payment_and_then_cancels(page: Page, customer: Customer) -> None:
    fill_checkout(page, "A card with 3-D Secure")
    place_order(page)

    link = page.get_by_role("link", name="Confirm the payment")
    expect(link).to_be_visible()
    check_look(page, "3-d-secure")
    with page.context.expect_page() as bank:
        link.click()
    bank.value.get_by_role("button", name="Confirm").click()

    expect_heading(page, CONFIRMED)
    page.get_by_role("button", name="Cancel order").dblclick()
    expect_heading(page, "Your order is cancelled")
    expect_steps(page, "confirmed", "cancellation", "cancelled the delivery", "refunded", "shelf")


def test_two_browsers_merge_their_edits(page: Page, customer: Customer) -> None:
    phone = customer.open_browser()
    add_to_cart(phone, "LED bulb")

    page.get_by_label("Quantity of Desk lamp").fill("3")
    page.get_by_role("button", name="Update Desk lamp").click()
    expect(page.get_by_label("Quantity of LED bulb")).to_have_value("1")

    phone.get_by_role("button", name="Remove LED bulb").click()
    expect(phone.get_by_role("textbox")).to_have_count(1)
    expect(phone.get_by_label("Quantity of Desk lamp")).to_have_value("3")


def test_a_double_click_a_reload_back_and_a_second_tab_place_one_order(
    page: Page, customer: Customer
) -> None:
    second_tab = page.context.new_page()
    fill_checkout(second_tab, zone="FR")
    fill_checkout(page)

    page.get_by_role("button", name="Place order").dblclick()
    expect_heading(page, CONFIRMED)
    order_url = page.url.partition("?")[0]
    page.reload()
    page.go_back()
    assert page.url.startswith(order_url)

    add_to_cart(page, "LED bulb")
    place_order(second_tab)
    expect(second_tab.locator(".note").first).to_contain_text("already placed")
    assert second_tab.url.startswith(order_url)
    assert customer.count_orders() == 1


def test_a_lost_response_places_one_order(page: Page, customer: Customer) -> None:
    def lose_response(route: Route) -> None:
        assert route.fetch(max_redirects=0).status == 303
        route.abort()

    fill_checkout(page)
    page.route("/checkout/*", lose_response, times=1)
    with page.expect_event("requestfailed"):
        place_order(page)
    page.wait_for_url("chrome-error://**")
    assert customer.count_orders() == 1

    page.reload()

    expect_heading(page, CONFIRMED)
    assert customer.count_orders() == 1


def test_a_result_in_doubt_is_not_a_failure(page: Page, customer: Customer) -> None:
    fill_checkout(page)

    with frozen(customer.shop, "order"):
        place_order(page)
        expect(page.get_by_role("alert")).to_contain_text(IN_DOUBT)
        expect(page.get_by_label("City")).to_have_value(ADDRESS["City"])
        check_look(page, "in-doubt")

    repeat_until(lambda: place_order(page), page, "We received your order")
    assert customer.count_orders() == 1
    customer.expect_errors("status of 503")


def test_an_order_outlasts_a_frozen_payment_service_and_a_killed_storefront(
    page: Page, customer: Customer
) -> None:
    shop = customer.shop
    fill_checkout(page)

    with frozen(shop, "payment"):
        place_order(page)
        expect_heading(page, "We are working on your order")
        expect_steps(page, "received", "set your items aside")
        check_look(page, "pending")
        shop.wait_ready("storefront", not_pid=shop.kill("storefront"))

    expect_heading(page, CONFIRMED)
    expect_steps(page, "charged", "confirmed")
    customer.expect_errors("net::ERR_")


def test_a_storefront_that_dies_during_a_checkout_places_one_order(
    page: Page, customer: Customer
) -> None:
    shop = customer.shop
    fill_checkout(page)

    with frozen(shop, "cart"):
        with page.expect_request("/checkout/*"):
            page.evaluate("setTimeout(() => document.querySelector('main form').submit())")
        with page.expect_event("requestfailed"):
            pid = shop.kill("storefront")
    shop.wait_ready("storefront", not_pid=pid)

    with suppress(Error):
        page.reload()
    if "/checkout/" in page.url:
        repeat_until(lambda: place_order(page), page, "We received your order")

    expect_heading(page, CONFIRMED)
    assert customer.count_orders() == 1


def test_an_invalid_field_is_marked(page: Page, customer: Customer) -> None:
    fill_checkout(page, "A declined card")
    page.get_by_label("Postcode").fill("2" * 21)
    place_order(page)

    expect(page.get_by_label("Postcode")).to_have_accessible_description(re.compile("20 char"))
    expect(page.get_by_role("radio", name="A declined card")).to_be_checked()
    check_look(page, "invalid")
    customer.expect_errors("status of 422")


def test_a_rate_limit_is_a_calm_message_that_keeps_the_input(
    page: Page, customer: Customer
) -> None:
    for _ in range(MAX_UNFINISHED_ORDERS):
        fill_checkout(page, "A card with 3-D Secure")
        place_order(page)
        page.wait_for_url("/orders/*")
        add_to_cart(page)

    fill_checkout(page)
    with page.expect_response("/checkout/*") as refused:
        place_order(page)

    assert refused.value.status == 429
    seconds = int(refused.value.headers["retry-after"])
    expect(page.get_by_role("alert")).to_contain_text("earlier orders are still in progress")
    expect(page.get_by_role("alert")).to_contain_text(f"{seconds if seconds > 1 else 'a'} second")
    expect(page.get_by_label("City")).to_have_value(ADDRESS["City"])
    customer.expect_errors("status of 429")


def test_an_expired_token_returns_the_form_with_a_sign_in_link(customer: Customer) -> None:
    page = customer.open_browser()
    customer.token = customer.shop.issuer.issue("alan")
    customer.set_cookie(page, customer.token)
    add_to_cart(page)
    fill_checkout(page)

    customer.set_cookie(page, customer.shop.issuer.issue("alan", lifetime_seconds=-60))
    place_order(page)
    check_look(page, "expired")
    with page.context.expect_page() as tab:
        page.get_by_role("link", name="Sign in (opens a new tab)").click()
    tab.value.get_by_role("button", name="Alan").click()
    expect_heading(tab.value, "You are signed in")
    place_order(page)

    expect_heading(page, CONFIRMED)
    expect(page.locator("main")).to_contain_text(ADDRESS["Street and number"])
    customer.expect_errors("status of 401")


def test_one_trace_reaches_the_provider_and_nothing_records_the_address(
    page: Page, shop: LocalPlatform
) -> None:
    fill_checkout(page, "An unreliable provider")
    place_order(page)
    expect_heading(page, CONFIRMED)
    order_id = page.url.rpartition("/")[2]
    store = SpanStore(shop.home.traces)

    def has_whole_trace() -> None:
        spans = [span for request in store.search(b"") for span in decode_spans(request)]
        of_order = {span.trace_id for span in spans if order_id in span.attributes.values()}
        at_provider = {span.trace_id for span in spans if span.service == "psp"}
        roots = [
            (span.service, span.name)
            for span in spans
            if span.trace_id in of_order & at_provider and not span.parent_id
        ]
        assert roots == [("storefront", "POST /checkout/{cart_id}")]

    eventually(has_whole_trace)
    log = (shop.home.logs / "storefront.log").read_text()
    for secret in (ADDRESS["Street and number"], "tok_flaky", "eyJ"):
        assert secret not in log and not any(store.search(secret.encode()))


def test_pages_appear_without_an_optional_service(page: Page, customer: Customer) -> None:
    shop = customer.shop

    with frozen(shop, "cart"):
        page.goto("/")
        expect(page.locator(".note")).to_have_text("We cannot show your cart at the moment.")
        expect(page.get_by_role("heading", name="Desk lamp")).to_be_visible()

    shop.stop("cart")
    page.get_by_role("button", name="Add to cart: LED bulb").click()
    expect(page.get_by_role("alert")).to_contain_text("We are busy at the moment")
    check_look(page, "busy")
    shop.start("cart")
    repeat_until(page.get_by_role("button", name="Send again").click, page, "LED bulb")

    with frozen(shop, "reports"):
        page.goto("/staff/")
        page.get_by_role("button", name="Grace").click()
        expect(page.locator(".note")).to_have_text("The sales cannot be shown at the moment.")
        expect(page.get_by_role("heading", name="Shipments to dispatch")).to_be_visible()
    customer.expect_errors("status of 503")
