"""Malformed variants of a valid HTTP request: each has one hostile value, in one place."""

import http.client
import json
from collections.abc import Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import quote, urlsplit

from tests.support.waiting import WAIT_TIMEOUT_SECONDS

TEXTS = (
    b"a\0b",
    b"\xff\xed\xa0\x80",
    "é²".encode(),
    b"9" * 30,
    b"9" * 5000,
    b"nan",
    b"-1",
    b"..",
    b"a\n",
    b"0000-00-00",
)
JSON_TEXTS = (
    *(
        '"a\\u0000"',
        '"\\ud800"',
        '"é²"',
        f'"{"9" * 5000}"',
        '"9999-12-31T23:59:59-23:59"',
        '{"\\u0000":1e999}',
        "null",
    ),
    *(
        "2147483648",
        "9223372036854775807",
        "9" * 400,
        "9" * 5000,
        "1e999",
        "1e308",
        "NaN",
        "-1",
        "[" * 5000 + "]" * 5000,
    ),
)
HEADERS = (
    "Authorization",
    "Content-Type",
    "Cookie",
    "Idempotency-Key",
    "Prefer",
    "baggage",
    "traceparent",
)
OTHER_HEADERS = (
    *(
        {"Host": host}
        for host in ("localhost:a", "localhost:99999", "localhost:\xb2", "localhost:[")
    ),
    {
        "Upgrade": "websocket",
        "Connection": "Upgrade",
        "Sec-WebSocket-Key": "A" * 22 + "==",
        "Sec-WebSocket-Version": "13",
    },
    dict.fromkeys(
        ("Accept", "Origin", "Priority", "Range", "X-Forwarded-For", "tracestate"),
        "bytes=\xb2-,u=\xb2",
    ),
)
BODIES = (
    b"",
    b"\xff",
    b"[]",
    b"\xef\xbb\xbf{}",
    "{}".encode("utf-16"),
    b'{"a":"\xff"}',
    b'{"a":' + b"[" * 20_000,
)
MEDIA_TYPES = (
    "application/json",
    "application/x-www-form-urlencoded",
    "multipart/form-data; boundary=a",
)
PLACEHOLDER = "<hostile>"


@dataclass(frozen=True)
class RawRequest:
    """A request with values that an ordinary client would refuse to send. `path` has its `{parameters}`."""

    method: str
    path: str
    parameters: Mapping[str, bytes] = field(default_factory=dict)
    query: Mapping[str, bytes] = field(default_factory=dict)
    headers: Mapping[str, str | bytes] = field(default_factory=dict)
    form: Mapping[str, bytes] = field(default_factory=dict)
    body: bytes = b""

    def send(self, url: str, key: str) -> int:
        """Return the status of the response. `key` is the default idempotency key."""
        path = self.path.format_map(
            {name: quote(value, safe="") for name, value in self.parameters.items()}
        )
        media_type = "application/x-www-form-urlencoded" if self.form else "application/json"
        headers = {"Idempotency-Key": key, "Content-Type": media_type, **self.headers}
        with closing(
            http.client.HTTPConnection(urlsplit(url).netloc, timeout=WAIT_TIMEOUT_SECONDS)
        ) as connection:
            connection.request(
                self.method,
                f"{path}?{_encode(self.query)}",
                self.body or _encode(self.form),
                headers,
            )
            return connection.getresponse().status

    def with_hostile_values(self) -> Iterator[RawRequest]:
        for part in ("parameters", "query", "form"):
            for name in getattr(self, part):
                changes: list[Any] = [{part: {**getattr(self, part), name: text}} for text in TEXTS]
                yield from (replace(self, **change) for change in changes)
        if self.body:
            for template in map(json.dumps, _with_placeholder(json.loads(self.body))):
                yield from (
                    replace(self, body=template.replace(f'"{PLACEHOLDER}"', text).encode())
                    for text in JSON_TEXTS
                )

    def with_hostile_headers(self, *others: str) -> Iterator[RawRequest]:
        for name in dict.fromkeys([*HEADERS, *self.headers, *others]):
            valid = self.headers.get(name, "")
            suffixed = (
                [valid.encode() + suffix for suffix in (b"\xff", b"\xa0", b"=")]
                if isinstance(valid, str)
                else []
            )
            for text in (*suffixed, b"[\xb2", b"9" * 5000):
                yield replace(self, headers={**self.headers, name: text})
        for headers in OTHER_HEADERS:
            # uvicorn does not respond to a WebSocket handshake that has a body.
            if "Upgrade" not in headers or self.method == "GET":
                yield replace(self, headers={**self.headers, **headers})

    def with_hostile_bodies(self) -> Iterator[RawRequest]:
        for media_type in MEDIA_TYPES if self.method != "GET" else ():
            headers = {**self.headers, "Content-Type": media_type}
            yield from (replace(self, headers=headers, body=body) for body in BODIES)
        for hostile in self.form:
            # This is a lone surrogate in UTF-7.
            parts = (
                b'--a\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
                % (name.encode(), value)
                for name, value in {**self.form, hostile: self.form[hostile] + b"+2AA-"}.items()
            )
            headers = {
                **self.headers,
                "Content-Type": "multipart/form-data; boundary=a; charset=utf-7",
            }
            yield replace(self, headers=headers, body=b"".join(parts) + b"--a--\r\n")


