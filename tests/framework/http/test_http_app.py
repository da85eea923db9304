"""Tests of the shared HTTP application: problem details, health probes, OpenAPI, tracing and metrics."""

import asyncio
import logging
from collections.abc import AsyncIterator, Iterator
from typing import Annotated, Any

import httpx
import pytest
import pytest_asyncio
from fastapi import APIRouter, Depends, FastAPI, Header, Query, Request, Response
from fastapi.responses import StreamingResponse
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode
from pydantic import BaseModel, ConfigDict, Field

from dockyard import Service
from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    OverloadedError,
    RejectedError,
    RequestInProgressError,
    UnavailableError,
)
from dockyard.http.app import create_admin_app, create_app
from dockyard.http.idempotency_header import idempotency_key
from dockyard.http.problem_details import PROBLEM_MEDIA_TYPE, Problem
from dockyard.process import lag_registry
from dockyard.telemetry import metrics, names
from dockyard.telemetry.tracing import save_context
from tests.support.fakes.manual_clock import ManualClock
from tests.support.socket_servers import serve_http
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

TRACE = "0af7651916cd43dd8448eb211c80319c"
SPAN = "b7ad6b7169203331"
KEY = {"Idempotency-Key": "8e03978e-40d5-43e8-bc93-6894a57f9324"}
SECRET = "the password is hunter2"

ERRORS: dict[str, DockyardError] = {
    "invalid": InvalidRequestError("zone must have two characters"),
    "not-found": NotFoundError("no such berth"),
    "rejected": RejectedError("the crane is taken", code="crane-taken", details={"crane": "7"}),
    "request-in-progress": RequestInProgressError(
        "the booking is in progress", retry_after_seconds=2.2
    ),
    "unavailable": UnavailableError("the database is unavailable", retry_after_seconds=7),
    "overloaded": OverloadedError("too many requests"),
    "in-doubt": InDoubtError("the response was lost"),
    "bug": DockyardError(SECRET),
}


class SampleRequestBody(BaseModel):
    model_config = ConfigDict(extra="forbid")
    ship: str = Field(min_length=1, max_length=20)
    metres: int = Field(ge=1)


class SampleResponseBody(BaseModel):
    ship: str
    key: str


def berths_router(body_read_ended: asyncio.Event) -> APIRouter:
    """Build the routes of a small example service that can succeed and fail in several ways."""
    routes = APIRouter(prefix="/v1", tags=["berths"])

    @routes.post("/berths", status_code=201, response_model=SampleResponseBody)
    async def book(
        berth: SampleRequestBody, key: Annotated[str, Depends(idempotency_key)]
    ) -> SampleResponseBody:
        return SampleResponseBody(ship=berth.ship, key=key)

    @routes.get("/berths")
    async def list_berths(limit: Annotated[int, Query(ge=1, le=10)] = 5) -> list[int]:
        return list(range(limit))

    @routes.get("/berths/{number}")
    async def show(number: str) -> dict[str, str]:
        with trace.get_tracer(__name__).start_as_current_span("find the berth"):
            return {"number": number, **save_context()}

    @routes.delete("/berths/{number}", status_code=204)
    async def delete_berth(number: str) -> None: ...

    @routes.get("/errors/{name}")
    async def fail(name: str) -> None:
        raise ERRORS[name]

    @routes.get("/crash")
    async def crash() -> None:
        raise RuntimeError(SECRET)

    @routes.get("/partial-response")
    async def fail_mid_response() -> Response:
        async def body() -> AsyncIterator[bytes]:
            yield b"half of"
            raise RuntimeError(SECRET)

        return StreamingResponse(body(), headers={"content-length": "100"})

    @routes.post("/slow-body")
    async def slow(request: Request) -> None:
        try:
            await request.body()
        finally:
            body_read_ended.set()

    return routes


class FakeReadinessCheck:
    """Fake readiness check for `/readyz` that fails while `is_ready` is false."""

    is_ready = True

    async def check(self) -> None:
        if not self.is_ready:
            raise UnavailableError("the database cannot be reached")


@pytest.fixture
def readiness() -> FakeReadinessCheck:
    return FakeReadinessCheck()


@pytest.fixture
def body_read_ended() -> asyncio.Event:
    return asyncio.Event()


