"""Any bytes may come to the port where a service speaks HTTP: each is answered or ended, and the next caller served."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Annotated, Any

import httptools
import httpx
import pytest
import uvloop
from fastapi import APIRouter, FastAPI, Request, Response
from pydantic import Field

from libs.edge.admission import MONOTONIC, Admission, Operation, Turn, waited_seconds
from libs.edge.bodies import BYTES_MAX, Body, Route
from libs.edge.http import create_app
from libs.edge.http_protocol import BODY_BYTES_MAX, HttpProtocol, Patience
from libs.edge.problems import PROBLEM, Problem
from libs.kernel.errors import Overloaded, TooOften
from tests.fakes.manual_clock import ManualClock
from tests.integration.edge.raw_requests import CUT, LONGEST, PIER, TABLES, Table, get, post
from tests.integration.edge.serving import serve_http
from tests.waiting import HANGS_SECONDS

HASTE = Patience(head_seconds=1.0, body_seconds=1.0)
# More than the systems on both sides keep for a caller that reads nothing.
WHALE_BYTES = 8_000_000
LOUD = b'{"name":"loud","metres":7}'


class Pier(Body):
    name: Annotated[str, Field(max_length=20)]
    metres: int


def piers() -> APIRouter:
    routes = APIRouter(prefix="/v1", route_class=Route)

    # As large as the server takes them: what is in a body is the route's to find out.
    @routes.post("/piers", status_code=201, max_body_size=BODY_BYTES_MAX)
    async def build(pier: Pier) -> int:
        return pier.metres

    @routes.post("/jetties", status_code=201)
    async def add(jetty: Pier) -> int:
        return jetty.metres

    @routes.get("/piers/{name}")
    async def show(name: str) -> str:
        return name

    @routes.get("/whales")
    async def sing() -> Response:
        return Response(b"a" * WHALE_BYTES)

    return routes


@pytest.fixture
def app() -> FastAPI:
    return create_app("faulty", "Piers.", piers())


class Answers:
    """The answers on one connection, as they come."""

    def __init__(self) -> None:
        self.statuses: list[int] = []
        self.whole = 0
        self.last = False
        self._parser = httptools.HttpResponseParser(self)

    def feed(self, data: bytes) -> None:
        self._parser.feed_data(data)

    def on_header(self, name: bytes, value: bytes) -> None:
        self.last = self.last or (name.lower(), value) == (b"connection", b"close")

    def on_headers_complete(self) -> None:
        self.statuses.append(self._parser.get_status_code())

    def on_message_complete(self) -> None:
        self.whole += 1


@asynccontextmanager
async def connected(client: httpx.AsyncClient) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    reader, writer = await asyncio.open_connection(client.base_url.host, client.base_url.port)
    try:
        yield reader, writer
    finally:
        writer.close()


async def answered(client: httpx.AsyncClient, sent: bytes, count: int) -> list[int]:
    """The statuses of so many answers; after the last one of a connection that is to end, it has ended."""
    answers = Answers()
    async with connected(client) as (reader, writer):
        writer.write(sent)
        try:
            while answers.whole < count or answers.last:
                async with asyncio.timeout(HANGS_SECONDS):
                    if not (data := await reader.read(65536)):
                        break
                answers.feed(data)
        except TimeoutError:
            return [*answers.statuses, -1]
    return answers.statuses


class Everywhere(dict[Operation, Callable[[], None]]):
    """No operation has room for anybody."""

    def get(self, operation: Operation, default: Any = None) -> Callable[[], None]:
        return _full


def _full() -> None:
    raise Overloaded("there are enough piers; come back later", retry_after_seconds=1.5)


class Loud:
    """The caller whose whole body is LOUD is to come back after a tenth of a second."""

    are_any = True

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.admission = Admission({}, impatient={("POST", "/v1/piers"): self}, monotonic=self.clock.monotonic)

    def caller(self, body: bytes) -> str:
        return "loud" if body == LOUD else ""

    def refusal(self, caller: str) -> TooOften | None:
        seconds = 0.1 - self.clock.monotonic()
        return TooOften("too many piers", retry_after_seconds=seconds) if caller and seconds > 0 else None


class Named:
    """A body with a name in it is a caller's, and none is impatient."""

    are_any = False

    def caller(self, body: bytes) -> str:
        return body.hex() if b"name" in body else ""

    def refusal(self, caller: str) -> None:
        return None


def in_turns(turn: Turn, path: str = "/v1/piers", monotonic: Callable[[], float] = MONOTONIC) -> Admission:
    return Admission({("POST", path): lambda: turn}, impatient={("POST", path): Named()}, monotonic=monotonic)


