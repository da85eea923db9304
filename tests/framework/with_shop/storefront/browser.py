"""A customer's steps in the storefront, for its tests in a browser and for its screenshot."""

import asyncio
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace

from playwright.sync_api import Page

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform, temporary_platform
from shop_cli.seed import load_sample_data
from tests.support.shop_system import SHOP

MAX_UNFINISHED_ORDERS = 2
ADDRESS = {
    "Name": "Ada <b>Lovelace</b>",
    "Street and number": "Speicherstrasse 17",
    "Postcode": "20457",
    "City": "Hamburg",
}


@contextmanager
def start_shop() -> Iterator[LocalPlatform]:
    """Start the shop as `dockyard up` does, except that a frozen process is not restarted, and with a lower limit."""
    options = PlatformOptions.from_environ({}, SHOP)
    options = replace(options, console=True, store_traces=True, liveness_timeout_seconds=600)
    options = options.with_settings("order", max_unfinished_orders=MAX_UNFINISHED_ORDERS)

    with temporary_platform(options) as platform, ThreadPoolExecutor(1) as thread:
        # Playwright has an event loop in the main thread.
        thread.submit(asyncio.run, load_sample_data(platform)).result()
        yield platform


def add_to_cart(page: Page, product: str = "Desk lamp") -> None:
    page.goto("/")
    page.get_by_role("button", name=f"Add to cart: {product}").click()
    page.wait_for_url("/cart")


def fill_checkout(page: Page, *choices: str, zone: str = "DE") -> None:
    """Go from the cart to the checkout, type an address, and select the cards and modes that begin with `choices`."""
    page.goto("/cart")
    page.get_by_role("link", name="Go to checkout").click()
    for label, value in ADDRESS.items():
        page.get_by_label(label, exact=True).fill(value)

    page.get_by_label("Country", exact=True).select_option(zone)
    for choice in choices:
        page.get_by_role("radio", name=choice).check()


def place_order(page: Page) -> None:
    page.get_by_role("button", name="Place order").click()
