from collections.abc import AsyncIterator

import httpx
import pytest
import pytest_asyncio

from tests.conftest import MakeDatabase
from tests.integration.payment.running_payment import MIGRATIONS, RunningPayment, ScriptedProcessor, open_payment
from tests.integration.payment.serving import HASTE_SECONDS, SLOW_SECONDS, Served, serve_payment
from tests.integration.psp.serving import MIGRATIONS as PSP_MIGRATIONS
from tests.integration.psp.serving import serve_psp


@pytest.fixture
def processor() -> ScriptedProcessor:
    return ScriptedProcessor()


@pytest_asyncio.fixture
async def payments(make_database: MakeDatabase, processor: ScriptedProcessor) -> AsyncIterator[RunningPayment]:
    async with open_payment(await make_database("payment", MIGRATIONS), processor) as payments:
        yield payments


@pytest_asyncio.fixture
async def psp(make_database: MakeDatabase) -> AsyncIterator[httpx.AsyncClient]:
    """The real processor."""
    async with serve_psp(await make_database("psp", PSP_MIGRATIONS), SLOW_SECONDS) as client:
        yield client


@pytest_asyncio.fixture
async def payment(make_database: MakeDatabase, psp: httpx.AsyncClient) -> AsyncIterator[Served]:
    async with serve_payment(await make_database("payment", MIGRATIONS), str(psp.base_url)) as served:
        yield served


@pytest_asyncio.fixture
async def hasty_payment(make_database: MakeDatabase, psp: httpx.AsyncClient) -> AsyncIterator[Served]:
    """A slow card is answered "still running"."""
    database = await make_database("payment", MIGRATIONS)
    async with serve_payment(database, str(psp.base_url), batch_response_timeout_seconds=HASTE_SECONDS) as served:
        yield served