@pytest.fixture
def app(readiness: FakeReadinessCheck, body_read_ended: asyncio.Event) -> FastAPI:
    return create_app("example", "Berths.", berths_router(body_read_ended), [readiness.check])


@pytest_asyncio.fixture
async def client(app: FastAPI) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://example"
    ) as http_client:
        yield http_client


@pytest_asyncio.fixture
async def admin_client() -> AsyncIterator[httpx.AsyncClient]:
    """Provide an in-process HTTP client for an example service's admin application (metrics and health probes)."""
    transport = httpx.ASGITransport(create_admin_app("example"))
    async with httpx.AsyncClient(transport=transport, base_url="http://example") as http_client:
        yield http_client


def parse_problem(response: httpx.Response) -> Problem:
    """Parse a problem details response, and assert that it has exactly the documented shape."""
    assert response.headers["content-type"] == PROBLEM_MEDIA_TYPE
    problem = Problem.model_validate_json(response.content)
    assert set(response.json()) <= set(Problem.model_fields)
    assert problem.status == response.status_code
    assert problem.type == f"/problems/{problem.code}"
    assert len(problem.trace_id) == 32 and int(problem.trace_id, 16)
    return problem


@pytest.mark.parametrize(
    ("name", "status", "code", "retry_after"),
    [
        ("invalid", 400, "invalid-request", None),
        ("not-found", 404, "not-found", None),
        ("rejected", 409, "crane-taken", None),
        ("request-in-progress", 409, "request-in-progress", "3"),
        ("unavailable", 503, "unavailable", "7"),
        ("overloaded", 429, "overloaded", "1"),
        ("in-doubt", 504, "in-doubt", None),
    ],
)
async def test_error_is_returned_as_problem_details(
    client: httpx.AsyncClient, name: str, status: int, code: str, retry_after: str | None
) -> None:
    response = await client.get(f"/v1/errors/{name}")
    problem = parse_problem(response)
    assert (problem.status, problem.code, problem.detail) == (status, code, ERRORS[name].message)
    assert problem.instance == f"/v1/errors/{name}"
    assert problem.details == dict(ERRORS[name].details)
    assert response.headers.get("retry-after") == retry_after


@pytest.mark.parametrize("path", ["/v1/crash", "/v1/errors/bug"])
async def test_internal_error_is_masked_and_logged_once(
    app: FastAPI, caplog: pytest.LogCaptureFixture, path: str
) -> None:
    async with serve_http(app) as client:
        response = await client.get(path)
    problem = parse_problem(response)
    assert (problem.status, problem.code) == (500, "internal")
    assert "hunter2" not in response.text and "Traceback" not in response.text
    errors = [record for record in caplog.records if record.levelno >= logging.ERROR]
    assert [record.getMessage() for record in errors] == ["HTTP request failed"]
    assert errors[0].exc_info and SECRET in str(errors[0].exc_info[1])


async def test_error_during_a_response_closes_the_connection(
    app: FastAPI, caplog: pytest.LogCaptureFixture
) -> None:
    async with serve_http(app) as client:
        with pytest.raises(httpx.RemoteProtocolError):
            await client.get("/v1/partial-response")
        assert (await client.get("/healthz")).status_code == 200
    tracebacks = [record for record in caplog.records if record.exc_info]
    assert len(tracebacks) == 1 and SECRET in caplog.text


async def test_client_disconnect_is_not_logged_as_an_error(
    app: FastAPI, body_read_ended: asyncio.Event, caplog: pytest.LogCaptureFixture
) -> None:
    async with serve_http(app) as client:
        url = client.base_url
        _, writer = await asyncio.open_connection(url.host, url.port)
        writer.write(
            b"POST /v1/slow-body HTTP/1.1\r\nHost: example\r\nContent-Length: 100\r\n\r\nhalf of"
        )
        await writer.drain()
        writer.close()
        await asyncio.wait_for(body_read_ended.wait(), WAIT_TIMEOUT_SECONDS)
        await client.get("/healthz")
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []


async def test_unknown_path_returns_a_404_problem(client: httpx.AsyncClient) -> None:
    problem = parse_problem(await client.get("/v1/no such/path"))
    assert (problem.status, problem.code, problem.instance) == (
        404,
        "no-such-path",
        "/v1/no%20such/path",
    )


