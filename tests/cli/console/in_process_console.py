"""A console in the test's own process, and a client that reads its pages."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import httpx

from dockyard import Service
from dockyard_cli.console.app import create_app
from dockyard_cli.console.jobs import Jobs
from dockyard_cli.console.server import open_console
from dockyard_cli.console.settings import ConsoleSettings
from tests.support.earlier_admin_api import without_dry_runs
from tests.support.shop_system import SHOP
from tests.support.socket_servers import serve_http
from tests.support.tokens import ISSUER


@asynccontextmanager
async def open_browser(
    service: Service[Any], tmp_path: Path, *, has_dry_runs: bool = True
) -> AsyncIterator[httpx.AsyncClient]:
    """Yield an operator's client for a console that knows `service` by the name order."""
    app = service.admin_app if has_dry_runs else without_dry_runs(service.admin_app)
    async with serve_http(app) as admin, asyncio.TaskGroup() as group:
        urls = {"order": [str(admin.base_url)]}
        options = ConsoleSettings(admin_urls=urls, auth_development_key=ISSUER.public_key)
        async with (
            open_console(SHOP, tmp_path, options, Jobs(group)) as console,
            httpx.AsyncClient(
                transport=httpx.ASGITransport(create_app(console)),
                base_url="http://localhost",
                headers={"Sec-Fetch-Site": "same-origin"},
                cookies={f"dockyard_session_{options.port}": ISSUER.issue("olga", ["operator"])},
            ) as http,
        ):
            yield http


async def read(browser: httpx.AsyncClient, path: str) -> str:
    return (await browser.get(path)).raise_for_status().text
