"""Tests of a service's HTML pages: the index, Swagger UI and the problem type pages."""

import re
from collections.abc import AsyncIterator

import httpx
import pytest
import pytest_asyncio
from fastapi import APIRouter, FastAPI

from dockyard.errors import RejectedError
from dockyard.http import document_error
from dockyard.http.app import create_app
from dockyard.http.docs_pages import prefers_json
from dockyard.http.problem_details import PROBLEM_MEDIA_TYPE
from dockyard.http.problem_types import PROBLEM_TYPES

ACCEPT_HTML = {"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}
ACCEPT_JSON = {"Accept": "application/json"}
PAGES = ["/", "/docs", "/problems", "/problems/out-of-stock"]
LINK = re.compile(r'(?:src|href)="([^"]+)"')


@pytest.fixture
def app() -> FastAPI:
    return create_app("example", "Piers & <berths>.", APIRouter())


@pytest_asyncio.fixture
async def client(app: FastAPI) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://example"
    ) as http_client:
        yield http_client


@pytest.mark.parametrize("path", PAGES)
async def test_page_links_are_local_and_resolve(client: httpx.AsyncClient, path: str) -> None:
    page = await client.get(path, headers=ACCEPT_HTML)
    assert (page.status_code, page.headers["content-type"]) == (200, "text/html; charset=utf-8")
    links = LINK.findall(page.text)
    assert links and all(link.startswith("/") and not link.startswith("//") for link in links)
    for link in links:
        assert (await client.get(link)).status_code == 200, link


@pytest.mark.parametrize("path", [*PAGES, "/docs/docs.js", "/docs/swagger-ui.css"])
async def test_content_security_policy_forbids_external_resources(
    client: httpx.AsyncClient, path: str
) -> None:
    headers = (await client.get(path, headers=ACCEPT_HTML)).headers
    policy = dict(
        rule.strip().split(" ", 1) for rule in headers["content-security-policy"].split(";")
    )
    assert policy["default-src"] == "'self'"
    assert set(" ".join(policy.values()).split()) <= {"'self'", "'none'", "data:"}
    assert headers["x-content-type-options"] == "nosniff"


async def test_pages_have_no_inline_scripts_or_styles(client: httpx.AsyncClient) -> None:
    for path in PAGES:
        text = (await client.get(path, headers=ACCEPT_HTML)).text
        assert not re.search(r"<style|style=|<script>| on\w+=", text), path


async def test_swagger_ui_loads_the_openapi_document_of_the_service(
    client: httpx.AsyncClient,
) -> None:
    page = (await client.get("/docs")).text
    scripts = [(await client.get(path)) for path in re.findall(r'<script src="([^"]+)"', page)]
    assert [script.headers["content-type"].partition(";")[0] for script in scripts] == [
        "text/javascript"
    ] * 2
    viewer, start = (script.text for script in scripts)
    assert "SwaggerUIBundle" in viewer and 'url: "openapi.json"' in start


async def test_docs_route_serves_only_listed_assets(client: httpx.AsyncClient) -> None:
    for name in ("__init__.py", "..%2fpages.py", "%2fetc%2fpasswd", "oauth2-redirect"):
        assert (await client.get(f"/docs/{name}")).headers["content-type"] == PROBLEM_MEDIA_TYPE, (
            name
        )


async def test_index_page_names_the_service_and_links_to_all_pages(
    client: httpx.AsyncClient,
) -> None:
    page = (await client.get("/", headers=ACCEPT_HTML)).text
    about = (await client.get("/", headers=ACCEPT_JSON)).json()
    assert (
        "<h1>Dockyard example</h1>" in page
        and "Piers &amp; &lt;berths&gt;." in page
        and about["version"] in page
    )
    assert (about["service"], about["description"]) == ("example", "Piers & <berths>.")
    assert set(about["links"].values()) == {
        "/docs",
        "/openapi.json",
        "/problems",
        "/healthz",
        "/readyz",
    }
    assert set(about["links"].values()) <= set(LINK.findall(page))


async def test_every_problem_type_has_a_page(client: httpx.AsyncClient) -> None:
    for code, problem in PROBLEM_TYPES.items():
        page = await client.get(f"/problems/{code}", headers=ACCEPT_HTML)
        body = (await client.get(f"/problems/{code}", headers=ACCEPT_JSON)).json()
        assert (page.status_code, body["type"], body["code"]) == (200, f"/problems/{code}", code)
        assert code in page.text and body["meaning"] == problem.meaning
        for response in body["responses"]:
            assert f"<dt>{response['status']}: " in page.text and response["next_step"]


async def test_application_code_has_a_page_before_and_after_it_is_documented(
    client: httpx.AsyncClient,
) -> None:
    before = (await client.get("/problems/no-berth", headers=ACCEPT_JSON)).json()
    document_error("no-berth", "All berths are taken.", RejectedError)
    after = (await client.get("/problems/no-berth", headers=ACCEPT_JSON)).json()
    del PROBLEM_TYPES["no-berth"]

    assert "no description" in before["meaning"]
    assert (after["meaning"], [response["status"] for response in after["responses"]]) == (
        "All berths are taken.",
        [409],
    )


async def test_malformed_problem_code_returns_404(client: httpx.AsyncClient) -> None:
    response = await client.get("/problems/<script>", headers=ACCEPT_HTML)
    assert (response.status_code, response.headers["content-type"]) == (404, PROBLEM_MEDIA_TYPE)


@pytest.mark.parametrize(
    ("accept", "json"),
    [
        ("", False),
        ("*/*", False),
        (ACCEPT_HTML["Accept"], False),
        ("application/json", True),
        ("Application/JSON; q=0.5, */*;q=0.1", True),
        ("text/html;q=0.5, application/json", True),
        ("text/html, application/json;q=0.9", False),
        ("application/json;q=0", False),
        ("application/json;q=²", False),
        (",;,;q", False),
    ],
)
def test_accept_header_selects_json_or_html(accept: str, json: bool) -> None:
    assert prefers_json(accept) is json
