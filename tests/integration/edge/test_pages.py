"""What people see of a service in a browser."""

import re
from collections.abc import AsyncIterator

import httpx
import pytest
import pytest_asyncio
from fastapi import APIRouter, FastAPI

from libs.edge.http import create_app
from libs.edge.pages import prefers_json
from libs.edge.problem_types import PROBLEM_TYPES
from libs.edge.problems import PROBLEM

BROWSER = {"Accept": "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"}
PROGRAM = {"Accept": "application/json"}
PAGES = ["/", "/docs", "/problems", "/problems/out-of-stock"]
LINK = re.compile(r'(?:src|href)="([^"]+)"')


@pytest.fixture
def app() -> FastAPI:
    return create_app("faulty", "Piers & <berths>.", APIRouter())


@pytest_asyncio.fixture
async def client(app: FastAPI) -> AsyncIterator[httpx.AsyncClient]:
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://faulty") as fast:
        yield fast


@pytest.mark.parametrize("path", PAGES)
async def test_a_page_needs_nothing_but_this_service(client: httpx.AsyncClient, path: str) -> None:
    page = await client.get(path, headers=BROWSER)
    assert (page.status_code, page.headers["content-type"]) == (200, "text/html; charset=utf-8")
    links = LINK.findall(page.text)
    assert links and all(link.startswith("/") and not link.startswith("//") for link in links)
    for link in links:
        assert (await client.get(link)).status_code == 200, link


@pytest.mark.parametrize("path", [*PAGES, "/docs/docs.js", "/docs/swagger-ui.css"])
async def test_a_page_lets_nothing_in_from_elsewhere(client: httpx.AsyncClient, path: str) -> None:
    headers = (await client.get(path, headers=BROWSER)).headers
    policy = dict(rule.strip().split(" ", 1) for rule in headers["content-security-policy"].split(";"))
    assert policy["default-src"] == "'self'"
    assert set(" ".join(policy.values()).split()) <= {"'self'", "'none'", "data:"}
    assert headers["x-content-type-options"] == "nosniff"


async def test_a_page_has_no_script_or_style_that_its_own_policy_forbids(client: httpx.AsyncClient) -> None:
    for path in PAGES:
        text = (await client.get(path, headers=BROWSER)).text
        assert not re.search(r"<style|style=|<script>| on\w+=", text), path


async def test_the_documentation_shows_the_document_of_this_service(client: httpx.AsyncClient) -> None:
    page = (await client.get("/docs")).text
    scripts = [(await client.get(path)) for path in re.findall(r'<script src="([^"]+)"', page)]
    assert [script.headers["content-type"].partition(";")[0] for script in scripts] == ["text/javascript"] * 2
    viewer, start = (script.text for script in scripts)
    assert "SwaggerUIBundle" in viewer and 'url: "openapi.json"' in start


async def test_the_documentation_gives_out_no_other_file(client: httpx.AsyncClient) -> None:
    for name in ("__init__.py", "..%2fpages.py", "%2fetc%2fpasswd", "oauth2-redirect"):
        assert (await client.get(f"/docs/{name}")).headers["content-type"] == PROBLEM, name


async def test_the_first_page_names_the_service_and_leads_everywhere(client: httpx.AsyncClient) -> None:
    page = (await client.get("/", headers=BROWSER)).text
    about = (await client.get("/", headers=PROGRAM)).json()
    assert "<h1>Dockyard faulty</h1>" in page and "Piers &amp; &lt;berths&gt;." in page and about["version"] in page
    assert (about["service"], about["description"]) == ("faulty", "Piers & <berths>.")
    assert set(about["links"].values()) == {"/docs", "/openapi.json", "/problems", "/healthz", "/readyz"}
    assert set(about["links"].values()) <= set(LINK.findall(page))


async def test_the_type_of_every_problem_leads_to_its_explanation(client: httpx.AsyncClient) -> None:
    for code, problem in PROBLEM_TYPES.items():
        page = await client.get(f"/problems/{code}", headers=BROWSER)
        told = (await client.get(f"/problems/{code}", headers=PROGRAM)).json()
        assert (page.status_code, told["type"], told["code"]) == (200, f"/problems/{code}", code)
        assert code in page.text and told["meaning"] == problem.meaning
        for answer in told["answers"]:
            assert f"<dt>{answer['status']}: " in page.text and answer["next_step"]


async def test_a_problem_that_nobody_answers_is_not_explained(client: httpx.AsyncClient) -> None:
    answer = await client.get("/problems/<script>", headers=BROWSER)
    assert (answer.status_code, answer.headers["content-type"]) == (404, PROBLEM)


@pytest.mark.parametrize(
    ("accept", "json"),
    [
        ("", False),
        ("*/*", False),
        (BROWSER["Accept"], False),
        ("application/json", True),
        ("Application/JSON; q=0.5, */*;q=0.1", True),
        ("text/html;q=0.5, application/json", True),
        ("text/html, application/json;q=0.9", False),
        ("application/json;q=0", False),
        ("application/json;q=²", False),
        (",;,;q", False),
    ],
)
def test_a_caller_gets_json_when_it_would_rather_have_it(accept: str, json: bool) -> None:
    assert prefers_json(accept) is json