async def compared(app: FastAPI, table: Table, admission: Admission | None = None) -> None:
    found = {}
    async with serve_http(app, admission=admission) as client:
        for odd, (sent, statuses) in table.items():
            found[odd] = await answered(client, sent, len(statuses))
            assert (await client.get("/healthz")).status_code == 200, odd
    assert found == {odd: statuses for odd, (_, statuses) in table.items()}


# Here and below the loop is the one that services run on.
@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_whatever_is_sent_is_answered_and_so_is_the_next_caller(app: FastAPI, table: Table) -> None:
    uvloop.run(compared(app, table))


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_while_one_caller_is_impatient_all_others_are_answered_as_ever(app: FastAPI, table: Table) -> None:
    uvloop.run(compared(app, table, Loud().admission))


def test_an_impatient_caller_is_refused_until_the_moment_that_was_told(app: FastAPI) -> None:
    async def asked() -> None:
        loud = Loud()
        async with serve_http(app, admission=loud.admission) as client:
            assert await answered(client, post(LOUD) + post(LOUD) + post(PIER), 3) == [429, 429, 201]
            loud.clock.advance(0.1)
            assert await answered(client, post(LOUD), 1) == [201]

    uvloop.run(asked())


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_requests_that_wait_for_their_turn_are_answered_as_ever(app: FastAPI, table: Table) -> None:
    async def turn() -> None:
        called = asyncio.Event()
        asyncio.get_running_loop().call_soon(called.set)
        await asyncio.wait_for(called.wait(), HANGS_SECONDS)

    uvloop.run(compared(app, table, in_turns(turn)))


def test_a_request_knows_how_long_it_waited_and_one_that_waited_in_vain_keeps_its_connection(app: FastAPI) -> None:
    clock = ManualClock()

    @app.post("/v1/waits")
    async def waited(request: Request) -> float:
        return waited_seconds(request.scope)

    async def turn() -> None:
        clock.advance(2)

    async def in_vain() -> None:
        _full()

    async def asked() -> None:
        async with serve_http(app, admission=in_turns(turn, "/v1/waits", clock.monotonic)) as client:
            assert (await client.post("/v1/waits", content=PIER)).json() == 2
        async with serve_http(app, admission=in_turns(in_vain)) as client:
            assert await answered(client, post(PIER) + post(PIER), 2) == [429, 429]

    uvloop.run(asked())


def test_neither_half_a_request_nor_nobodys_nor_a_callers_second_takes_room_at_the_door(app: FastAPI) -> None:
    async def asked() -> None:
        waits, may = asyncio.Event(), asyncio.Event()

        async def room_for_one() -> None:
            if waits.is_set():
                _full()
            waits.set()
            await asyncio.wait_for(may.wait(), HANGS_SECONDS)

        async with serve_http(app, HASTE, in_turns(room_for_one)) as client, asyncio.TaskGroup() as group:
            first = group.create_task(answered(client, post(PIER), 1))
            await asyncio.wait_for(waits.wait(), HANGS_SECONDS)
            others = [await answered(client, one, 1) for one in (post(LOUD)[:-3], post(b"{}"), post(PIER), post(LOUD))]
            may.set()
        assert (first.result(), others) == ([201], [[408], [422], [201], [429]])

    uvloop.run(asked())


def test_a_body_that_is_to_name_its_caller_is_not_waited_for_for_ever(app: FastAPI) -> None:
    async def asked() -> list[int]:
        async with serve_http(app, HASTE, Loud().admission) as client:
            return await answered(client, post(PIER)[:-9], 1)

    assert uvloop.run(asked()) == [408]


@pytest.mark.parametrize("table", TABLES.values(), ids=TABLES)
def test_where_there_is_no_room_each_is_told_so_or_what_is_wrong(app: FastAPI, table: Table) -> None:
    async def turned_away() -> dict[str, list[int]]:
        async with serve_http(app, admission=Admission(Everywhere())) as client:
            # Who asks for leave to send his body is refused that.
            counts = {odd: 1 if statuses[0] == 100 else len(statuses) for odd, (_, statuses) in table.items()}
            return {odd: await answered(client, sent, counts[odd]) for odd, (sent, _) in table.items()}

    for odd, found in uvloop.run(turned_away()).items():
        welcome = table[odd][1]
        # What follows a refusal that is said already, and is no request, is told so too.
        assert found[len(welcome) :] in ([], [400]), odd
        assert all(now == 429 or now == before >= 400 for now, before in zip(found, welcome, strict=False)), odd


