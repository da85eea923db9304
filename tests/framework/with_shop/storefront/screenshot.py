"""Take the storefront's screenshot for the README, on a temporary shop."""

from tests.cli.console.browser import launch
from tests.framework.with_shop.storefront.browser import add_to_cart, start_shop
from tests.support.shop_system import ROOT

if __name__ == "__main__":
    with start_shop() as shop, launch() as browser:
        viewport = {"width": 1180, "height": 590}
        page = browser.new_page(base_url=shop.urls["storefront"], viewport=viewport)

        page.goto("/sign-in")
        page.get_by_role("button", name="Ada").click()
        page.wait_for_url("/")
        add_to_cart(page)
        page.goto("/")
        page.screenshot(path=ROOT / "docs/images/storefront.png")
