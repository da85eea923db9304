"""Tests of the generated admission control on a real Envoy, before a stub. The stage `gateway-overload` runs them."""

from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import httpx
import pytest

from dockyard.http.problem_details import LOAD_SHED_HEADER, PROBLEM_MEDIA_TYPE, TITLES, Problem
from dockyard_cli.system import HOST
from tests.cli.deployment.shedding_project import (
    OTHER_REQUESTS,
    SHEDDING_REQUESTS,
    generate_gateway,
)
from tests.repository.deploy.external_tools import eventually
from tests.repository.deploy.local_gateway import (
    GATEWAY_REFUSAL,
    TIMEOUT_SECONDS,
    LocalGateway,
    run_gateway,
)

SHED = {"Stub-Status": "429", "Stub-Shed": "1"}
FLOOD_REQUESTS = 300


class StubHandler(BaseHTTPRequestHandler):
    """A service that responds as the request's headers tell it to."""

    protocol_version = "HTTP/1.1"

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "Stub-Disconnect" in self.headers:
            self.close_connection = True
            return

        self.send_response_only(int(self.headers.get("Stub-Status", 200)))
        if "Stub-Shed" in self.headers:
            self.send_header(LOAD_SHED_HEADER, "1")
        self.send_header("Stub-Reached", "1")
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_HEAD = do_POST = do_PUT = do_DELETE = respond  # noqa: N815


@pytest.fixture(scope="module")
def generated(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return generate_gateway(tmp_path_factory.mktemp("project"))


@pytest.fixture
def gateway(generated: Path, tmp_path: Path) -> Iterator[LocalGateway]:
    with ThreadingHTTPServer((HOST, 0), StubHandler) as stub:
        Thread(target=stub.serve_forever).start()
        try:
            with run_gateway(generated, "depot-http", stub.server_port, tmp_path) as running:
                yield running
        finally:
            stub.shutdown()


@pytest.fixture
def client(gateway: LocalGateway) -> Iterator[httpx.Client]:
    """Yield a client with one connection, so that one of Envoy's worker threads counts all its requests."""
    with httpx.Client(base_url=gateway.url, timeout=TIMEOUT_SECONDS, trust_env=False) as client:
        yield client


def is_refused(response: httpx.Response) -> bool:
    return "Stub-Reached" not in response.headers


def flood(
    client: httpx.Client, headers: dict[str, str], path: str = "/orders"
) -> list[httpx.Response]:
    return [
        client.post(path, headers=headers, content=b"a" * 40_000) for _ in range(FLOOD_REQUESTS)
    ]


def test_a_refusal_is_a_problem_document_with_429_and_keeps_the_connection(
    client: httpx.Client,
) -> None:
    responses = flood(client, SHED, "/orders?secret=1")
    assert {response.status_code for response in responses} == {429}
    assert len({response.extensions["network_stream"] for response in responses}) == 1

    refusal = next(filter(is_refused, responses))
    assert refusal.headers["Content-Type"] == PROBLEM_MEDIA_TYPE
    assert refusal.headers["Retry-After"] == "1"
    assert refusal.headers[LOAD_SHED_HEADER] == "1"

    problem = Problem.model_validate_json(refusal.content, strict=True)
    assert (problem.status, problem.title) == (429, TITLES[429])
    assert (problem.code, problem.type, problem.instance) == (
        "overloaded",
        "/problems/overloaded",
        "/orders",
    )
    assert GATEWAY_REFUSAL in problem.detail


def test_only_the_routes_that_shed_load_are_refused(client: httpx.Client) -> None:
    def is_ever_refused(method: str, host: str, path: str) -> bool:
        assert any(is_refused(client.post("/orders", headers=SHED)) for _ in range(FLOOD_REQUESTS))

        responses = (
            client.request(method, path, headers={"Host": host, **SHED})
            for _ in range(FLOOD_REQUESTS // 2)
        )
        return any(map(is_refused, responses))

    refused = tuple(
        request for request in (*SHEDDING_REQUESTS, *OTHER_REQUESTS) if is_ever_refused(*request)
    )
    assert refused == SHEDDING_REQUESTS


def test_other_routes_are_not_counted(client: httpx.Client) -> None:
    responses = flood(client, SHED, "/orders/7:cancel")

    assert {response.status_code for response in responses} == {429}
    assert not any(map(is_refused, flood(client, {})))


def test_errors_without_the_mark_cause_no_refusal(client: httpx.Client) -> None:
    for status in (429, 401, 422, 500, 503):
        responses = flood(client, {"Stub-Status": str(status), LOAD_SHED_HEADER: "1"})

        assert {response.status_code for response in responses} == {status}
        assert not any(map(is_refused, responses))


def test_shedding_at_low_traffic_causes_no_refusal(client: httpx.Client) -> None:
    assert not any(is_refused(client.post("/orders", headers=SHED)) for _ in range(30))


def test_the_gateway_opens_again_after_a_flood(client: httpx.Client) -> None:
    assert any(map(is_refused, flood(client, SHED)))

    assert eventually(lambda: not any(map(is_refused, flood(client, {}))), TIMEOUT_SECONDS)


def test_other_errors_of_the_gateway_keep_their_status(client: httpx.Client) -> None:
    too_large = client.post("/orders", content=b"a" * (64 * 1024 + 1))
    in_doubt = client.post("/orders", headers={"Stub-Disconnect": "1"})

    for response, status in ((too_large, 413), (in_doubt, 504)):
        assert (response.status_code, response.json()["code"]) == (status, "gateway-error")
        assert "Retry-After" not in response.headers


def test_refusals_are_not_logged(client: httpx.Client, gateway: LocalGateway) -> None:
    assert any(map(is_refused, flood(client, SHED)))
    client.get("/orders", headers={"Stub-Disconnect": "1"})

    assert eventually(lambda: "GET 504" in gateway.log.read_text())
    assert "POST" not in gateway.log.read_text()
