"""Test harness that serves psp, the simulated payment provider, on a real database and a real socket."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import httpx

import psp
from psp.config import PspSettings
from psp.main import build
from tests.integration.edge.servers import serve_http

MIGRATIONS = Path(psp.__path__[0]) / "migrations"


@asynccontextmanager
async def serve_psp(database_url: str, slow_delay_seconds: float = 0.0) -> AsyncIterator[httpx.AsyncClient]:
    """Run the simulated payment provider and yield an HTTP client for it. Its data remains after it stops."""
    settings = PspSettings(
        database_url=database_url, http_port=1, admin_http_port=1, slow_card_delay_seconds=slow_delay_seconds
    )
    async with build(settings) as components:
        async with serve_http(components.app) as client:
            yield client
        for drain in components.drain:
            await drain()