def test_of_many_requests_at_once_so_many_are_answered_as_may_wait(app: FastAPI) -> None:
    async def hasty() -> list[int]:
        async with serve_http(app, Patience(waiting_max=3)) as client:
            return await answered(client, get() * 10, 4)

    assert uvloop.run(hasty()) == [200] * 4


def test_requests_of_all_connections_wait_in_one_room(app: FastAPI) -> None:
    async def hasty() -> None:
        async with serve_http(app, Patience(all_waiting_max=3)) as client:
            async with connected(client) as (reader, writer):
                writer.write(get(b"/v1/whales") * 4)
                await reader.readuntil(b"\r\n\r\n")
                assert await answered(client, get() * 10, 2) == [200]
            # Once the server knows that this connection has ended there is room again.
            async with asyncio.timeout(HANGS_SECONDS / 4):
                while await answered(client, get() * 10, 4) != [200] * 4:
                    pass

    uvloop.run(hasty())


@pytest.mark.parametrize("together", [True, False])
def test_who_does_not_take_an_answer_has_no_other_one_made(together: bool) -> None:
    sung = 0
    routes = APIRouter(prefix="/v1")

    @routes.get("/whales")
    async def sing() -> Response:
        nonlocal sung
        sung += 1
        return Response(b"a" * WHALE_BYTES)

    async def asked() -> None:
        async with serve_http(create_app("pier", "Piers.", routes)) as client, connected(client) as (reader, writer):
            writer.write(get(b"/v1/whales") * (3 if together else 1))
            head = await reader.readuntil(b"\r\n\r\n")
            if not together:
                writer.write(get(b"/v1/whales") * 2)
            for _ in range(10):
                # Time enough to make more of them.
                assert (await client.get("/healthz")).status_code == 200
            assert (sung, head[:15]) == (1, b"HTTP/1.1 200 OK")
            await reader.readexactly(WHALE_BYTES)
            for _ in range(2):
                await reader.readuntil(b"\r\n\r\n")
                await reader.readexactly(WHALE_BYTES)

    uvloop.run(asked())
    assert sung == 3


def test_who_is_silent_the_longest_makes_room_for_others(app: FastAPI) -> None:
    """Each of them has been answered, and nobody owes anything."""

    async def many() -> None:
        async with AsyncExitStack() as stack, asyncio.timeout(HANGS_SECONDS / 4):
            client = await stack.enter_async_context(serve_http(app, Patience(idle_max=3)))
            callers = [await stack.enter_async_context(connected(client)) for _ in range(5)]
            for reader, writer in callers:
                writer.write(get())
                await reader.readuntil(b'"7"')
            for reader, _ in callers[:2]:
                assert await reader.read() == b"", "it has ended"
            for reader, writer in callers[2:]:
                writer.write(get())
                await reader.readuntil(b'"7"')

    uvloop.run(many())


def test_who_finds_no_room_is_told_when_to_come_back_and_may_ask_again_on_the_same_connection(app: FastAPI) -> None:
    async def asked() -> list[httpx.Response]:
        async with serve_http(app, HASTE, Admission(Everywhere())) as client:
            first = await client.post("/v1/piers", content=PIER)
            # Who comes later and says nothing is ended meanwhile.
            assert await all_said(client, b"") == b""
            answers = [first, await client.post("/v1/piers", content=PIER), await client.head("/v1/piers/7")]
            assert len({id(one.extensions["network_stream"]) for one in answers}) == 1
            return answers

    first, second, third = uvloop.run(asked())
    assert (first.status_code, first.headers["retry-after"]) == (429, "2")
    assert {"date", "content-type"} <= {*first.headers}
    problem = Problem.model_validate_json(first.content)
    assert (problem.code, problem.instance) == ("overloaded", "/v1/piers")
    assert (second.status_code, third.status_code, third.content) == (429, 429, b"")


def test_a_request_that_is_cut_off_ends_its_connection_and_no_other(app: FastAPI) -> None:
    async def cut() -> None:
        async with serve_http(app) as client:
            for sent in CUT.values():
                async with connected(client) as (reader, writer), asyncio.timeout(HANGS_SECONDS):
                    writer.write(sent)
                    writer.write_eof()
                    assert await reader.read() == b""
                assert (await client.get("/healthz")).status_code == 200

    uvloop.run(cut())


REFUSALS = {
    b"north\r\n\r\n": (400, "request-unreadable"),
    get(b"/v1/piers/7", b"Host: elsewhere"): (400, "request-unreadable"),
    post(PIER, b"Idempotency-Key: 1", b"Idempotency-Key: 2"): (400, "idempotency-key-invalid"),
    LONGEST.replace(b"Pier: ", b"Pier: a"): (431, "headers-too-large"),
    get()[:-2]: (408, "request-unfinished"),
    post(PIER)[:-9]: (408, "request-unfinished"),
}


