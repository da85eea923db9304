"""A purchase in the storefront of a development deployment. It also runs as a script in the tools image."""

import html
import re
import sys

import httpx

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until

TIMEOUT_SECONDS = 120.0
ADDRESS = {"name": "Ada", "street": "Kai 1", "city": "Kiel", "postcode": "24103", "zone": "DE"}


def buy_a_lamp(origin: str) -> str:
    """Order a lamp as a sample customer, find the order on the staff page, and return the order's page."""
    with httpx.Client(
        base_url=origin,
        headers={"Origin": origin},
        follow_redirects=True,
        timeout=TIMEOUT_SECONDS,
        trust_env=False,
    ) as browser:

        def wait_for(text: str, method: str, path: str, **form: str) -> httpx.Response:
            """Repeat a request until its page has a text, as a customer does while a service starts."""
            pages = []

            def has_text() -> bool:
                pages[:] = [browser.request(method, path, data=form or None)]
                return text in pages[0].text

            assert wait_until(has_text, SystemClock(), TIMEOUT_SECONDS), pages[0].text
            return pages[0]

        wait_for("Desk lamp", "POST", "/sign-in", user="alan")
        browser.get("/static/lamp.svg").raise_for_status()

        cart = wait_for("Go to checkout", "POST", "/cart/lamp/add")
        (checkout,) = re.findall(r'href="(/checkout/[^"]+)"', cart.text)
        form = wait_for("Place order", "GET", checkout)
        (version,) = re.findall(r'name="version" value="([^"]+)"', form.text)

        fields = {"version": html.unescape(version), "card_token": "tok_ok", **ADDRESS}
        order_path = wait_for("We received", "POST", checkout, **fields).url.path
        order = wait_for("Your order is confirmed", "GET", order_path)

        wait_for("Best day", "POST", "/staff/sign-in", user="grace")
        wait_for(order_path.rpartition("/")[2], "GET", "/staff/")
        return order.text


if __name__ == "__main__":
    buy_a_lamp(sys.argv[1])
