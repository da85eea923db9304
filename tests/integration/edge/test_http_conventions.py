"""Tests of HTTP conventions that apply to every route: HEAD requests, trailing slashes and unusual paths."""

import asyncio
from collections.abc import AsyncIterator

import httpx
import pytest
import pytest_asyncio
from fastapi import APIRouter, FastAPI

from dockyard.http.app import create_app
from dockyard.http.problem_details import PROBLEM_MEDIA_TYPE
from dockyard.telemetry import metrics, names
from tests.integration.edge.servers import serve_http
from tests.waiting import WAIT_TIMEOUT_SECONDS

PAGES = ["/docs", "/problems", "/problems/out-of-stock"]


def piers_router() -> APIRouter:
    routes = APIRouter(prefix="/v1")

    @routes.get("/piers")
    async def list_piers() -> list[str]:
        return ["north", "south"]

    @routes.post("/piers")
    async def build() -> None: ...

    @routes.get("/piers/{name}")
    async def show(name: str) -> str:
        return name

    @routes.post("/storms")
    async def brew() -> None: ...

    return routes


@pytest.fixture
def app() -> FastAPI:
    return create_app("example", "Piers.", piers_router())


@pytest_asyncio.fixture
async def client(app: FastAPI) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://example") as http_client:
        yield http_client


@pytest.mark.parametrize(
    "path", ["/", *PAGES, "/docs/swagger-ui.css", "/openapi.json", "/healthz", "/v1/piers", "/v1/piers/7"]
)
async def test_head_is_get_without_the_body(app: FastAPI, path: str) -> None:
    async with serve_http(app) as client:
        get_response = await client.get(path, headers={"Connection": "close"})
        url = client.base_url
        reader, writer = await asyncio.open_connection(url.host, url.port)
        writer.write(f"HEAD {path} HTTP/1.1\r\nHost: example\r\nConnection: close\r\n\r\n".encode())
        headers, _, body = (await asyncio.wait_for(reader.read(), WAIT_TIMEOUT_SECONDS)).partition(b"\r\n\r\n")
        writer.close()
    status, *lines = headers.decode().split("\r\n")
    assert status == "HTTP/1.1 200 OK" and body == b""
    head_headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    assert {**head_headers, "date": ""} == {**get_response.headers, "date": ""}


async def test_head_is_rejected_on_a_path_without_get(client: httpx.AsyncClient) -> None:
    response = await client.head("/v1/storms")
    assert (response.status_code, response.headers["allow"]) == (405, "POST, OPTIONS")
    assert (await client.head("/v1/nowhere")).status_code == 404


async def test_head_is_counted_with_its_own_method_and_route(client: httpx.AsyncClient) -> None:
    await client.head("/v1/piers/7")
    labels = {"method": "HEAD", "route": "/v1/piers/{name}", "status": "200"}
    assert metrics.REGISTRY.get_sample_value(f"{names.METRIC_HTTP_REQUESTS}_total", labels)


@pytest.mark.parametrize("path", [*PAGES, "/openapi.json", "/healthz", "/readyz", "/v1/piers", "/v1/piers/7"])
async def test_trailing_slash_never_redirects_to_a_foreign_host(app: FastAPI, path: str) -> None:
    async with serve_http(app) as client:
        response = await client.get(path + "/", headers={"Host": "elsewhere.example"})
    assert (response.status_code, response.headers["content-type"]) == (400, PROBLEM_MEDIA_TYPE)
    assert "location" not in response.headers and "elsewhere" not in response.text


@pytest.mark.parametrize("method", ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"])
@pytest.mark.parametrize(
    "path", ["//", "/%00", "/%ff", "/v1", "/v1//piers", "/..%2f..%2fetc%2fpasswd", "/" + "a" * 5000]
)
async def test_unusual_path_returns_a_404_problem_for_every_method(
    client: httpx.AsyncClient, method: str, path: str
) -> None:
    response = await client.request(method, f"http://example{path}")
    assert (response.status_code, response.headers["content-type"]) == (404, PROBLEM_MEDIA_TYPE)