async def all_said(client: httpx.AsyncClient, sent: bytes) -> bytes:
    """Everything that comes back until the server ends the connection."""
    async with connected(client) as (reader, writer), asyncio.timeout(HANGS_SECONDS):
        writer.write(sent)
        return await reader.read()


def test_a_refusal_is_a_problem_and_the_end(app: FastAPI) -> None:
    async def refused() -> list[bytes]:
        async with serve_http(app, HASTE) as client:
            return await asyncio.gather(*(all_said(client, sent) for sent in REFUSALS))

    for said, (status, code) in zip(uvloop.run(refused()), REFUSALS.values(), strict=True):
        head, _, body = said.partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 %d " % status)
        assert b"content-type: " + PROBLEM.encode() in head.lower()
        problem = Problem.model_validate_json(body)
        assert (problem.status, problem.code) == (status, code)


def test_a_route_takes_less_than_the_server_unless_it_says_so(app: FastAPI) -> None:
    async def answers() -> list[tuple[int, str]]:
        async with serve_http(app) as client:
            bodies = [PIER.ljust(size) for size in (BYTES_MAX, BYTES_MAX + 1)]
            headers = {"Content-Type": "application/json"}
            said = [await client.post("/v1/jetties", content=body, headers=headers) for body in bodies]
            return [(one.status_code, one.headers["content-type"]) for one in said]

    assert uvloop.run(answers()) == [(201, "application/json"), (413, PROBLEM)]


def test_who_says_nothing_hears_nothing(app: FastAPI) -> None:
    async def silent() -> bytes:
        async with serve_http(app, HASTE) as client:
            return await all_said(client, b"")

    assert uvloop.run(silent()) == b""


def test_200_slow_callers_keep_nobody_from_being_answered_and_the_first_of_them_make_room(app: FastAPI) -> None:
    async def crowded() -> list[bytes]:
        async with serve_http(app, Patience(unfinished_max=150)) as client, AsyncExitStack() as open_ones:
            slow = []
            for _ in range(200):
                reader, writer = await open_ones.enter_async_context(connected(client))
                writer.write(get()[:-2])
                slow.append(reader)
            for _ in range(20):
                assert (await client.get("/healthz")).status_code == 200
            async with asyncio.timeout(HANGS_SECONDS):
                # The client's own connection needed a place for a moment.
                ended = [await reader.read() for reader in slow[:50]]
            assert not any(reader.at_eof() for reader in slow[51:])
            return ended

    assert all(answer.startswith(b"HTTP/1.1 408 ") for answer in uvloop.run(crowded()))


def test_of_a_header_of_60_mb_less_than_one_is_taken(app: FastAPI, monkeypatch: pytest.MonkeyPatch) -> None:
    taken = 0
    receive = HttpProtocol.data_received

    def counted(protocol: HttpProtocol, data: bytes) -> None:
        nonlocal taken
        taken += len(data)
        receive(protocol, data)

    async def huge() -> None:
        async with serve_http(app) as client:
            assert await answered(client, get(b"/v1/piers/7", b"Pier: " + b"a" * 60_000_000), 1) == [431]

    monkeypatch.setattr(HttpProtocol, "data_received", counted)
    uvloop.run(huge())
    assert taken < 1_000_000


async def ended(caller: socket.socket) -> None:
    """Returns when the server has ended the connection: who does not read notices only by writing."""
    with suppress(ConnectionError):
        while True:
            await asyncio.get_running_loop().sock_sendall(caller, b"\r\n")
            await asyncio.sleep(0.01)


@pytest.mark.parametrize("more", [(), (b"Connection: close",)], ids=["kept alive", "the last"])
def test_who_does_not_read_the_answer_is_ended(app: FastAPI, more: tuple[bytes, ...]) -> None:
    async def deaf() -> None:
        loop = asyncio.get_running_loop()
        async with serve_http(app, Patience(unread_seconds=0.1)) as client:
            with socket.socket() as caller:
                caller.setblocking(False)
                caller.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
                await loop.sock_connect(caller, (client.base_url.host, client.base_url.port))
                await loop.sock_sendall(caller, get(b"/v1/whales", *more))
                async with asyncio.timeout(HANGS_SECONDS):
                    await ended(caller)
            assert len((await client.get("/v1/whales")).content) == WHALE_BYTES

    uvloop.run(deaf())
