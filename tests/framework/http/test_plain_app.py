"""Tests that what FastAPI's tutorial shows works on one served `Service`, with each HTTP parser."""

import asyncio
import gzip
import json
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from socket import SO_SNDBUF, SOL_SOCKET
from typing import Annotated, Any

import httpx
import pytest
import pytest_asyncio
from fastapi import (
    APIRouter,
    BackgroundTasks,
    Cookie,
    Depends,
    FastAPI,
    Form,
    HTTPException,
    Request,
    Response,
    Security,
    WebSocket,
)
from fastapi.middleware.cors import CORSMiddleware
from fastapi.middleware.gzip import GZipMiddleware
from fastapi.responses import PlainTextResponse, StreamingResponse
from fastapi.routing import APIRoute
from fastapi.security import OAuth2PasswordBearer
from pydantic import ValidationError, create_model
from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import InvalidStatus

from dockyard import (
    Caller,
    IdempotencyKey,
    RejectedError,
    Service,
    Transaction,
    anonymous,
    authenticate,
    rate_limit,
)
from dockyard.auth import access_rule, current_caller, protect
from dockyard.errors import StartupError
from dockyard.http import JsonLimits
from dockyard.http.app import create_app, prepare_apps
from dockyard.request.memory_budget import MIB
from dockyard.request.metadata import current_request
from dockyard.settings import ServiceSettings
from examples.how_to.fastapi_features import files, service, sessions, signed_in
from tests.support.running_service import run_service
from tests.support.socket_servers import HTTP_OPTIONS, serve_http
from tests.support.temp_databases import TempDatabaseManager
from tests.support.tokens import bearer
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

pytestmark = pytest.mark.asyncio(loop_scope="module")

PAGE = "https://gallery.example"
OPTIONS = replace(
    HTTP_OPTIONS, cors_origins=[PAGE], cors_allow_credentials=True, memory_bytes=8 * MIB
)
OPEN, USERS = [Security(anonymous)], [Security(authenticate)]
ADA, GRACE = {"Cookie": "session=1"}, {"Cookie": "session=2"}
sessions.update({"1": Caller("ada", frozenset({"photos"})), "2": Caller("grace")})
app = service.app
events: list[str] = []


@access_rule
def has_password_token(
    token: Annotated[str, Depends(OAuth2PasswordBearer(tokenUrl="token"))],
) -> Caller:
    return Caller(token)


@app.middleware("http")
async def add_header(
    request: Request, call_next: Callable[[Request], Awaitable[Response]]
) -> Response:
    response = await call_next(request)
    response.headers["Middleware"] = "ran"
    return response


@app.exception_handler(Exception)
def on_error(request: Request, error: Exception) -> Response:
    return PlainTextResponse(f"sorry: {error}", 500)


@app.get("/", dependencies=OPEN)
async def show_home(request: Request) -> str:
    return request.url_for("static", path="index.html").path


@app.post("/token", dependencies=OPEN)
async def sign_in(username: Annotated[str, Form()]) -> str:
    return username


@app.get("/limited", dependencies=[Depends(rate_limit("1/h"))])
async def show_limited(caller: Annotated[Caller, Security(has_password_token)]) -> None: ...


@app.get("/me", dependencies=[Security(authenticate, scopes=["staff"])])
def show_me() -> str:
    return current_caller().subject


@service.command()
async def like(tx: Transaction, request: None) -> None:
    events.append(current_caller().subject)


@app.post("/likes", dependencies=[Security(signed_in)])
async def post_like(key: IdempotencyKey) -> None:
    await like(None, key=key)


@service.command()
async def greet(tx: Transaction, request: Caller) -> None: ...


@app.post("/greetings", dependencies=OPEN)
async def post_greeting(session: Annotated[str, Cookie()], key: IdempotencyKey) -> None:
    await greet(sessions[session], key=key)


@app.get("/albums/", dependencies=OPEN)
async def list_albums(fail: str = "") -> list[str]:
    if fail:
        raise HTTPException(404, "no albums") if fail == "404" else ValueError(fail)
    return []


@app.head("/docs/report", dependencies=OPEN, status_code=204)
async def check_report() -> None: ...


@app.get("/later", dependencies=OPEN)
async def start_later(tasks: BackgroundTasks, stream: bool) -> Response:
    async def record_expiry() -> None:
        events.append(f"expires: {current_request().is_expired(1e18)}")

    async def never_end() -> AsyncIterator[bytes]:
        yield b"a"
        await asyncio.Event().wait()

    tasks.add_task(record_expiry)
    return StreamingResponse(never_end()) if stream else Response()


@app.websocket("/jobs", dependencies=USERS)
async def reject_job(websocket: WebSocket) -> None:
    await websocket.accept()
    raise RejectedError("no", code=f"not-for-{current_caller().subject}")


