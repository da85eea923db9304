"""How any address answers any method."""

import asyncio
from collections.abc import AsyncIterator

import httpx
import pytest
import pytest_asyncio
from fastapi import APIRouter, FastAPI

from libs.edge.http import create_app
from libs.edge.problems import PROBLEM
from libs.telemetry import metrics, names
from tests.integration.edge.serving import serve_http
from tests.waiting import HANGS_SECONDS

PAGES = ["/docs", "/problems", "/problems/out-of-stock"]


def piers() -> APIRouter:
    routes = APIRouter(prefix="/v1")

    @routes.get("/piers")
    async def listed() -> list[str]:
        return ["north", "south"]

    @routes.post("/piers")
    async def build() -> None: ...

    @routes.get("/piers/{name}")
    async def show(name: str) -> str:
        return name

    @routes.get("/tides/{name:path}")
    async def tide(name: str) -> str:
        return name

    @routes.post("/storms")
    async def brew() -> None: ...

    return routes


@pytest.fixture
def app() -> FastAPI:
    return create_app("faulty", "Piers.", piers())


@pytest_asyncio.fixture
async def client(app: FastAPI) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://faulty") as fast:
        yield fast


@pytest.mark.parametrize(
    "path", ["/", *PAGES, "/docs/swagger-ui.css", "/openapi.json", "/healthz", "/v1/piers", "/v1/piers/7"]
)
async def test_head_is_get_without_the_body(app: FastAPI, path: str) -> None:
    async with serve_http(app) as client:
        got = await client.get(path, headers={"Connection": "close"})
        url = client.base_url
        reader, writer = await asyncio.open_connection(url.host, url.port)
        writer.write(f"HEAD {path} HTTP/1.1\r\nHost: faulty\r\nConnection: close\r\n\r\n".encode())
        headers, _, body = (await asyncio.wait_for(reader.read(), HANGS_SECONDS)).partition(b"\r\n\r\n")
        writer.close()
    status, *lines = headers.decode().split("\r\n")
    assert status == "HTTP/1.1 200 OK" and body == b""
    asked = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    assert {**asked, "date": ""} == {**got.headers, "date": ""}


async def test_head_is_not_where_get_is_not(client: httpx.AsyncClient) -> None:
    answer = await client.head("/v1/storms")
    assert (answer.status_code, answer.headers["allow"]) == (405, "POST, OPTIONS")
    assert (await client.head("/v1/nowhere")).status_code == 404


async def test_head_is_counted_as_what_it_is_and_where(client: httpx.AsyncClient) -> None:
    await client.head("/v1/piers/7")
    labels = {"method": "HEAD", "route": "/v1/piers/{name}", "status": "200"}
    assert metrics.REGISTRY.get_sample_value(f"{names.METRIC_HTTP_REQUESTS}_total", labels)


@pytest.mark.parametrize(
    "path",
    [
        *PAGES,
        "/openapi.json",
        "/healthz",
        "/readyz",
        "/v1/piers",
        "/v1/piers/7",
        "/v1/tides",
        "/v1/tides/a/b",
    ],
)
async def test_a_slash_at_the_end_is_another_address_and_leads_nowhere(client: httpx.AsyncClient, path: str) -> None:
    answer = await client.get(path + "/", headers={"Host": "elsewhere.example"})
    assert (answer.status_code, answer.headers["content-type"]) == (404, PROBLEM)
    assert "location" not in answer.headers and "elsewhere" not in answer.text


@pytest.mark.parametrize("method", ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"])
@pytest.mark.parametrize(
    "path", ["//", "/%00", "/%ff", "/v1", "/v1//piers", "/..%2f..%2fetc%2fpasswd", "/" + "a" * 5000]
)
async def test_an_odd_address_is_a_problem_for_every_method(client: httpx.AsyncClient, method: str, path: str) -> None:
    answer = await client.request(method, f"http://faulty{path}")
    assert (answer.status_code, answer.headers["content-type"]) == (404, PROBLEM)