@pytest.mark.parametrize(
    ("path", "allowed"),
    [
        ("/v1/berths", {"GET", "HEAD", "POST", "OPTIONS"}),
        ("/v1/berths/7", {"GET", "HEAD", "DELETE", "OPTIONS"}),
        ("/v1/slow-body", {"POST", "OPTIONS"}),
        ("/healthz", {"GET", "HEAD", "OPTIONS"}),
    ],
)
async def test_unsupported_method_returns_405_with_an_allow_header(
    client: httpx.AsyncClient, path: str, allowed: set[str]
) -> None:
    response = await client.put(path)
    assert parse_problem(response).status == 405
    assert set(response.headers["allow"].split(", ")) == allowed
    options_response = await client.options(path)
    assert (options_response.status_code, options_response.content) == (204, b"")
    assert options_response.headers["allow"] == response.headers["allow"]


async def test_every_invalid_field_is_reported(client: httpx.AsyncClient) -> None:
    invalid_body = {"ship": "", "metres": 0, "a/b~c": 1}
    problem = parse_problem(await client.post("/v1/berths", json=invalid_body, headers=KEY))
    assert (problem.status, problem.code) == (422, "invalid-request")
    assert {error.pointer for error in problem.errors} == {
        "/body/ship",
        "/body/metres",
        "/body/a~1b~0c",
    }
    problem = parse_problem(await client.get("/v1/berths", params={"limit": 99}))
    assert [error.pointer for error in problem.errors] == ["/query/limit"]


@pytest.mark.parametrize(
    ("field", "status", "pointers"),
    [
        ("ships.0.name", 422, ["/body/ships/0/name"]),
        ("pier", 422, ["/path/pier"]),
        ("days.1", 422, ["/query/days/1"]),
        ("after", 422, ["/header/Tide-After"]),
        ("key", 422, ["/body/key"]),
        ("", 400, []),
    ],
)
async def test_a_field_that_a_route_refuses_is_reported_with_its_place(
    app: FastAPI, client: httpx.AsyncClient, field: str, status: int, pointers: list[str]
) -> None:
    @app.post("/piers/{pier}", dependencies=[Depends(idempotency_key)])
    async def moor(
        pier: str,
        days: Annotated[list[int], Query()],
        after: Annotated[str, Header(alias="Tide-After")] = "",
    ) -> None:
        raise InvalidRequestError("it does not fit", code="no-fit", fields={field: "must fit"})

    problem = parse_problem(await client.post("/piers/north?days=1&days=2", headers=KEY))

    assert (problem.status, problem.code, problem.detail) == (status, "no-fit", "it does not fit")
    assert [(error.pointer, error.detail) for error in problem.errors] == [
        (item, "must fit") for item in pointers
    ]


async def test_number_of_field_errors_is_limited(client: httpx.AsyncClient) -> None:
    invalid_body = {f"field-{number}": 1 for number in range(1000)}
    assert (
        len(parse_problem(await client.post("/v1/berths", json=invalid_body, headers=KEY)).errors)
        <= 20
    )


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        ({}, "idempotency-key-missing"),
        ({"Idempotency-Key": ""}, "idempotency-key-invalid"),
        ({"Idempotency-Key": "k" * 256}, "idempotency-key-invalid"),
        ({"Idempotency-Key": "two words"}, "idempotency-key-invalid"),
        ({"Idempotency-Key": "schlüssel".encode()}, "idempotency-key-invalid"),
    ],
)
async def test_a_write_needs_a_usable_idempotency_key(
    client: httpx.AsyncClient, headers: dict[str, Any], code: str
) -> None:
    problem = parse_problem(
        await client.post("/v1/berths", json={"ship": "Ada", "metres": 40}, headers=headers)
    )
    assert (problem.status, problem.code) == (400, code)


async def test_idempotency_key_of_maximum_length_is_accepted(client: httpx.AsyncClient) -> None:
    headers = {"Idempotency-Key": "k" * 255}
    response = await client.post("/v1/berths", json={"ship": "Ada", "metres": 40}, headers=headers)
    assert response.json()["key"] == "k" * 255


async def test_failing_check_affects_readiness_but_not_liveness(
    client: httpx.AsyncClient, readiness: FakeReadinessCheck
) -> None:
    assert (await client.get("/readyz")).status_code == 200
    readiness.is_ready = False
    response = await client.get("/readyz")
    assert parse_problem(response).detail == "the database cannot be reached"
    assert response.status_code == 503 and response.headers["retry-after"] == "1"
    assert (await client.get("/healthz")).status_code == 200


