"""Test cases of unusual and malformed HTTP requests as raw bytes, each with its expected status codes."""

import json
from collections.abc import Mapping

from dockyard.http.limits import MAX_BODY_BYTES

# Maps a description to the bytes to send and the statuses expected on that connection.
RawHttpCases = Mapping[str, tuple[bytes, list[int]]]

HOST = b"Host: example"
JSON = b"Content-Type: application/json"
CHUNKED = b"Transfer-Encoding: chunked"
PIER_JSON = b'{"name":"north","metres":7}'


def get(
    target: bytes = b"/v1/piers/7",
    *lines: bytes,
    method: bytes = b"GET",
    version: bytes = b"HTTP/1.1",
) -> bytes:
    return b"\r\n".join((method + b" " + target + b" " + version, HOST, *lines, b"", b""))


def post(body: bytes, *lines: bytes, content_type: bytes = JSON) -> bytes:
    return (
        get(b"/v1/piers", content_type, b"Content-Length: %d" % len(body), *lines, method=b"POST")
        + body
    )


def chunked(body: bytes, *lines: bytes) -> bytes:
    return get(b"/v1/piers", JSON, CHUNKED, *lines, method=b"POST") + body


def request_head(*lines: bytes) -> bytes:
    return b"\r\n".join((*lines, b"", b""))


CHUNKED_PIER_JSON = b"%x\r\n%b\r\n0\r\n\r\n" % (len(PIER_JSON), PIER_JSON)
UPGRADE = (b"Connection: Upgrade", b"Upgrade: h2c")

HEADER_CASES: RawHttpCases = {
    "no version": (request_head(b"GET /v1/piers/7", HOST), [400]),
    "a TLS handshake": (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + bytes(64), [400]),
    "an unknown method": (get(method=b"FETCH"), [405]),
    "dot segments": (get(b"/v1/../../etc/passwd"), [404]),
    "an escaped slash": (get(b"/v1/piers/north%2Fsouth"), [404]),
    "an incomplete escape": (get(b"/v1/piers/%4"), [200]),
    "an escaped line break": (get(b"/v1/piers/%0d%0aSet-Cookie:%20a=b"), [200]),
    "escaped bytes that are not UTF-8": (get(b"/v1/piers/%ed%a0%80%ff"), [200]),
    "unescaped UTF-8": (get("/v1/piers/⚓".encode()), [400]),
    "a malformed query": (get(b"/v1/piers/7?&&==&?%&[]={}"), [200]),
    "OPTIONS *": (get(b"*", method=b"OPTIONS"), [404]),
    "no Host": (request_head(b"GET /v1/piers/7 HTTP/1.1"), [400]),
    "no Host in HTTP/1.0": (request_head(b"GET /v1/piers/7 HTTP/1.0"), [400]),
    "two Hosts": (get(b"/v1/piers/7", b"Host: elsewhere"), [400]),
    "a Host in UTF-8": (request_head(b"GET /v1/piers/7 HTTP/1.1", "Host: ⚓".encode()), [400]),
    "a space before the colon": (get(b"/v1/piers/7", b"Pier : north"), [400]),
    "every high byte in a value": (get(b"/v1/piers/7", b"Pier: " + bytes(range(128, 256))), [200]),
    "30,000 bytes of headers": (get(b"/v1/piers/7", b"Pier: " + b"a" * 30_000), [200]),
    "a malformed Accept": (get(b"/problems", b"Accept: ///;q=q,,"), [200]),
    "a malformed traceparent": (get(b"/v1/piers/7", b"traceparent: 00-zz-zz-zz"), [200]),
    "an upgrade with a body": (post(PIER_JSON, *UPGRADE), [201]),
    "an upgrade, then a request": (get(b"/v1/piers/7", *UPGRADE) + get(), [200, 200]),
}

