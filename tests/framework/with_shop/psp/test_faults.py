"""Tests that injected faults expire, and that a production service refuses them."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
import pytest_asyncio
from fastapi import FastAPI

from dockyard import Service
from dockyard.auth.identity import OPERATOR
from dockyard.process.failpoints import FAILPOINT_PATH
from psp.main import service
from psp.service import PspSettings
from tests.framework.with_shop.psp.api_harness import API_KEY, MIGRATIONS, NO_MERCHANT, serve_psp
from tests.framework.with_shop.psp.api_requests import charge
from tests.support.fakes.manual_clock import ManualClock
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import AUTH_SETTINGS, bearer

PRODUCTION = {"auth_issuer": "http://127.0.0.1:1", "auth_development_key": ""}
OUTAGE = {"seconds": 10, "error": "unavailable"}


def open_admin(app: FastAPI) -> httpx.AsyncClient:
    transport = httpx.ASGITransport(app)
    return httpx.AsyncClient(
        transport=transport, base_url="http://localhost", headers=bearer("grace", OPERATOR)
    )


def build_settings(database_url: str, auth: dict[str, Any]) -> PspSettings:
    return PspSettings(
        database_url=database_url,
        http_port=1,
        admin_http_port=1,
        api_key=API_KEY,
        peers={"payment": NO_MERCHANT},
        **auth,
    )


@pytest_asyncio.fixture
async def database(make_database: DatabaseFactory) -> str:
    return await make_database("psp", MIGRATIONS)


@pytest_asyncio.fixture
async def admin() -> AsyncIterator[httpx.AsyncClient]:
    async with open_admin(service.admin_app) as client:
        yield client


async def test_a_fault_excludes_others_until_it_expires(
    database: str, admin: httpx.AsyncClient
) -> None:
    clock = ManualClock()
    async with serve_psp(database, clock=clock) as psp:
        assert (await admin.put("/v1/fault", json=OUTAGE | {"seconds": 61})).status_code == 422
        assert [(await admin.put("/v1/fault", json=OUTAGE)).status_code for _ in range(2)] == [
            204,
            409,
        ]
        assert (await charge(psp, "first")).status_code == 503

        clock.advance(10)

        assert (await charge(psp, "first")).status_code == 201


async def test_a_delayed_request_continues_when_its_fault_is_deleted(
    database: str, admin: httpx.AsyncClient
) -> None:
    async with serve_psp(database) as psp:
        await admin.put("/v1/fault", json=OUTAGE | {"seconds": 60, "delay_seconds": 59})

        response, _ = await asyncio.gather(charge(psp, "first"), admin.delete("/v1/fault"))

        assert response.status_code == 201


async def test_the_provider_refuses_faults_in_production(
    database: str, admin: httpx.AsyncClient
) -> None:
    async with service.running(build_settings(database, PRODUCTION), background_tasks=False):
        response = await admin.put("/v1/fault", json=OUTAGE)

    assert response.status_code == 403 and "only in development" in response.json()["detail"]


@pytest.mark.parametrize(("auth", "status"), [(AUTH_SETTINGS, 200), (PRODUCTION, 404)])
async def test_failpoints_can_be_armed_only_in_development(
    database: str, auth: dict[str, Any], status: int
) -> None:
    process = Service("psp", migrations=MIGRATIONS).registry.process
    async with (
        process.build(build_settings(database, auth)) as components,
        open_admin(components.admin_app) as admin,
    ):
        assert (await admin.put(FAILPOINT_PATH)).status_code == status