async def test_readiness_lists_stalled_components_without_failing(
    client: httpx.AsyncClient,
) -> None:
    clock = ManualClock()
    lag_registry.report_lag("test consumer", 5.0, clock)
    assert "test consumer" not in (await client.get("/readyz")).json()["stalled"]
    clock.advance(55)
    response = await client.get("/readyz")
    assert (response.status_code, response.json()["stalled"]["test consumer"]) == (200, 60.0)
    lag_registry.report_lag("test consumer", 0, clock)


# HEAD requests and unusual paths.


@pytest.mark.parametrize(
    "path",
    [
        "/",
        "/docs",
        "/problems/not-found",
        "/docs/swagger-ui.css",
        "/openapi.json",
        "/healthz",
        "/v1/berths",
    ],
)
async def test_head_is_get_without_the_body(app: FastAPI, path: str) -> None:
    async with serve_http(app) as client:
        get_response = await client.get(path, headers={"Connection": "close"})
        url = client.base_url
        reader, writer = await asyncio.open_connection(url.host, url.port)
        writer.write(f"HEAD {path} HTTP/1.1\r\nHost: example\r\nConnection: close\r\n\r\n".encode())
        headers, _, body = (await asyncio.wait_for(reader.read(), WAIT_TIMEOUT_SECONDS)).partition(
            b"\r\n\r\n"
        )
        writer.close()
    status, *lines = headers.decode().split("\r\n")
    assert status == "HTTP/1.1 200 OK" and body == b""
    head_headers = {
        name.lower(): value for name, _, value in (line.partition(": ") for line in lines)
    }
    assert {**head_headers, "date": ""} == {**get_response.headers, "date": ""}


async def test_head_is_rejected_on_a_path_without_get(client: httpx.AsyncClient) -> None:
    response = await client.head("/v1/slow-body")
    assert (response.status_code, response.headers["allow"]) == (405, "POST, OPTIONS")
    assert (await client.head("/v1/nowhere")).status_code == 404


async def test_head_is_counted_with_its_own_method_and_route(client: httpx.AsyncClient) -> None:
    await client.head("/v1/berths/7")
    labels = {"method": "HEAD", "route": "/v1/berths/{number}", "status": "200"}
    assert metrics.REGISTRY.get_sample_value(f"{names.METRIC_HTTP_REQUESTS}_total", labels)


async def test_trailing_slash_never_redirects_to_a_foreign_host(app: FastAPI) -> None:
    async with serve_http(app) as client:
        response = await client.get("/v1/berths/", headers={"Host": "elsewhere.example"})
    assert (response.status_code, response.headers["content-type"]) == (400, PROBLEM_MEDIA_TYPE)
    assert "location" not in response.headers and "elsewhere" not in response.text


@pytest.mark.parametrize(
    "path",
    ["//", "/%00", "/%ff", "/v1", "/v1//berths", "/..%2f..%2fetc%2fpasswd", "/" + "a" * 5000],
)
async def test_unusual_path_returns_a_404_problem_for_every_method(
    client: httpx.AsyncClient, path: str
) -> None:
    for method in ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"):
        response = await client.request(method, f"http://example{path}")
        assert (response.status_code, response.headers["content-type"]) == (
            404,
            PROBLEM_MEDIA_TYPE,
        ), method


# OpenAPI document.


@pytest.mark.parametrize(
    ("method", "path", "statuses"),
    [
        ("get", "/healthz", "200 500"),
        ("get", "/readyz", "200 429 500 503"),
        ("get", "/v1/berths", "200 400 422 429 500 503"),
        ("get", "/v1/berths/{number}", "200 400 404 422 429 500 503"),
        ("post", "/v1/berths", "201 400 409 413 415 422 429 500 503 504"),
        ("delete", "/v1/berths/{number}", "204 400 404 409 422 429 500 503 504"),
    ],
)
async def test_openapi_lists_every_status_of_an_operation(
    client: httpx.AsyncClient, method: str, path: str, statuses: str
) -> None:
    document = (await client.get("/openapi.json")).json()
    assert document["openapi"].startswith("3.1")
    responses = document["paths"][path][method]["responses"]
    assert list(responses) == statuses.split()
    for status in {*responses} - {"200", "201", "204"}:
        assert responses[status]["content"] == {
            PROBLEM_MEDIA_TYPE: {"schema": {"$ref": "#/components/schemas/Problem"}}
        }
        required = responses[status].get("headers", {}).get("Retry-After", {}).get("required")
        assert required == {"429": True, "503": True, "409": False, "504": False}.get(status)
    assert set(document["components"]["schemas"]["Problem"]["properties"]) == set(
        Problem.model_fields
    )
    assert "HTTPValidationError" not in document["components"]["schemas"]


