"""Test harness that serves psp, the simulated payment provider, on a real database and a real socket."""

import base64
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import httpx

from dockyard.clock import Clock
from psp.main import service
from psp.service import MIGRATIONS, PspSettings
from tests.support.socket_servers import serve_http
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS

__all__ = ["API_KEY", "MIGRATIONS", "NO_MERCHANT", "WEBHOOK_SECRET", "serve_psp"]

API_KEY = secrets.token_urlsafe(32)
WEBHOOK_SECRET = "whsec_" + base64.b64encode(secrets.token_bytes(32)).decode()
# The address to which webhooks go if a test does not need them.
NO_MERCHANT = "http://127.0.0.1:1"


@asynccontextmanager
async def serve_psp(
    database_url: str,
    slow_delay_seconds: float = 0.0,
    clock: Clock | None = None,
    merchant_url: str = NO_MERCHANT,
    **options: Any,
) -> AsyncIterator[httpx.AsyncClient]:
    """Run the simulated payment provider and yield an HTTP client with its API key. Its data remains afterwards."""
    settings = PspSettings(
        database_url=database_url,
        http_port=1,
        admin_http_port=1,
        slow_card_delay_seconds=slow_delay_seconds,
        api_key=API_KEY,
        webhook_secret=WEBHOOK_SECRET,
        peers={"payment": merchant_url},
        **with_test_timeouts(**AUTH_SETTINGS | options),
    )
    async with service.running(settings, clock=clock), serve_http(service.app) as client:
        client.headers["X-API-Key"] = API_KEY
        yield client