def _encode(fields: Mapping[str, bytes]) -> str:
    return "&".join(f"{name}={quote(value, safe='')}" for name, value in fields.items() if value)


def _with_placeholder(value: Any) -> Iterator[Any]:
    """Yield a copy of a JSON value for each leaf, with the placeholder instead of that leaf."""
    if isinstance(value, dict) and value:
        yield from (
            {**value, key: changed} for key in value for changed in _with_placeholder(value[key])
        )
    elif isinstance(value, list) and value:
        yield from ([changed, *value[1:]] for changed in _with_placeholder(value[0]))
    else:
        yield PLACEHOLDER


def documented_requests(
    document: Mapping[str, Any], values: Mapping[str, Any]
) -> Iterator[tuple[RawRequest, list[str]]]:
    """Yield a plausible request for each operation of an OpenAPI document, and the names of its headers.

    `values` has valid values by the name of a parameter or field. Optional parameters are empty, which omits them.
    """

    def sample(schema: Mapping[str, Any], name: str = "") -> Any:
        if name in values:
            return values[name]
        if "$ref" in schema:
            return sample(document["components"]["schemas"][schema["$ref"].rpartition("/")[2]])
        if choices := schema.get("anyOf") or schema.get("oneOf"):
            return sample(choices[0])
        if "const" in schema or "default" in schema:
            return schema.get("const", schema.get("default"))
        if known := schema.get("examples") or schema.get("enum"):
            return known[0]
        if schema.get("type") == "array":
            return [sample(schema["items"])]
        by_type = {"string": "1", "integer": 1, "number": 1, "boolean": False}
        fields = {key: sample(item, key) for key, item in schema.get("properties", {}).items()}
        return by_type.get(schema.get("type", ""), fields)

    for path, operations in document["paths"].items():
        for method, operation in operations.items():
            found: dict[str, dict[str, bytes]] = {"path": {}, "query": {}, "header": {}}
            for item in operation.get("parameters", ()):
                value = str(sample(item["schema"], item["name"])) if item.get("required") else ""
                found[item["in"]][item["name"]] = value.encode()
            content = operation.get("requestBody", {}).get("content", {})
            body, form = (content.get(media_type) for media_type in MEDIA_TYPES[:2])
            request = RawRequest(
                method.upper(),
                path,
                found["path"],
                found["query"],
                form={name: str(value).encode() for name, value in sample(form["schema"]).items()}
                if form
                else {},
                body=json.dumps(sample(body["schema"])).encode() if body else b"",
            )
            yield request, [*found["header"]]