class GzipRoute(APIRoute):
    def get_route_handler(self) -> Callable[[Request], Any]:
        handler = super().get_route_handler()

        class GzipRequest(Request):
            async def body(self) -> bytes:
                body = await super().body()
                return gzip.decompress(body) if "content-encoding" in self.headers else body

        async def handle(request: Request) -> Response:
            return await handler(GzipRequest(request.scope, request.receive))

        return handle


Row = create_model("Row", **dict.fromkeys(map("field_{}".format, range(40)), int))  # type: ignore[call-overload]


@app.post("/rows", dependencies=OPEN)
async def import_rows(rows: dict[str, list[Row] | None]) -> None: ...  # type: ignore[valid-type]


async def accept_json(body: dict[str, Any]) -> None: ...


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, str]]:
    yield {"service": service.context.name}


async def show_state(request: Request) -> str:
    return str(request.state.service)


router, gzip_router, mounted, bare = (
    APIRouter(lifespan=lifespan),
    APIRouter(route_class=GzipRoute),
    FastAPI(),
    FastAPI(),
)


@mounted.middleware("http")
async def read_body(
    request: Request, call_next: Callable[[Request], Awaitable[Response]]
) -> Response:
    await request.body()
    return await call_next(request)


for target in (app.router, router, gzip_router, mounted.router, bare.router):
    target.post("/json", dependencies=OPEN)(accept_json)
router.get("/state", dependencies=OPEN)(show_state)
mounted.get("/me", dependencies=USERS)(show_me)
bare.get("/me")(show_me)
app.include_router(router, prefix="/included")
app.include_router(router, prefix="/tight", dependencies=[Depends(JsonLimits(max_keys=2))])
app.include_router(gzip_router, prefix="/gzip")
app.mount("/mounted", mounted)
app.mount("/bare", protect(bare, Security(signed_in)))
app.mount("/wrapped", protect(GZipMiddleware(bare), *OPEN))
app.mount("/private", protect(files, Security(authenticate, scopes=["staff"])))


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def running(administrator: TempDatabaseManager) -> AsyncIterator[None]:
    name = await administrator.create_database("gallery", None, ("SELECT 1",))
    async with run_service(service, administrator.url_for(name)):
        yield
    await administrator.drop(name)


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=["h11", "httptools"])
async def client(running: None, request: pytest.FixtureRequest) -> AsyncIterator[httpx.AsyncClient]:
    async with serve_http(app, replace(OPTIONS, parser=request.param)) as client:
        yield client


def open_socket(client: httpx.AsyncClient, path: str, headers: dict[str, str]) -> connect:
    url = f"ws://127.0.0.1:{client.base_url.port}{path}"
    return connect(url, additional_headers=headers, proxy=None, open_timeout=WAIT_TIMEOUT_SECONDS)


async def get_handshake_status(
    client: httpx.AsyncClient, path: str, headers: dict[str, str]
) -> int:
    try:
        async with open_socket(client, path, headers):
            return 101
    except InvalidStatus as error:
        return error.response.status_code


async def get_close(socket: ClientConnection) -> tuple[int | None, str | None]:
    await asyncio.wait_for(socket.wait_closed(), WAIT_TIMEOUT_SECONDS)
    return socket.close_code, socket.close_reason


async def test_mounts_have_their_access_rules(client: httpx.AsyncClient) -> None:
    assert "Gallery" in (await client.get("/static", follow_redirects=True)).text
    assert (await client.get("/static/index.html", headers={"Range": "bytes=0-1"})).text == "<!"
    senders = [{}, bearer("ada"), bearer("ada", "staff")]
    assert [
        (await client.get("/private/", headers=headers)).status_code for headers in senders
    ] == [401, 403, 200]
    for path, headers in (("/mounted/me", bearer("ada")), ("/bare/me", ADA)):
        refused = await client.get(path)
        assert (refused.status_code, refused.json()["type"]) == (401, "/problems/unauthenticated")
        assert (await client.get(path, headers=headers)).json() == "ada"


async def test_own_routes_are_not_hidden_by_conventions(client: httpx.AsyncClient) -> None:
    assert (await client.get("/")).json() == "/static/index.html"
    assert (await client.get("/albums", follow_redirects=True)).json() == []
    assert (await client.head("/docs/report")).status_code == 204
    assert (await client.get("/included/state")).json() == "gallery"
    paths = (await client.get("/openapi.json")).json()["paths"]
    ids = [operation["operationId"] for path in paths.values() for operation in path.values()]
    assert len(set(ids)) == len(ids) and "accept_json" in ids


