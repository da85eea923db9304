"""Tests of an embedded service in applications whose engines, event loops and logs are set up in their own way."""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any

import httpx
import pytest
from fastapi import FastAPI
from pydantic import BaseModel
from sqlalchemy import URL, NullPool, make_url, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Session

from dockyard import Saga, SagaRun, Service, Transaction
from dockyard.settings import InvalidSettingsError
from dockyard_cli.local.ports import free_port
from tests.support.temp_databases import DatabaseFactory
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import AUTH_SETTINGS
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

tenant: ContextVar[str] = ContextVar("tenant", default="none")
tenants_seen: list[str] = []


class Base(DeclarativeBase):
    pass


class Empty(BaseModel):
    pass


probe = Saga("probe", input=Empty)


@probe.pivot
async def note_tenant(tx: Transaction, run: SagaRun[Empty]) -> None:
    tenants_seen.append(tenant.get())


service = Service("surrounded", embedded=True)
sagas = service.coordinator(probe)


async def start_saga(session: AsyncSession) -> str:
    async with session, session.begin(), service.transaction(session) as tx:
        saga_id = tx.new_id("probe")
        sagas.start(tx, probe, saga_id, Empty())
    return saga_id


@pytest.fixture
async def url(make_database: DatabaseFactory) -> URL:
    return make_url(await make_database("surrounded")).set(drivername="postgresql+asyncpg")


@pytest.fixture
async def running(url: URL) -> AsyncIterator[None]:
    async with service.lifespan(FastAPI(), database_url=url, migrate=True):
        yield


@pytest.mark.usefixtures("running")
async def test_a_saga_does_not_inherit_the_context_variables_of_its_request(url: URL) -> None:
    tenant.set("acme")

    saga_id = await start_saga(AsyncSession(create_async_engine(url, poolclass=NullPool)))
    await sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)

    assert tenants_seen[-1] == "none"


@pytest.mark.usefixtures("running")
async def test_a_session_that_could_commit_on_several_connections_is_refused(url: URL) -> None:
    engine, other = (
        create_async_engine(url, poolclass=NullPool),
        create_async_engine(url, poolclass=NullPool),
    )

    class RoutingSession(Session):
        def get_bind(self, mapper: Any = None, **_: Any) -> Any:
            return other.sync_engine if mapper else engine.sync_engine

    for session in (
        AsyncSession(engine, binds={Base: other}),
        AsyncSession(binds={Base: engine}),
        AsyncSession(engine, sync_session_class=RoutingSession),
    ):
        with pytest.raises(TypeError, match="one engine as its `bind`"):
            await start_saga(session)
    await start_saga(AsyncSession(engine, binds={Base: engine}))


@pytest.mark.usefixtures("running")
async def test_another_event_loop_is_refused(url: URL) -> None:
    engine = create_async_engine(url, poolclass=NullPool)
    saga_id = await start_saga(AsyncSession(engine))

    for work in (
        lambda: start_saga(AsyncSession(engine)),
        lambda: sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS),
    ):
        with pytest.raises(RuntimeError, match="another event loop"):
            await asyncio.to_thread(asyncio.run, work())


async def test_a_search_path_that_handlers_lack_is_reported(
    url: URL, caplog: pytest.LogCaptureFixture
) -> None:
    options = {"server_settings": {"search_path": "information_schema,public"}}
    engine = create_async_engine(url, poolclass=NullPool, connect_args=options)

    async with service.lifespan(
        FastAPI(), database_url=url.update_query_dict({"search_path": "public"}), migrate=True
    ):
        await start_saga(AsyncSession(create_async_engine(url, poolclass=NullPool)))
        assert "search path" not in caplog.text
        await start_saga(AsyncSession(engine))

    assert "add `?search_path=information_schema,public` to" in caplog.text


@pytest.mark.usefixtures("running")
async def test_a_search_path_with_another_table_of_the_same_name_is_refused(url: URL) -> None:
    engine = create_async_engine(url, poolclass=NullPool)
    async with engine.begin() as connection:
        for statement in (
            "CREATE SCHEMA acme",
            "CREATE TABLE acme.loans ()",
            "CREATE TABLE public.loans ()",
        ):
            await connection.execute(text(statement))
    await start_saga(AsyncSession(engine))

    async with AsyncSession(engine) as session:
        await session.execute(text("SET LOCAL search_path = acme"))
        with pytest.raises(
            RuntimeError, match=r"another table named loans .* add `\?search_path=acme`"
        ):
            async with service.transaction(session):
                pass


async def test_the_service_starts_with_its_lease_and_keeps_out_of_the_log_of_the_server(
    url: URL, caplog: pytest.LogCaptureFixture
) -> None:
    # SQLAlchemy's way to list several hosts.
    hosts = [f"{url.host}:{url.port}", f"127.0.0.1:{free_port()}"]
    url = URL.create(
        url.drivername, url.username, url.password, database=url.database, query={"host": hosts}
    )
    caplog.set_level(logging.INFO)
    loggers, port = (
        [logging.getLogger("uvicorn.error"), logging.getLogger("uvicorn.access")],
        free_port(),
    )
    for logger in loggers:
        caplog.set_level(
            logging.INFO, logger.name
        )  # An earlier test in this process may have raised it.
        logger.addHandler(caplog.handler)

    async with service.lifespan(
        FastAPI(),
        database_url=url,
        migrate=True,
        admin_http_port=port,
        **with_test_timeouts(**AUTH_SETTINGS),
    ):
        assert service.context.membership.token
        async with httpx.AsyncClient(trust_env=False) as client:
            await client.get(f"http://127.0.0.1:{port}/v1/transactions")
        for logger in loggers:
            logger.info("the application's own")
    for logger in loggers:
        logger.removeHandler(caplog.handler)

    messages = {record.message for record in caplog.records if record.name.startswith("uvicorn")}
    assert messages == {"the application's own"}


async def test_the_settings_of_the_public_port_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKYARD_SURROUNDED_CORS_ORIGINS", "https://app.example")

    with pytest.raises(
        InvalidSettingsError, match=r"SURROUNDED_CORS_ORIGINS .*`CORSMiddleware`.*\n.*`--root-path`"
    ):
        async with service.lifespan(
            FastAPI(), database_url="postgresql://127.0.0.1:1/unused", root_path="/api"
        ):
            pass