FRAMING_CASES: RawHttpCases = {
    "two lengths": (post(PIER_JSON, b"Content-Length: 3"), [400]),
    "a length and chunks": (post(CHUNKED_PIER_JSON, CHUNKED), [400]),
    "a negative length": (get(b"/v1/piers", b"Content-Length: -1", method=b"POST"), [400]),
    "a length of 1 TB": (
        get(b"/v1/piers", JSON, b"Content-Length: 1000000000000", method=b"POST"),
        [413],
    ),
    "a GET with a body": (get(b"/v1/piers/7", b"Content-Length: 3") + b"abc", [200]),
    "no length and no chunks": (get(b"/v1/piers", JSON, method=b"POST"), [422]),
    "an unknown coding": (
        get(b"/v1/piers", b"Transfer-Encoding: xchunked", method=b"POST") + CHUNKED_PIER_JSON,
        [400],
    ),
    "one chunk per byte": (
        chunked(b"".join(b"1\r\n%c\r\n" % c for c in PIER_JSON) + b"0\r\n\r\n"),
        [201],
    ),
    "a non-numeric chunk size": (chunked(b"zz\r\nabc\r\n0\r\n\r\n"), [400]),
    "a trailer": (chunked(CHUNKED_PIER_JSON[:-2] + b"Pier: north\r\n\r\n"), [201]),
    "the largest body": (post(PIER_JSON.ljust(MAX_BODY_BYTES)), [201]),
    "pipelined requests": (
        post(PIER_JSON) + get() + chunked(CHUNKED_PIER_JSON) + get(),
        [201, 200, 201, 200],
    ),
}

BODY_CASES: RawHttpCases = {
    "60,000 nesting levels": (post(b"[" * 60_000), [400]),
    "5,000 unknown keys": (post(json.dumps({f"{n}": 1 for n in range(5_000)}).encode()), [400]),
    "a duplicate key": (post(b'{"name":"north","metres":7,"metres":8}'), [400]),
    "an unknown key": (post(b'{"name":"north","metres":7,"depth":8}'), [422]),
    "NaN": (post(b'{"name":"north","metres":NaN}'), [400]),
    "Infinity": (post(b'{"name":"north","metres":-Infinity}'), [400]),
    "1e999": (post(b'{"name":"north","metres":1e999}'), [400]),
    "a number of 5,000 digits": (post(b'{"name":"north","metres":%b}' % (b"9" * 5000)), [400]),
    "a lone surrogate": (post(b'{"name":"\\ud800","metres":7}'), [400]),
    "an escaped NUL in a string": (post(b'{"name":"\\u0000","metres":7}'), [201]),
    "an unescaped NUL": (post(b'{"name":"\0","metres":7}'), [400]),
    "a byte order mark": (post(b"\xef\xbb\xbf" + PIER_JSON), [400]),
    "UTF-16": (post(PIER_JSON.decode().encode("utf-16")), [400]),
    "UTF-32": (post(PIER_JSON.decode().encode("utf-32")), [400]),
    "Latin-1": (post('{"name":"é","metres":7}'.encode("latin-1")), [400]),
    "an empty body": (post(b""), [422]),
    "a space": (post(b" "), [400]),
    "null": (post(b"null"), [422]),
    "a list": (post(b"[]"), [422]),
    "a string": (post(b'"north"'), [422]),
    "truncated JSON": (post(PIER_JSON[:-1]), [400]),
    "two JSON documents": (post(PIER_JSON + PIER_JSON), [400]),
    "a trailing comma": (post(b'{"name":"north","metres":7,}'), [400]),
    "single quotes": (post(b"{'name':'north','metres':7}"), [400]),
    "a string for a number": (post(b'{"name":"north","metres":"7"}'), [422]),
    "no Content-Type": (post(PIER_JSON, content_type=b"Pier: north"), [415]),
    "text/plain": (post(PIER_JSON, content_type=b"Content-Type: text/plain"), [415]),
    "a form": (
        post(
            b"name=north&metres=7", content_type=b"Content-Type: application/x-www-form-urlencoded"
        ),
        [415],
    ),
    "a multipart form": (post(PIER_JSON, content_type=b"Content-Type: multipart/form-data"), [415]),
    "a malformed Content-Type": (post(PIER_JSON, content_type=b"Content-Type: ;;;/"), [415]),
    "another charset": (post(PIER_JSON, content_type=JSON + b"; charset=utf-7"), [201]),
    "two Content-Types": (post(PIER_JSON, b"Content-Type: text/plain"), [201]),
    "a false Content-Encoding": (post(PIER_JSON, b"Content-Encoding: gzip"), [201]),
}

CASE_GROUPS = {"headers": HEADER_CASES, "framing": FRAMING_CASES, "body": BODY_CASES}
