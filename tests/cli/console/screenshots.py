"""Take the console's screenshots for the README and docs/shop/console.md, on a temporary shop."""

import asyncio
import os
import sys
from dataclasses import replace

from playwright.sync_api import FloatRect, Page, expect

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import temporary_platform
from lab.tour.registry import STOPS
from shop_cli.seed import load_sample_data
from tests.cli.console.browser import CHROMIUM, DESKTOP_WIDTH, launch, place_order, signed_in
from tests.support.shop_system import ROOT
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

IMAGES = ROOT / "docs" / "images"


def save(page: Page, name: str, height: int) -> None:
    page.set_viewport_size({"width": DESKTOP_WIDTH, "height": height})
    page.evaluate("scrollTo(0, 0)")
    page.mouse.move(0, 0)
    page.screenshot(path=IMAGES / f"{name}.png", caret="initial")


def save_tiles(page: Page, name: str) -> None:
    """Save the order tiles with a margin, and without the line above them."""
    page.evaluate("scrollTo(0, 0)")  # The box is relative to the viewport.
    box = page.locator("#orders").bounding_box()
    assert box is not None
    clip = FloatRect(
        x=box["x"] - 16, y=box["y"] + 2, width=box["width"] + 32, height=box["height"] + 14
    )
    page.screenshot(path=IMAGES / f"{name}.png", clip=clip, full_page=True, caret="initial")


def save_scenario(page: Page, name: str) -> None:
    """Save the circuit breaker's scenario while the graph shows the outage, which can fall between two measurements."""
    outage = page.locator(".graph:has(.edge.open) #node-order .backlog:not(.muted)")
    button = page.get_by_role("button", name=STOPS["circuit-breaker"].title)
    for _ in range(5):
        button.click()
        expect(button).to_be_disabled()
        expect(outage.or_(button.and_(page.locator(":enabled"))).first).to_be_visible()
        if button.is_disabled():
            page.locator("#scenarios").screenshot(path=IMAGES / f"{name}.png", caret="initial")
            return
    raise TimeoutError("the graph never showed an open breaker and a backlog during the scenario")


def take_screenshots(page: Page) -> None:
    # The first order also opens connections, which would distort the trace.
    for _ in range(2):
        place_order(page, zone="AQ")
        expect(page.locator(".receipt")).to_contain_text("Refund")
    page.get_by_role("link", name="Timeline and trace").click()
    page.get_by_role("link", name="Trace", exact=True).click()
    expect(page.locator(".trace")).to_contain_text("project OrderRejected")
    expect(page.locator(".trace")).to_contain_text("psp refund")
    save(page, "console-transaction", 1160)

    place_order(page, "all", zone="AQ")
    expect(page.locator("#orders article > .row .badge.warn")).to_have_text(
        ["compensated", "compensated", "cancelled", "rolled back"]
    )
    expect(page.locator("#order-choreographed .back")).to_contain_text(
        ["StockReturned", "PaymentRefunded"]
    )
    save_tiles(page, "console-side-by-side")

    page.get_by_role("button", name="Freeze payment").click()
    place_order(page)
    page.get_by_role("link", name="Overview").click()
    expect(page.locator("#node-payment")).to_contain_text("failed/s")
    expect(page.locator("#node-order.busy")).to_be_visible()
    save(page, "console-overview", 960)
    page.get_by_role("button", name="Resume payment").click()
    expect(page.get_by_text("All services are healthy")).to_be_visible()

    page.get_by_role("link", name="Playground", exact=True).click()
    save_scenario(page, "console-scenario")


def main() -> None:
    if CHROMIUM is None:
        sys.stdout.write("screenshots skipped: install Chromium.\n")
        return
    os.environ["LOGNAME"] = "operator"  # The console shows the user's login name.
    expect.set_options(timeout=1000 * WAIT_TIMEOUT_SECONDS)
    with temporary_platform(replace(PlatformOptions.from_environ({}), console=True)) as platform:
        asyncio.run(load_sample_data(platform))
        with launch() as browser, signed_in(browser, platform) as page:
            take_screenshots(page)


if __name__ == "__main__":
    main()
