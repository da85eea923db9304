"""Tests that run the short examples of the documents. test_code_blocks.py compares the pages with this file."""

import re
from pathlib import Path

from aiohttp import web
from aiohttp.test_utils import RawTestServer
from opentelemetry import trace

from dockyard.resilience import CallPolicy, ResilientHttpClient
from dockyard_cli.remote_deployment import RemoteDeployment
from tests.architecture.source_files import ROOT

tracer = trace.get_tracer(__name__)


def check_address(postcode: str) -> bool:
    with tracer.start_as_current_span("check the address"):
        return postcode.isdigit()


def test_the_example_of_a_span_runs() -> None:
    assert check_address("20457")


async def test_the_example_of_the_http_client_retries_with_its_key() -> None:
    keys = []

    async def fail_once(request: web.BaseRequest) -> web.Response:
        keys.append(request.headers["Idempotency-Key"])
        return web.Response(status=503 if len(keys) == 1 else 201)

    async with RawTestServer(fail_once) as server:
        visa_service_url, application, trip_id = str(server.make_url("")), {"country": "AQ"}, "trip_1"
        async with ResilientHttpClient(visa_service_url, CallPolicy("visas")) as visas:
            response = await visas.post("/applications", json=application, headers={"Idempotency-Key": trip_id})
            response.raise_for_status()

    assert keys == ["trip_1", "trip_1"]


def read_block(page: str, language: str) -> str:
    (code,) = re.findall(rf"^```{language}\n(.*?)\n```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL)
    return str(code)


def test_the_example_of_a_target_file_loads(tmp_path: Path) -> None:
    (tmp_path / "target.json").write_text(read_block("docs/deployment.md", "json"))
    deployment = RemoteDeployment.from_file(tmp_path / "target.json")
    assert deployment.urls == {"order": "http://shop.example:8101"} and deployment.admin_urls.keys() == {"order"}