def list_groups(app: FastAPI) -> list[str]:
    """Return the groups of an application's operations in the order in which Swagger UI shows them."""
    document = app.openapi()
    declared = [tag["name"] for tag in document.get("tags", ())]
    operations = [
        operation for methods in document["paths"].values() for operation in methods.values()
    ]
    used = [tag for operation in operations for tag in operation.get("tags", ["default"])]
    return list(dict.fromkeys([*declared, *used]))


def test_docs_begin_with_the_routes_of_the_application() -> None:
    service = Service("harbour")
    service.erasure()  # A service with an action has the route of the audit trail.
    service.app.get("/tides")(lambda: None)
    service.app.include_router(berths_router(asyncio.Event()))
    service.admin_app.get("/cranes", tags=["cranes"])(lambda: None)

    assert list_groups(service.app) == ["default", "berths", "audit trail", "monitoring"]
    assert list_groups(service.admin_app) == ["cranes", "messages", "timers", "monitoring"]


async def test_every_openapi_reference_resolves(client: httpx.AsyncClient) -> None:
    document = (await client.get("/openapi.json")).json()

    def references(node: object) -> Iterator[str]:
        if isinstance(node, dict):
            if isinstance(node.get("$ref"), str):
                yield node["$ref"]
            for value in node.values():
                yield from references(value)
        elif isinstance(node, list):
            for value in node:
                yield from references(value)

    found = set(references(document))
    assert found >= {"#/components/schemas/Problem", "#/components/schemas/FieldProblem"}
    for reference in found:
        node = document
        for part in reference.removeprefix("#/").split("/"):
            node = node[part]


async def test_openapi_marks_large_integers_as_int64(client: httpx.AsyncClient) -> None:
    document = (await client.get("/openapi.json")).json()
    assert (
        document["components"]["schemas"]["SampleRequestBody"]["properties"]["metres"]["format"]
        == "int64"
    )
    (limit,) = document["paths"]["/v1/berths"]["get"]["parameters"]
    assert "format" not in limit["schema"]


async def test_openapi_describes_the_idempotency_key(client: httpx.AsyncClient) -> None:
    document = (await client.get("/openapi.json")).json()
    (key,) = document["paths"]["/v1/berths"]["post"]["parameters"]
    assert (key["name"], key["in"], key["required"]) == ("Idempotency-Key", "header", True)
    assert (key["schema"]["minLength"], key["schema"]["maxLength"]) == (1, 255)


# Traces and metrics.


async def test_incoming_trace_is_continued_or_a_new_one_is_started(
    client: httpx.AsyncClient,
) -> None:
    traceparent = f"00-{TRACE}-{SPAN}-01"
    response = await client.get("/v1/berths/7", headers={"traceparent": traceparent})
    assert response.json()["traceparent"][3:35] == TRACE
    new_traceparent = (await client.get("/v1/berths/7")).json()["traceparent"]
    assert len(new_traceparent) == 55 and TRACE not in new_traceparent
    assert (
        parse_problem(await client.get("/nowhere", headers={"traceparent": traceparent})).trace_id
        == TRACE
    )


async def test_tracestate_and_baggage_are_propagated_unless_malformed(
    client: httpx.AsyncClient,
) -> None:
    baggage = ",".join(f"k{number}=".ljust(127, "v") for number in range(64))
    lines = [
        ("traceparent", f"00-{TRACE}-{SPAN}-01"),
        ("tracestate", "a=1"),
        ("baggage", baggage),
        ("tracestate", "b=2"),
    ]
    seen = (await client.get("/v1/berths/7", headers=lines)).json()
    assert (seen["tracestate"], seen["baggage"]) == ("a=1,b=2", baggage)
    traceparent = f"00-{TRACE}-{SPAN}-01"
    malformed = [
        (b"traceparent", traceparent.encode()),
        (b"tracestate", b"?"),
        (b"baggage", b"\xe9"),
    ]
    seen = (await client.get("/v1/berths/7", headers=malformed)).json()
    assert seen["traceparent"][3:35] == TRACE and not seen.keys() & {"tracestate", "baggage"}


