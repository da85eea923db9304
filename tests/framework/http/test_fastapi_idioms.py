"""Tests that the idioms of FastAPI's tutorial work with a service's database, or fail with a remedy."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Annotated

import httpx
import pytest
from anyio import from_thread
from fastapi import BackgroundTasks, Depends, FastAPI, HTTPException, Request, Response, Security
from fastapi.responses import StreamingResponse
from fastapi.sse import EventSourceResponse
from sqlalchemy import select
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from starlette.websockets import WebSocket
from websockets.asyncio.client import connect

from dockyard import Service, Transaction, anonymous
from tests.framework.handlers.handler_kinds import Note
from tests.support.running_service import RunningService, run_service
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory

NAMES = "SELECT name FROM heroes ORDER BY name"
RESET = "DELETE FROM heroes WHERE name <> 'Ada'"

# For each path: the response's status, and the names that the request stores.
WRITES = {
    "/sql-tutorial": (200, ["Cy"]),
    "/duplicate": (409, []),
    "/http-exception": (404, []),
    "/commit-in-dependency": (200, ["Cy"]),
    "/sub-dependency": (200, ["Cy", "Exit"]),
    "/class-dependency": (200, ["Cy"]),
    "/decorator-dependency": (200, ["Exit"]),
    "/def": (200, ["Cy"]),
    "/def-with-command": (200, ["Cy"]),
    "/session-and-command": (200, ["Cy"]),
    "/sessionmaker": (200, ["Cy"]),
    "/background": (200, ["Cy", "Di", "Ed"]),
}
# For each path: the response's body.
READS = {
    "/stream": "Ada",
    "/json-lines": '"Ada"\n',
    "/events": 'data: "Ada"\n\n',
    "/middleware": '"Ada"',
    "/state": '"Ada"',
}
# For each path: a part of the remedy in the log.
REFUSED = {
    "/command-in-transaction": "add_hero.function(tx, request)",
    "/sessionmaker-in-transaction": "use `tx.session`",
    "/two-transactions": "use that transaction's `tx`",
    "/asyncio-run": "anyio.from_thread.run",
}


class Base(DeclarativeBase):
    pass


class Hero(Base):
    __tablename__ = "heroes"

    id: Mapped[int] = mapped_column(primary_key=True)
    name: Mapped[str] = mapped_column(unique=True)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, str]]:
    async with service.context.database.engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    async with service.transaction() as tx:
        tx.session.add(Hero(name="Ada"))

    yield {"first_name": "Ada"}


service = Service(
    "heroes", app_options={"lifespan": lifespan, "dependencies": [Security(anonymous)]}
)
app = service.app


@service.command()
async def add_hero(tx: Transaction, note: Note) -> None:
    tx.session.add(Hero(name=note.name))


async def get_transaction() -> AsyncIterator[Transaction]:
    async with service.transaction() as tx:
        yield tx


async def get_session() -> AsyncIterator[AsyncSession]:
    async with service.session() as session:
        yield session


async def get_stock_session() -> AsyncIterator[AsyncSession]:
    async with async_sessionmaker(service.context.database.engine)() as session:
        yield session


Tx = Annotated[Transaction, Depends(get_transaction, scope="function")]
Reader = Annotated[AsyncSession, Depends(get_session)]
StockSession = Annotated[AsyncSession, Depends(get_stock_session)]


async def commit_or_roll_back(tx: Tx) -> AsyncIterator[AsyncSession]:
    try:
        yield tx.session
        await tx.session.commit()
    except Exception:
        await tx.session.rollback()
        raise


async def write_on_exit(tx: Tx) -> AsyncIterator[AsyncSession]:
    yield tx.session
    tx.session.add(Hero(name="Exit"))


class Repository:
    def __init__(self, tx: Tx) -> None:
        self.session = tx.session


async def stream_names(session: AsyncSession) -> AsyncIterator[str]:
    async for name in await session.stream_scalars(select(Hero.name)):
        yield name


@app.middleware("http")
async def provide_session(
    request: Request, call_next: Callable[[Request], Awaitable[Response]]
) -> Response:
    if request.url.path != "/middleware":
        return await call_next(request)

    async with service.session() as request.state.session:
        return await call_next(request)


@app.post("/sql-tutorial")
async def add_commit_refresh(tx: Tx) -> int:
    hero = Hero(name="Cy")
    tx.session.add(hero)
    await tx.session.commit()
    await tx.session.refresh(hero)
    return hero.id


@app.post("/duplicate")
async def add_a_duplicate(tx: Tx) -> None:
    tx.session.add(Hero(name="Ada"))
    try:
        await tx.session.commit()
    except IntegrityError as error:
        await tx.session.rollback()
        raise HTTPException(409) from error


@app.post("/http-exception")
async def raise_after_a_flush(tx: Tx) -> None:
    tx.session.add(Hero(name="Cy"))
    await tx.session.flush()
    raise HTTPException(404)


@app.post("/commit-in-dependency")
async def leave_the_commit_to_the_dependency(
    session: Annotated[AsyncSession, Depends(commit_or_roll_back, scope="function")],
) -> None:
    session.add(Hero(name="Cy"))


@app.post("/sub-dependency")
async def use_a_sub_dependency(
    session: Annotated[AsyncSession, Depends(write_on_exit, scope="function")],
) -> None:
    session.add(Hero(name="Cy"))


@app.post("/class-dependency")
async def use_a_class(repository: Annotated[Repository, Depends()]) -> None:
    repository.session.add(Hero(name="Cy"))


@app.post("/decorator-dependency", dependencies=[Depends(write_on_exit, scope="function")])
async def do_nothing() -> None:
    pass


@app.post("/def")
def write_in_a_thread(tx: Tx) -> None:
    tx.session.add(Hero(name="Cy"))


@app.post("/def-with-command")
def call_a_command_from_a_thread() -> None:
    from_thread.run(partial(add_hero, Note("Cy"), key=None))


@app.post("/session-and-command")
async def read_and_call_a_command(session: Reader) -> None:
    await session.scalar(select(Hero))
    await add_hero(Note("Cy"), key=None)


@app.post("/sessionmaker")
async def use_a_stock_session(session: StockSession) -> None:
    session.add(Hero(name="Cy"))
    await session.commit()


@app.post("/background")
async def write_in_the_background(tx: Tx, tasks: BackgroundTasks) -> None:
    async def write_twice() -> None:
        await add_hero(Note("Di"), key=None)
        async with service.transaction() as own:
            own.session.add(Hero(name="Ed"))

    tx.session.add(Hero(name="Cy"))
    tasks.add_task(write_twice)


@app.get("/stream")
async def stream(session: Reader) -> StreamingResponse:
    return StreamingResponse(stream_names(session))


@app.get("/json-lines")
@app.get("/events", response_class=EventSourceResponse)
async def generate(session: Reader) -> AsyncIterator[str]:
    async for name in stream_names(session):
        yield name


@app.get("/middleware")
async def use_the_session_of_the_middleware(request: Request) -> str:
    return str(await request.state.session.scalar(select(Hero.name)))


@app.get("/state")
async def use_the_state_of_the_lifespan(request: Request) -> str:
    return str(request.state.first_name)


@app.websocket("/socket")
async def send_names(websocket: WebSocket, session: Reader) -> None:
    await websocket.accept()
    async for name in stream_names(session):
        await websocket.send_text(name)
    await websocket.close()


@app.post("/command-in-transaction")
async def call_a_command_in_a_transaction(tx: Tx) -> None:
    await add_hero(Note("Cy"), key=None)


@app.post("/sessionmaker-in-transaction")
async def use_a_stock_session_in_a_transaction(tx: Tx, session: StockSession) -> None:
    await use_a_stock_session(session)


@app.post("/two-transactions")
async def use_an_uncached_dependency(
    first: Tx,
    second: Annotated[Transaction, Depends(get_transaction, scope="function", use_cache=False)],
) -> None:
    second.session.add(Hero(name="Cy"))


@app.post("/asyncio-run")
def start_another_event_loop() -> None:
    async def write() -> None:
        await add_hero(Note("Cy"), key=None)

    asyncio.run(write())


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    url = await make_database("heroes", seed_sql=["SELECT 1"])
    async with run_service(service, url) as running:
        yield running


@pytest.fixture
async def server(running: RunningService) -> AsyncIterator[httpx.AsyncClient]:
    """Yield the client of a real server, which runs the lifespan."""
    async with serve_http(app) as client:
        yield client


@pytest.mark.usefixtures("server")
async def test_an_idiom_stores_its_writes(running: RunningService) -> None:
    for path, (status, added) in WRITES.items():
        await running.rows(RESET)

        # This client calls the application directly, so it also waits for background tasks.
        response = await running.http.post(path)

        names = [name for (name,) in await running.rows(NAMES)]
        assert (response.status_code, names) == (status, ["Ada", *added]), path


async def test_an_idiom_reads(server: httpx.AsyncClient) -> None:
    for path, body in READS.items():
        response = await server.get(path)
        assert (response.status_code, response.text) == (200, body), path

    async with connect(str(server.base_url.copy_with(scheme="ws", path="/socket"))) as websocket:
        assert [name async for name in websocket] == ["Ada"]


async def test_a_refused_idiom_logs_the_remedy_and_stores_nothing(
    running: RunningService, server: httpx.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    for path, remedy in REFUSED.items():
        caplog.clear()
        response = await server.post(path)

        assert (response.status_code, await running.rows(NAMES)) == (500, [("Ada",)]), path
        assert remedy in caplog.text, path


async def test_an_override_replaces_the_session(
    running: RunningService, server: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with AsyncSession(service.context.database.engine) as session:
        session.add(Hero(name="Cy"))
        monkeypatch.setitem(app.dependency_overrides, get_session, lambda: session)

        assert (await server.get("/stream")).text == "AdaCy"

    assert await running.rows(NAMES) == [("Ada",)]


async def test_a_service_that_is_not_running_names_the_remedy(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://test"
    ) as client:
        response = await client.post("/sql-tutorial")

    assert response.status_code == 500
    assert "enter `service.running(settings)`" in caplog.text
