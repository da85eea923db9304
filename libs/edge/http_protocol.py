"""What reaches the HTTP server before any route: bytes that may be no request, no end of one, or one that never ends.

Uvicorn's own protocol reads headers of any length, waits for ever for the rest of a request and for whoever does not
read the answer, and answers what it cannot parse in plain text.
"""

import asyncio
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, cast
from urllib.parse import unquote

import httptools
from starlette.responses import Response
from starlette.types import Scope
from uvicorn._types import ASGI3Application
from uvicorn.protocols.http.flow_control import HIGH_WATER_LIMIT
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol, RequestResponseCycle

from libs.edge.admission import Admission
from libs.edge.http_headers import UNREADABLE, settle
from libs.edge.problems import TOO_LARGE, problem_response
from libs.edge.unfinished_requests import Unfinished
from libs.edge.unread_answers import Unread
from libs.edge.whole_answers import HeadWithBody
from libs.kernel.errors import Invalid
from libs.runtime.request_context import REQUEST, Caller, RequestContext
from libs.telemetry import metrics

# The request line and all fields together. Ours have less than 1 KiB; a browser sends 8 KiB of cookies at most.
HEAD_BYTES_MAX = 32 * 1024
# To the first byte of a new connection, and from the first byte of a request to the empty line behind its headers.
HEAD_SECONDS_MAX = 10.0
# A catalogue page of 1,000 products has about 150 KiB, and nothing that is sent here has more.
BODY_BYTES_MAX = 256 * 1024
# Of a body that is read before its request is admitted. The largest order has 10 KiB.
EARLY_BODY_BYTES_MAX = 16 * 1024
# From the empty line to the last byte of the body.
BODY_SECONDS_MAX = 30.0
# Connections that owe a part of a request. A process that gets no more than 1,024 descriptors needs others too.
UNFINISHED_MAX = 800
# Who was refused while still sending has this long to read why: a connection closed at once would lose the answer.
PARTING_SECONDS = 1.0
# Connections on which nobody owes anybody anything. Who has been silent the longest makes room for others; where there
# is room he may stay for so long.
IDLE_MAX = 2_000
IDLE_SECONDS_MAX = 75
# Requests of one connection that wait for the answers to earlier ones, and those of all; each takes some KiB.
WAITING_MAX = 1_000
ALL_WAITING_MAX = 2_000
# Without taking a byte of an answer. A slow network shows as pauses of some seconds, because the system passes on much
# at once.
UNREAD_SECONDS_MAX = 30.0
# Of all callers' answers together; the largest one has about 2 MiB.
UNREAD_BYTES_MAX = 64 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class Patience:
    """How long a server waits for the rest of a request and for who reads an answer, and for how many at once."""

    head_seconds: float = HEAD_SECONDS_MAX
    body_seconds: float = BODY_SECONDS_MAX
    unfinished_max: int = UNFINISHED_MAX
    unread_seconds: float = UNREAD_SECONDS_MAX
    unread_bytes_max: int = UNREAD_BYTES_MAX
    waiting_max: int = WAITING_MAX
    all_waiting_max: int = ALL_WAITING_MAX
    idle_max: int = IDLE_MAX


ORDINARY = Patience()
# For a request on a connection that is being closed: it is read and forgotten.
UNHEARD = (Response(), False)


class _TooLarge(Exception):
    """The body has more than BODY_BYTES_MAX."""


class _Waiting:
    """Requests of all connections of one server that wait for the answers to earlier ones."""

    count = 0


class _Part(Enum):
    """What of a request is still to come."""

    NOTHING = auto()
    HEAD = auto()
    BODY = auto()


def http_protocol(patience: Patience = ORDINARY, admission: Admission | None = None) -> type[asyncio.Protocol]:
    """The protocol of one server: its connections share one patience, and one door."""

    class Served(HttpProtocol):
        unfinished = Unfinished(patience.unfinished_max)
        idle = Unfinished(patience.idle_max)
        waiting = _Waiting()
        unread = Unread(patience.unread_seconds, patience.unread_bytes_max)

    Served.patience = patience
    Served.admission = admission
    return Served


