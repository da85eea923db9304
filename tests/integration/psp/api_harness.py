"""Test harness that serves psp, the simulated payment provider, on a real database and a real socket."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import httpx

from dockyard.runtime import Clock
from psp.main import service
from psp.service import MIGRATIONS, PspSettings
from tests.integration.edge.servers import serve_http

__all__ = ["MIGRATIONS", "serve_psp"]


@asynccontextmanager
async def serve_psp(
    database_url: str, slow_delay_seconds: float = 0.0, clock: Clock | None = None
) -> AsyncIterator[httpx.AsyncClient]:
    """Run the simulated payment provider and yield an HTTP client for it. Its data remains after it stops."""
    settings = PspSettings(
        database_url=database_url, http_port=1, admin_http_port=1, slow_card_delay_seconds=slow_delay_seconds
    )
    async with service.running(settings, clock=clock), serve_http(service.app) as client:
        yield client