async def test_own_errors_and_handlers_reach_the_client(client: httpx.AsyncClient) -> None:
    missing = await client.get("/albums/?fail=404")
    assert (missing.json()["detail"], missing.headers["middleware"]) == ("no albums", "ran")
    assert (await client.get("/albums/?fail=bug")).text == "sorry: bug"


async def test_own_caller_has_its_scopes_keys_and_quota(client: httpx.AsyncClient) -> None:
    events.clear()
    key = {"Idempotency-Key": str(client.base_url.port)}
    for headers in (ADA, GRACE, ADA, {"Cookie": "session=forged"}):
        await client.post("/likes", headers=headers | key)
    assert events == ["ada", "grace"]
    assert (await client.post("/photos", files={"photo": b""}, headers=GRACE)).status_code == 403
    names = [f"{name}{client.base_url.port}" for name in ("ada", "grace", "ada")]
    tokens = [(await client.post("/token", data={"username": name})).json() for name in names]
    responses = [
        await client.get("/limited", headers={"Authorization": f"Bearer {token}"})
        for token in tokens
    ]
    assert [response.status_code for response in responses] == [200, 200, 429]


async def test_an_override_of_a_rule_is_the_caller(
    client: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(app.dependency_overrides, authenticate, lambda: Caller("tester"))
    assert (await client.get("/me")).json() == "tester"
    assert (await client.get("/private/")).status_code == 200
    monkeypatch.setitem(mounted.dependency_overrides, authenticate, lambda: Caller("guest"))
    assert (await client.get("/mounted/me")).json() == "guest"


async def test_without_a_caller_another_credential_is_no_retry(client: httpx.AsyncClient) -> None:
    responses = [
        await client.post("/greetings", headers=user | {"Idempotency-Key": "1"})
        for user in (ADA, GRACE, ADA)
    ]
    assert [response.status_code for response in responses] == [200, 422, 200]


@pytest.mark.parametrize("prefix", ["", "/included", "/gzip", "/mounted", "/wrapped"])
async def test_every_route_has_the_json_limits(client: httpx.AsyncClient, prefix: str) -> None:
    async def post(content: bytes) -> int:
        response = await client.post(
            f"{prefix}/json", content=content, headers={"Content-Type": "application/json"}
        )
        return response.status_code

    ordinary = {"rows": [{"a": 1}] * 5_000, **dict.fromkeys(map(str, range(2_000)), "x" * 100)}
    assert await post(json.dumps(ordinary).encode()) == 200
    values: list[Any] = [
        [{}] * 10_000,
        [0] * 50_000,
        dict.fromkeys(range(10_001)),
        json.loads("[" * 64 + "]" * 64),
    ]
    for value in values:
        assert await post(json.dumps({"a": value}).encode()) == 400
    assert await post(json.dumps({"a": [0] * 50_000}).encode("utf-16")) == 400
    assert await post(b'{"a": 1, "a": 2}') == 400


async def test_a_route_or_an_inclusion_sets_its_own_limits(client: httpx.AsyncClient) -> None:
    assert (await client.post("/tags", json=["a"] * 60_000, headers=ADA)).json() == 60_000
    assert (
        "max_keys" in (await client.post("/tight/json", json=dict.fromkeys("abc"))).json()["detail"]
    )
    headers = {"Content-Type": "application/json", "Content-Encoding": "gzip"}
    assert (
        await client.post("/gzip/json", content=gzip.compress(b"{}"), headers=headers)
    ).status_code == 200


async def test_missing_fields_count_as_values(client: httpx.AsyncClient) -> None:
    assert (
        await client.post("/rows", json={"a": [dict.fromkeys(Row.model_fields, 1)] * 1_200})
    ).status_code == 200
    assert (await client.post("/rows", json={"a": [{}] * 1_300})).status_code == 400


async def test_concurrent_uploads_may_together_exceed_the_budget(client: httpx.AsyncClient) -> None:
    barrier = asyncio.Barrier(5)

    async def upload() -> AsyncIterator[bytes]:
        yield b'--b\r\nContent-Disposition: form-data; name="photo"; filename="a"\r\n\r\n' + bytes(
            8 * MIB
        )
        await barrier.wait()
        yield b"\r\n--b--\r\n"

    headers = [
        {"Content-Type": "multipart/form-data; boundary=b", "Authorization": name, **ADA}
        for name in "abcde"
    ]
    responses = await asyncio.gather(
        *(client.post("/photos", content=upload(), headers=item) for item in headers)
    )
    assert [response.json() for response in responses] == [8 * MIB] * 5


@pytest.mark.parametrize("stream", [False, True])
async def test_a_background_task_outlives_its_deadline_and_client(
    client: httpx.AsyncClient, stream: bool
) -> None:
    async def has_run() -> bool:
        return bool(events)

    events.clear()
    async with client.stream(
        "GET", "/later", params={"stream": stream}, headers={"Prefer": "wait=1"}
    ):
        pass
    await until(has_run)
    assert events == ["expires: False"]


async def test_cors_allows_credentials_only_from_listed_origins(client: httpx.AsyncClient) -> None:
    headers = (await client.get("/albums/", headers={"Origin": PAGE, **ADA})).headers
    assert (
        headers["access-control-allow-origin"],
        headers["access-control-allow-credentials"],
    ) == (PAGE, "true")
    with pytest.raises(ValidationError, match="any site could act"):
        ServiceSettings.model_validate(
            {"cors_origins": f"{PAGE},*", "cors_allow_credentials": True}
        )
    other = Service("other").app
    other.add_middleware(CORSMiddleware, allow_origins=["*"], allow_credentials=True)
    with pytest.raises(StartupError, match="list the origins"):
        prepare_apps(other)


async def test_a_websocket_needs_its_credential_and_a_known_origin(
    client: httpx.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    origins = [PAGE, f"http://127.0.0.1:{client.base_url.port}", "https://evil.example", "null"]
    senders = [{}, *({"Origin": origin, **ADA} for origin in origins)]
    assert [await get_handshake_status(client, "/chat", headers) for headers in senders] == [
        401,
        101,
        101,
        403,
        403,
    ]
    assert await get_handshake_status(client, "/jobs?access_token=forged", {}) == 401
    token = bearer("ada")["authorization"].removeprefix("Bearer ")
    async with open_socket(client, f"/jobs?access_token={token}", {}) as socket:
        assert await get_close(socket) == (1008, "not-for-ada")
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


async def test_a_websocket_carries_any_number_of_messages_up_to_the_body_size(
    client: httpx.AsyncClient,
) -> None:
    texts = [*map(str, range(500)), *["a" * (MIB - 10)] * 3]
    async with open_socket(client, "/chat", ADA) as socket, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        # The server then receives the last messages while the client is behind with reading.
        socket.transport.pause_reading()
        socket.transport.get_extra_info("socket").setsockopt(SOL_SOCKET, SO_SNDBUF, 4096)
        for text in texts:
            await socket.send(text)
        await client.get("/albums/")
        socket.transport.resume_reading()
        assert [await socket.recv() for _ in texts] == [f"ada: {text}" for text in texts]
        socket.transport.write(b"\x81\xff" + (MIB + 1).to_bytes(8) + bytes(4))
        assert (await get_close(socket))[0] == 1009


async def test_one_caller_cannot_take_all_websockets(client: httpx.AsyncClient) -> None:
    async with AsyncExitStack() as sockets:
        with pytest.raises(InvalidStatus, match="429"):  # noqa: PT012
            for _ in range(120):
                await sockets.enter_async_context(open_socket(client, "/chat", ADA))
        assert await get_handshake_status(client, "/chat", GRACE) == 101
        assert (await client.get("/albums/")).is_success


@pytest.mark.parametrize("method", ["GET", "POST"])
async def test_a_websocket_handshake_with_a_body_is_refused(
    client: httpx.AsyncClient, method: str
) -> None:
    headers = {"Connection": "upgrade", "Upgrade": "websocket"}
    response = await client.request(
        method, "/chat", headers=headers, content=b"{}", timeout=WAIT_TIMEOUT_SECONDS
    )
    assert (response.status_code, response.headers["connection"]) == (400, "close")


async def test_a_message_that_never_ends_closes_its_websocket(client: httpx.AsyncClient) -> None:
    async with open_socket(client, "/chat", ADA) as socket:
        # Control frames between its fragments do not count towards its size.
        socket.transport.write(b"\x01\x80" + bytes(4) + (b"\x8a\xfd" + bytes(129)) * 17_000)
        assert (await get_close(socket))[0] == 1006


async def test_a_stalled_websocket_is_closed_and_shutdown_closes_the_others() -> None:
    routes, ended = APIRouter(), asyncio.Event()

    @routes.websocket("/feed")
    async def feed(websocket: WebSocket) -> None:
        await websocket.accept()
        await websocket.receive_text()
        try:
            while True:
                await websocket.send_bytes(bytes(100_000))
        finally:
            ended.set()

    async with AsyncExitStack() as sockets:
        async with serve_http(
            create_app("feeds", "", routes), replace(OPTIONS, body_timeout_seconds=0.1)
        ) as client:
            idle, stalled = [
                await sockets.enter_async_context(open_socket(client, "/feed", {}))
                for _ in range(2)
            ]
            await stalled.send("start")
            await asyncio.wait_for(ended.wait(), WAIT_TIMEOUT_SECONDS)
            stalled.transport.abort()
        assert (await get_close(idle))[0] == 1012