class HttpProtocol(HttpToolsProtocol):
    """Uvicorn's, with limits in bytes, time and number, and a problem document for whatever is refused."""

    patience: Patience
    unfinished: Unfinished
    idle: Unfinished
    waiting: _Waiting
    unread: Unread
    admission: Admission | None = None
    # Each request that begins from now on is the last of its connection.
    parts = False

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._application = self.admission.around(self.app) if self.admission else self.app
        self._awaited = _Part.NOTHING
        # How many bytes in a row were neither body nor the end of anything: headers, mostly, but also trailers, the
        # extensions of chunks and empty lines. The parser keeps those it has not seen the end of, and copies them for
        # each piece that comes.
        self._line_bytes = 0
        self._piece_bytes = 0
        self._body_bytes = 0
        self._without_upgrade = b""
        self._refused = False
        # The refusal is written: nothing is left to be said.
        self._parted = False
        # What a request is answered that is not admitted, once it is read, and whether the connection goes on then.
        self._turned_away: tuple[Response, bool] | None = None
        # The body so far of a request that is admitted, or not, when all of it is there.
        self._early_body: bytearray | None = None
        self._has_asked = False
        # How many of its requests wait, as far as the others know.
        self._waiting = 0
        # The next one begins when more of the last answer was taken.
        self._is_held = False
        # How many were turned away by what is being read.
        self._turned_away_now = 0
        self._caller = Caller()
        self._extensions: dict[str, Any] = {REQUEST: RequestContext(caller=self._caller)}

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]  # as uvicorn's own
        super().connection_made(transport)
        self.unfinished.expect(self, self.patience.head_seconds)
        self.unread.watch(transport, self.loop)

    def connection_lost(self, exc: Exception | None) -> None:
        self.unfinished.forget(self)
        self.idle.forget(self)
        self.unread.forget(self.transport)
        self.pipeline.clear()
        self._count_waiting()
        self._caller.has_left = True
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        if self._refused:
            # What is not read costs nothing, and the sender notices.
            self.transport.pause_reading()
            return
        before = self._awaited
        rest = memoryview(data)
        while rest and not self._refused:
            rest = rest[self._parse(rest[: HEAD_BYTES_MAX - self._line_bytes]) :]
        if self._turned_away_now > 1:
            # Others have their turn before more is read, and who does not read his answers asks no more.
            self.flow.pause_reading()
            self.loop.call_soon(self._read_on)
        self._turned_away_now = 0
        if self._parted:
            self.unfinished.expect(self, PARTING_SECONDS)
        elif not self._refused:
            self._expect_more(before)

    def _read_on(self) -> None:
        if not (self.flow.write_paused or self.pipeline or self.transport.is_closing()):
            self.flow.resume_reading()

    def pause_writing(self) -> None:
        super().pause_writing()
        # Who does not take his answers asks no more.
        self.flow.pause_reading()

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._is_held:
            self._begin_next()
        self._read_on()

    def shutdown(self) -> None:
        if self._early_body is not None:
            self.parts = True
        elif self._turned_away is None:
            super().shutdown()
        else:
            self._turned_away = (self._turned_away[0], False)

    def on_response_complete(self) -> None:
        if self.pipeline and self.transport.get_write_buffer_size() > HIGH_WATER_LIMIT:
            # Another answer would wait beside what he has not taken of this one. Whether he takes it shows when it is
            # written, after this turn of the loop.
            self._is_held = True
            self.loop.call_soon(self._begin_next)
        else:
            self._go_on()

    def _begin_next(self) -> None:
        if self._is_held and not self.flow.write_paused:
            self._is_held = False
            self._go_on()

    def _go_on(self) -> None:
        super().on_response_complete()
        self._count_waiting()
        if self.pipeline or self.flow.write_paused:
            # Who has asked for so much already is answered first, and takes his answers.
            self.flow.pause_reading()
        self._rest()

    def _count_waiting(self) -> None:
        self.waiting.count += len(self.pipeline) - self._waiting
        self._waiting = len(self.pipeline)

    def _rest(self) -> None:
        """Notes that nobody owes anything here, if it is so."""
        if self._awaited is _Part.NOTHING and self._all_answered():
            self.idle.expect(self, IDLE_SECONDS_MAX)

    def _parse(self, piece: memoryview) -> int:
        """How many of the bytes were parsed."""
        self._piece_bytes = parsed = len(piece)
        try:
            parsed = self._feed(piece)
        except httptools.HttpParserError as error:
            reason = error.__context__
            if isinstance(reason, Invalid):
                self._refuse(400, reason.code, reason.message)
            elif isinstance(reason, _TooLarge):
                self._refuse(413, TOO_LARGE, f"a body has at most {BODY_BYTES_MAX} bytes")
            else:
                self._refuse(400, UNREADABLE, "this is not a request as HTTP/1.1 has them")
            return parsed
        self._line_bytes += self._piece_bytes
        if self._line_bytes >= HEAD_BYTES_MAX:
            self._refuse(431, "headers-too-large", f"a request has at most {HEAD_BYTES_MAX} bytes before its body")
        return parsed

    def _feed(self, piece: memoryview) -> int:
        try:
            self.parser.feed_data(piece)
        except httptools.HttpParserUpgrade as upgrade:
            # The parser takes all that follows for another protocol, also the body. We speak none, so the request is
            # read once more without that wish (RFC 9110 §7.8); some clients have it by default, for HTTP/2. The parser
            # is a new one, because after `Connection: close` the old one reads nothing more.
            self.parser = httptools.HttpRequestParser(self)
            self.parser.set_dangerous_leniencies(lenient_data_after_close=True)
            self.parser.feed_data(self._without_upgrade)
            return int(upgrade.args[0])
        return len(piece)

    def _expect_more(self, before: _Part) -> None:
        if self._awaited is _Part.NOTHING:
            # A connection that never began a request keeps the time it was given at first.
            if self._has_asked:
                self.unfinished.forget(self)
                self._rest()
        elif self._awaited is before:
            self.unfinished.heard(self)
        else:
            head = self._awaited is _Part.HEAD
            self.unfinished.expect(self, self.patience.head_seconds if head else self.patience.body_seconds)

    def _progress(self) -> None:
        # The rest of the piece is not counted: where in it we are the parser does not tell.
        self._line_bytes = -self._piece_bytes

    def on_message_begin(self) -> None:
        self._unset_keepalive_if_required()
        self.idle.forget(self)
        self._awaited = _Part.HEAD
        self._body_bytes = 0
        super().on_message_begin()
        self.scope["extensions"] = self._extensions

    def on_headers_complete(self) -> None:
        version = self.parser.get_http_version()
        if self.parser.should_upgrade():
            self._without_upgrade = self._head_without_upgrade(version)
            return
        settle(self.headers, version)
        body_bytes = next((int(value) for name, value in self.headers if name == b"content-length"), 0)
        _check_size(body_bytes)
        if not self.url.startswith(b"/"):
            self.url = _with_path(self.url)
        is_next = self._all_answered()
        most = self.waiting.count >= self.patience.all_waiting_max or self._waiting >= self.patience.waiting_max
        if most and not is_next:
            raise Invalid("too many requests wait for their answers on this connection", code=UNREADABLE)
        self._has_asked = True
        admission = self._admission_now()
        if admission and 0 < body_bytes <= EARLY_BODY_BYTES_MAX and admission.wants_body(cast(Scope, self.scope)):
            self._early_body = bytearray()
        else:
            self._admit(admission)
        self._awaited = _Part.BODY
        self._progress()

    def _admission_now(self) -> Admission | None:
        """The admission, unless this request is asked about later; the scope has what it needs to know."""
        self.app = self._application
        if self.admission is None:
            return None
        if self.expect_100_continue or not self._all_answered():
            # He waits for leave to go on, or for his turn.
            self.app = self.admission.before(self._application)
            return None
        path = httptools.parse_url(self.url).path.decode("ascii")
        self.scope["method"] = self.parser.get_method().decode("ascii")
        self.scope["path"] = unquote(path) if "%" in path else path
        return self.admission

    def _admit(self, admission: Admission | None, body: bytes = b"") -> None:
        """Hands the request to the application, or notes what it is answered instead."""
        if self.transport.is_closing():
            self._turned_away = UNHEARD
        elif admission and (answer := admission.refusal(cast(Scope, self.scope), body)) is not None:
            keeps_alive = self.parser.get_http_version() != "1.0" and self.parser.should_keep_alive()
            self._turned_away = answer, keeps_alive and not self.parts
        else:
            self._begin(body)
        # What comes behind the body is no header (RFC 9110 §6.5.1), though the parser calls it one.
        self.headers = []

    def _begin(self, body: bytes) -> None:
        super().on_headers_complete()
        # A head that no body follows is not held back: the next answer could overtake it.
        if self.scope["method"] != "HEAD" and not self.expect_100_continue:
            self.cycle.transport = cast(asyncio.Transport, HeadWithBody(self.transport, self.loop))
        self._count_waiting()
        if self.parts:
            self.cycle.keep_alive = False
        if body:
            super().on_body(body)

    def _turn_away(self, answer: Response, keeps_alive: bool) -> None:
        if self.transport.is_closing():
            return
        self._turned_away_now += 1
        if keeps_alive:
            self._say(answer)
            self.on_response_complete()
        else:
            self._say(answer, (b"connection", b"close"))
            self.transport.close()

    def _head_without_upgrade(self, version: str) -> bytes:
        method = self.parser.get_method()
        if method == b"CONNECT":
            raise Invalid("this is no proxy", code=UNREADABLE)
        lines = [b"%b: %b\r\n" % line for line in self.headers if line[0] != b"upgrade"]
        return b"%b %b HTTP/%b\r\n%b\r\n" % (method, self.url, version.encode(), b"".join(lines))

    def on_body(self, body: bytes) -> None:
        # One in chunks does not say its size beforehand.
        self._body_bytes += len(body)
        _check_size(self._body_bytes)
        if self._early_body is not None:
            self._early_body += body
        elif self._turned_away is None:
            super().on_body(body)
        self._progress()

    def on_message_complete(self) -> None:
        if self.parser.should_upgrade():
            return
        if self._early_body is not None:
            body, self._early_body = bytes(self._early_body), None
            self._admit(self.admission, body)
        if self._turned_away is None:
            super().on_message_complete()
        else:
            answer, self._turned_away = self._turned_away, None
            self._turn_away(*answer)
        self._awaited = _Part.NOTHING
        self._progress()

    def is_listened_to(self) -> bool:
        # Once refused it is not read any more, and its time is over all the same.
        return self._refused or not self.flow.read_paused

    def give_up(self) -> None:
        """Ends the connection, which had its time; with a reason when it had begun to say something."""
        if self._refused or self._awaited is _Part.NOTHING:
            self.transport.close()
        else:
            self._refuse(408, "request-unfinished", "the rest of the request did not come in time")
            if self._parted:
                self.transport.close()

    def _refuse(self, status: int, code: str, detail: str) -> None:
        """Reads no further. Earlier requests are answered first, so that nobody takes this answer for theirs."""
        self._refused = True
        self.unfinished.forget(self)
        metrics.HTTP_REQUESTS.labels("_OTHER", "unmatched", status).inc()
        answer = problem_response(status, code, detail, "", headers={"Connection": "close"})
        in_body = self._awaited is _Part.BODY and self._turned_away is None and self._early_body is None
        if not in_body and self._all_answered():
            self._part_with(answer)
        elif not in_body:
            self.cycle.keep_alive = False
        elif self.pipeline:
            self.cycle.keep_alive = False
            self.pipeline[0] = (self.cycle, cast(ASGI3Application, answer))
        elif self.cycle.response_started:
            self.transport.close()
        else:
            # Its handler finds the caller gone, and what it says now goes nowhere.
            self.cycle.disconnected = True
            self.cycle.message_event.set()
            self._part_with(answer)

    def _all_answered(self) -> bool:
        # Uvicorn declares that there always is one, but before the first request there is none.
        last = cast(RequestResponseCycle | None, self.cycle)
        return last is None or last.response_complete

    def _part_with(self, answer: Response) -> None:
        self._say(answer)
        self.transport.write_eof()
        self._parted = True

    def _say(self, answer: Response, *more: tuple[bytes, bytes]) -> None:
        fields = (*self.server_state.default_headers, *answer.raw_headers, *more)
        head = b"".join(b"%b: %b\r\n" % field for field in fields)
        # Before the first request there is no scope, whatever uvicorn declares.
        scope = cast(Scope | None, self.scope)
        body = b"" if scope and scope.get("method") == "HEAD" else bytes(answer.body)
        self.transport.write(b"%b%b\r\n%b" % (STATUS_LINE[answer.status_code], head, body))


def _check_size(body_bytes: int) -> None:
    if body_bytes > BODY_BYTES_MAX:
        raise _TooLarge


def _with_path(target: bytes) -> bytes:
    """A whole address may end with its host, and means the root then (RFC 9112 §3.2.2)."""
    address = httptools.parse_url(target)
    if address.host and not address.path:
        return b"/" + (b"?" + address.query if address.query else b"")
    return target
