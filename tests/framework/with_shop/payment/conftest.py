from collections.abc import AsyncIterator

import httpx
import pytest_asyncio

from payment.service import MIGRATIONS
from tests.framework.with_shop.payment.api_harness import (
    SHORT_RESPONSE_TIMEOUT_SECONDS,
    SLOW_CARD_DELAY_SECONDS,
    PaymentApiClients,
    serve_payment,
)
from tests.framework.with_shop.psp.api_harness import MIGRATIONS as PSP_MIGRATIONS
from tests.framework.with_shop.psp.api_harness import serve_psp
from tests.support.temp_databases import DatabaseFactory


@pytest_asyncio.fixture
async def psp(make_database: DatabaseFactory) -> AsyncIterator[httpx.AsyncClient]:
    """Provide an HTTP client for a running instance of the simulated payment provider (the psp service)."""
    async with serve_psp(
        await make_database("psp", PSP_MIGRATIONS), SLOW_CARD_DELAY_SECONDS
    ) as client:
        yield client


@pytest_asyncio.fixture
async def payment(
    make_database: DatabaseFactory, psp: httpx.AsyncClient
) -> AsyncIterator[PaymentApiClients]:
    async with serve_payment(
        await make_database("payment", MIGRATIONS), str(psp.base_url)
    ) as clients:
        yield clients


@pytest_asyncio.fixture
async def short_timeout_payment(
    make_database: DatabaseFactory, psp: httpx.AsyncClient
) -> AsyncIterator[PaymentApiClients]:
    """Provide clients for a payment service whose timeout is so short that a slow card gets `request-in-progress`."""
    database = await make_database("payment", MIGRATIONS)
    async with serve_payment(
        database, str(psp.base_url), batch_response_timeout_seconds=SHORT_RESPONSE_TIMEOUT_SECONDS
    ) as clients:
        yield clients
