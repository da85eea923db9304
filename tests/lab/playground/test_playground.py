"""A test of the console's playground with an order that waits for its customer."""

import asyncio
import re

import httpx
import pytest

from dockyard_cli.console.app import create_app
from dockyard_cli.console.jobs import Jobs
from dockyard_cli.console.server import open_console
from dockyard_cli.console.settings import ConsoleSettings
from tests.support.platform_client import PlatformClient
from tests.support.shop_system import SHOP
from tests.support.waiting import until

pytestmark = pytest.mark.xdist_group("shared-platform")

ORDER = {"sku": "lamp", "card": "tok_3ds", "zone": "DE", "mode": "orchestrated"}
CONFIRMATION_LINK = re.compile(r'<a href="([^"]+)"[^>]*>Open the confirmation page')


async def test_an_order_with_3d_secure_links_to_its_confirmation_page(shop: PlatformClient) -> None:
    async with (
        asyncio.TaskGroup() as group,
        open_console(SHOP, shop.platform.home.path, ConsoleSettings(), Jobs(group)) as console,
        httpx.AsyncClient(
            transport=httpx.ASGITransport(create_app(console)), base_url="http://localhost"
        ) as http,
    ):
        http.cookies[f"dockyard_session_{console.settings.port}"] = shop.platform.issuer.issue(
            "olga", ["operator"]
        )
        assert '<option value="tok_3ds">' in (await http.get("/playground")).text
        placed = await http.post(
            "/playground/orders", data=ORDER, headers={"Sec-Fetch-Site": "same-origin"}
        )

        async def find_links() -> list[str]:
            return CONFIRMATION_LINK.findall((await http.get(placed.headers["Location"])).text)

        await until(find_links)
        (link,) = await find_links()

    shop.client.post(f"{link}/confirm", follow_redirects=True).raise_for_status()
    shop.wait_for_status(
        httpx.URL(placed.headers["Location"]).params["order"].partition(":")[2], "confirmed"
    )