async def test_server_span_links_the_client_span_to_handler_spans(
    client: httpx.AsyncClient, spans: InMemorySpanExporter
) -> None:
    await client.get("/v1/berths/7", headers={"traceparent": f"00-{TRACE}-{SPAN}-01"})
    inner, outer = spans.get_finished_spans()
    assert (inner.name, outer.name) == ("find the berth", "GET /v1/berths/{number}")
    assert parent_span_id(outer) == int(SPAN, 16) and parent_span_id(inner) == outer.context.span_id
    assert outer.context.trace_id == inner.context.trace_id == int(TRACE, 16)
    assert outer.kind is SpanKind.SERVER


def parent_span_id(span: ReadableSpan) -> int:
    assert span.parent is not None
    return span.parent.span_id


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/v1/crash", StatusCode.ERROR),
        ("/v1/errors/unavailable", StatusCode.ERROR),
        ("/nowhere", StatusCode.UNSET),
    ],
)
async def test_only_server_errors_fail_the_span(
    client: httpx.AsyncClient, spans: InMemorySpanExporter, path: str, status: StatusCode
) -> None:
    await client.get(path)
    (span,) = spans.get_finished_spans()
    assert span.status.status_code is status


async def test_unsampled_request_creates_no_span(
    client: httpx.AsyncClient, spans: InMemorySpanExporter
) -> None:
    assert (
        await client.get("/v1/berths/7", headers={"traceparent": f"00-{TRACE}-{SPAN}-00"})
    ).status_code == 200
    assert spans.get_finished_spans() == ()


async def test_metrics_are_served_only_by_the_admin_app(
    client: httpx.AsyncClient, admin_client: httpx.AsyncClient
) -> None:
    assert (await client.get("/metrics")).status_code == 404
    assert "/metrics" not in (await client.get("/openapi.json")).json()["paths"]
    assert "/metrics" in (await admin_client.get("/openapi.json")).json()["paths"]
    for path in ("/healthz", "/readyz"):
        assert [
            (await http_client.get(path)).status_code for http_client in (client, admin_client)
        ] == [200, 200]


async def test_probes_and_scrapes_are_not_traced(
    admin_client: httpx.AsyncClient, spans: InMemorySpanExporter
) -> None:
    for path in ("/healthz", "/readyz", "/metrics"):
        assert (
            await admin_client.get(path, headers={"traceparent": f"00-{TRACE}-{SPAN}-01"})
        ).status_code == 200
    assert spans.get_finished_spans() == ()


async def test_request_counters_exist_before_the_first_request(app: FastAPI) -> None:
    for status in ("201", "500", "503"):
        labels = {"method": "POST", "route": "/v1/berths", "status": status}
        assert (
            metrics.REGISTRY.get_sample_value(f"{names.METRIC_HTTP_REQUESTS}_total", labels)
            is not None
        )


async def test_metric_label_cardinality_is_bounded(
    client: httpx.AsyncClient, admin_client: httpx.AsyncClient
) -> None:
    def labels(text: str) -> set[str]:
        return {
            line.partition("}")[0]
            for line in text.splitlines()
            if line.startswith(names.METRIC_HTTP_REQUESTS)
        }

    for method, path in (("GET", "/v1/berths/0"), ("GET", "/nowhere/0"), ("BREW0", "/v1/berths/0")):
        await client.request(method, path)
    before = labels((await admin_client.get("/metrics")).text)
    for number in range(1, 20):
        await client.get(f"/v1/berths/{number}")
        await client.get(f"/nowhere/{number}")
        await client.request(f"BREW{number}", "/v1/berths/0")
    response = await admin_client.get("/metrics")
    assert labels(response.text) - before <= {
        label for label in labels(response.text) if 'route="/metrics"' in label
    }
    assert (
        'dockyard_http_request_duration_seconds_bucket{le="+Inf",method="GET",route="/v1/berths/{number}"}'
        in response.text
    )
    assert response.headers["content-type"].startswith("text/plain; version=0.0.4")
