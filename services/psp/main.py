"""Composition root of the simulated payment provider, which wires its storage and REST API together."""

import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from dockyard.db.database import Database
from dockyard.db.schema import check_schema
from dockyard.http.app import create_admin_app, create_app
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import IdGenerator, SystemClock
from dockyard.service.serve import ServiceComponents, ServiceDefinition
from psp.adapters.postgres import PostgresChargeRepository
from psp.config import PspSettings
from psp.entrypoints.http import DatabaseWriteBatchers, SimulatedProvider, create_router

MIGRATIONS = Path(__file__).parent / "migrations"
# Uvicorn logs this error when a connection is dropped without a response. The simulator does that on purpose.
INCOMPLETE_RESPONSE_MESSAGE = "ASGI callable returned without completing response."


@asynccontextmanager
async def build(settings: PspSettings) -> AsyncIterator[ServiceComponents]:
    """Open the database and yield the simulated payment provider's applications, closing the database on exit."""
    clock = SystemClock()
    logging.getLogger("uvicorn.error").addFilter(lambda record: record.msg != INCOMPLETE_RESPONSE_MESSAGE)
    async with AsyncExitStack() as stack:
        database = Database.open(settings.database_url, settings.database_pool_size, "dockyard-psp")
        stack.push_async_callback(database.close)
        await check_schema(database, MIGRATIONS)
        store = PostgresChargeRepository(database, IdGenerator(clock))
        batchers = DatabaseWriteBatchers(
            Batcher("charges", store.charge, key=lambda request: request.key),
            Batcher("refunds", store.refund, key=lambda request: request.charge_id),
            Batcher("captures and voids", store.capture_or_void, key=lambda request: request.charge_id),
            Batcher("reversals", store.reverse, key=lambda request: request.key),
        )
        provider = SimulatedProvider(batchers, store, clock, settings.slow_card_delay_seconds)
        yield ServiceComponents(
            app=create_app(
                "psp", "A simulated payment provider that fails on demand.", create_router(provider), [database.ping]
            ),
            admin_app=create_admin_app("psp", [database.ping]),
            drain=[
                batchers.charges.drain,
                batchers.refunds.drain,
                batchers.completions.drain,
                batchers.reversals.drain,
            ],
        )


PROCESS = ServiceDefinition("psp", PspSettings, MIGRATIONS, build)
