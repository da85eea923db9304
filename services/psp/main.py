"""The simulated card processor's process: the only file that knows all of it."""

import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from libs.edge.http import create_admin_app, create_app
from libs.edge.serve import Entrances, Process
from libs.runtime.batching import Batcher
from libs.runtime.clock import Ids, SystemClock
from libs.runtime.database import Database
from libs.runtime.migrate import check_schema
from services.psp.adapters.postgres import PostgresCharges
from services.psp.config import PspSettings
from services.psp.entrypoints.http import CardProcessor, Work, router

MIGRATIONS = Path(__file__).parent / "migrations"
# What the HTTP server says of an answer that is never given: here that is no mistake.
HUNG_UP = "ASGI callable returned without completing response."


@asynccontextmanager
async def build(settings: PspSettings) -> AsyncIterator[Entrances]:
    """Opens what the card processor needs, wires it, and closes it again."""
    clock = SystemClock()
    logging.getLogger("uvicorn.error").addFilter(lambda record: record.msg != HUNG_UP)
    async with AsyncExitStack() as closing:
        database = Database.open(settings.database_url, settings.database_pool_size, "dockyard-psp")
        closing.push_async_callback(database.close)
        await check_schema(database, MIGRATIONS)
        store = PostgresCharges(database, Ids(clock))
        work = Work(
            Batcher("charges", store.charge, key=lambda one: one.key),
            Batcher("refunds", store.refund, key=lambda one: one.charge_id),
            Batcher("captures and voids", store.end, key=lambda one: one.charge_id),
            Batcher("reversals", store.reverse, key=lambda one: one.key),
        )
        processor = CardProcessor(work, store, clock, settings.slow_card_delay_seconds)
        yield Entrances(
            app=create_app("psp", "A card processor that misbehaves on demand.", router(processor), [database.ping]),
            admin_app=create_admin_app("psp", [database.ping]),
            drain=[work.charging.drain, work.refunding.drain, work.ending.drain, work.reversing.drain],
        )


PROCESS = Process("psp", PspSettings, MIGRATIONS, build)
