"""Tests of the gateway in Docker Compose: limits, forwarded headers, streams, balancing and slow clients.

They need a Docker engine, so the stage `compose` runs them and CI does not.
"""

import json
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc
import httpx
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from prometheus_client.parser import text_string_to_metric_families

from dockyard.grpc.streams import MAX_STREAMS
from dockyard.network.urls import GRPC_NO_PROXY
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.repository.deploy.compose_helpers import (
    ComposeProject,
    DockerCli,
    background_orders,
    compose_project,
    find_failures,
)
from tests.repository.deploy.external_tools import eventually
from tests.support.hostile_clients import attack_public_ports, open_connections

PORT_PREFIXES = (82, 92)
ORDER_URL, ORDER_PORT, ORDER_GRPC_ADDRESS, ECHO_PORT = (
    "http://127.0.0.1:8201",
    8201,
    "127.0.0.1:9201",
    8909,
)
TIMEOUT_SECONDS = 120
MAX_BODY_BYTES = 256 * 1024
UNFINISHED_HEADERS = b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nX-Slow: "
UNFINISHED_BODY = (
    b"POST /v1/orders HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % MAX_BODY_BYTES
)
SLOW_CLIENTS = [UNFINISHED_HEADERS] * 500 + [UNFINISHED_BODY] * 500 + [b""] * 2000
FETCH_METRICS = (
    "import urllib.request as r; print(r.urlopen('http://127.0.0.1:8121/metrics').read().decode())"
)


def send_slowly(start: bytes, byte: bytes) -> bytes:
    """Send `start` and then `byte` every second, and return the response, or b"" if the connection is closed."""
    with socket.create_connection(("127.0.0.1", ECHO_PORT), timeout=1) as connection:
        connection.sendall(start)
        for _ in range(TIMEOUT_SECONDS):
            try:
                return connection.recv(1024)
            except TimeoutError:
                connection.sendall(byte)
    raise TimeoutError("the gateway kept the connection open")


@pytest.fixture
def echo(docker: DockerCli, tmp_path: Path) -> Iterator[httpx.Client]:
    """Run only the gateway and echo_service.py, and yield a client that calls the latter through the gateway."""
    script, override = (
        Path(__file__).with_name("echo_service.py").read_text(),
        tmp_path / "override.json",
    )
    override.write_text(
        json.dumps({"services": {"psp": {"entrypoint": ["python", "-c", script], "restart": "no"}}})
    )
    project = ComposeProject(
        docker, "dockyard-echo", (89, 99), {"COMPOSE_FILE": f"docker-compose.yml:{override}"}
    )
    try:
        project.compose("run", "--rm", "-T", "--no-deps", "config-files")
        project.compose("up", "--detach", "--no-build", "--no-deps", "--wait", "gateway", "psp")
        with httpx.Client(
            base_url=f"http://127.0.0.1:{ECHO_PORT}", timeout=TIMEOUT_SECONDS, trust_env=False
        ) as client:
            assert eventually(lambda: client.get("/readyz").is_success)
            yield client
    finally:
        project.down()


def test_large_headers_and_bodies_are_rejected(echo: httpx.Client) -> None:
    assert echo.post("/echo", headers={"x-large": "a" * 31 * 1024}).status_code == 200
    assert echo.post("/echo", headers={"x-large": "a" * 33 * 1024}).status_code == 431
    assert echo.post("/echo", content=b"a" * MAX_BODY_BYTES).json()["bytes"] == MAX_BODY_BYTES
    for content in (b"a" * (MAX_BODY_BYTES + 1), iter([b"a" * MAX_BODY_BYTES, b"a"])):
        response = echo.post("/echo", content=content)
        assert (response.status_code, response.json()["code"]) == (413, "gateway-error")


def test_host_and_trace_context_are_passed_on_but_a_forged_address_is_not(
    echo: httpx.Client,
) -> None:
    kept = {
        "host": "shop.example",
        "traceparent": f"00-{'1' * 32}-{'2' * 16}-01",
        "tracestate": "a=b",
        "baggage": "c=d",
    }
    forged = {"x-forwarded-for": "192.0.2.1", "x-forwarded-proto": "https"}
    honest, seen = echo.post("/echo").json(), echo.post("/echo", headers=kept | forged).json()
    assert kept.items() <= seen["headers"].items()
    assert seen["url"] == "http://shop.example/echo"
    assert seen["client"] == honest["client"] == honest["headers"]["x-forwarded-for"]


def test_slow_clients_are_disconnected_but_an_event_stream_is_not(echo: httpx.Client) -> None:
    with echo.stream("GET", "/events") as response, ThreadPoolExecutor() as pool:
        events = filter(None, response.iter_lines())
        assert next(events) == "data: first"
        responses = pool.map(
            send_slowly, (UNFINISHED_HEADERS, UNFINISHED_BODY, b""), (b"a", b"a", b"")
        )
        assert [item[:12] for item in responses] == [b"HTTP/1.1 408", b"HTTP/1.1 408", b""]
        echo.post("/events")
        assert [*events] == ["data: last"]


def test_unfinished_bodies_cannot_exhaust_the_gateways_memory(echo: httpx.Client) -> None:
    """Send more bytes than the gateway has memory. A restart of the gateway would end the event stream."""
    with echo.stream("GET", "/events") as response:
        start = UNFINISHED_BODY.removesuffix(b"\r\n") + b"Expect: 100-continue\r\n\r\n"
        with open_connections(ECHO_PORT, [start] * 2500) as connections:
            assert {connection.recv(1024)[:12] for connection in connections} == {b"HTTP/1.1 100"}
            for connection in connections:
                with suppress(ConnectionError):
                    connection.sendall(b"a" * (MAX_BODY_BYTES - 1))
            with suppress(ConnectionError):
                connections[-1].recv(1024)
        assert eventually(lambda: echo.post("/events").is_success)
        assert b"data: last" in response.read()


def test_a_lost_response_is_in_doubt_and_an_unsent_request_is_not(echo: httpx.Client) -> None:
    assert echo.post("/crash").status_code == 504
    assert eventually(lambda: echo.post("/echo").status_code == 503)


def count_requests(project: ComposeProject, container: str) -> tuple[float, float]:
    """Return the requests for /v1/orders and the ListOrders calls that a replica of the order service has served."""
    text = project.docker.run("exec", "--env=no_proxy=*", container, "python", "-c", FETCH_METRICS)
    samples = [
        sample for family in text_string_to_metric_families(text) for sample in family.samples
    ]
    routes = {"/v1/orders", "shop.order.v1.OrderService/ListOrders"}
    rest, calls = (
        sum(
            item.value for item in samples if item.name == name and routes & {*item.labels.values()}
        )
        for name in ("dockyard_http_requests_total", "dockyard_grpc_calls_total")
    )
    return rest, calls


def count_connections(project: ComposeProject, container: str) -> int:
    """Return the number of open connections to the order service's REST port in a container."""
    rows = [
        line.split()
        for line in project.docker.run("exec", container, "cat", "/proc/net/tcp").splitlines()
    ]
    return sum(row[1].endswith(f":{8101:X}") and row[3] == "01" for row in rows)


def health_stub(channel: grpc.Channel) -> Any:
    return health_pb2_grpc.HealthStub(channel)


def watch_health(channel: grpc.Channel, client: httpx.Client) -> Any:
    metadata = (("authorization", client.headers["authorization"]),)
    return health_stub(channel).Watch(health_pb2.HealthCheckRequest(), metadata=metadata)


class TestTwoReplicas:
    """Tests that share a shop with two replicas of the order service."""

    @pytest.fixture(scope="class")
    @classmethod
    def project(cls, docker: DockerCli) -> Iterator[ComposeProject]:
        project = ComposeProject(docker, "dockyard-gateway", PORT_PREFIXES)
        try:
            project.up("--scale", "order=2")
            yield project
        finally:
            project.down()

    @pytest.fixture
    def channel(self, project: ComposeProject) -> Iterator[grpc.Channel]:
        with grpc.insecure_channel(ORDER_GRPC_ADDRESS, [GRPC_NO_PROXY]) as channel:
            yield channel

    @pytest.fixture
    def client(self, project: ComposeProject) -> Iterator[httpx.Client]:
        token = project.compose("run", "--rm", "-T", "dockyard", "token", "ada").strip()
        headers = {"authorization": f"Bearer {token}"}
        with httpx.Client(
            base_url=ORDER_URL, headers=headers, timeout=TIMEOUT_SECONDS, trust_env=False
        ) as client:
            yield client

    @staticmethod
    def list_orders(client: httpx.Client, channel: grpc.Channel) -> None:
        """List orders ten times over one REST connection and one gRPC connection, with no retry."""
        stub, metadata = (
            order_pb2_grpc.OrderServiceStub(channel),
            (("authorization", client.headers["authorization"]),),
        )
        for _ in range(10):
            client.get("/v1/orders").raise_for_status()
            stub.ListOrders(
                order_pb2.ListOrdersRequest(), metadata=metadata, timeout=TIMEOUT_SECONDS
            )

    def test_both_replicas_get_requests_from_one_connection(
        self, project: ComposeProject, client: httpx.Client, channel: grpc.Channel
    ) -> None:
        def have_both_served() -> bool:
            before = [
                count_requests(project, container) for container in project.containers("order")
            ]
            self.list_orders(client, channel)
            after = [
                count_requests(project, container) for container in project.containers("order")
            ]
            return [
                new[0] > old[0] and new[1] > old[1] for old, new in zip(before, after, strict=True)
            ] == [True, True]

        assert eventually(have_both_served)

    def test_other_hosts_and_the_admin_api_are_refused(self, client: httpx.Client) -> None:
        assert (
            client.get("/v1/orders", headers={"host": "attacker.example"}).json()["code"]
            == "host-not-allowed"
        )
        assert client.get("/metrics", headers={"host": "order-admin:8121"}).status_code == 404

    def test_one_client_cannot_take_every_grpc_stream(
        self, channel: grpc.Channel, client: httpx.Client
    ) -> None:
        streams = [watch_health(channel, client) for _ in range(4 * MAX_STREAMS)]
        with pytest.raises(grpc.RpcError, match="RESOURCE_EXHAUSTED"):
            [next(stream) for stream in streams]
        # Without this option, the two channels would share a connection.
        options = [GRPC_NO_PROXY, ("grpc.use_local_subchannel_pool", 1)]
        with grpc.insecure_channel(ORDER_GRPC_ADDRESS, options) as other:
            assert (
                next(watch_health(other, client)).status == health_pb2.HealthCheckResponse.SERVING
            )

    def test_hostile_clients_cannot_exhaust_a_services_memory(
        self, project: ComposeProject
    ) -> None:
        """Attack the inventory service, whose container has a memory limit. Neither it nor the gateway is killed."""
        eve, ada = (
            "Bearer "
            + project.compose(
                "run", "--rm", "-T", "dockyard", "token", name, "--scope", "staff"
            ).strip()
            for name in ("eve", "ada")
        )
        before = {name: project.state(name)["StartedAt"] for name in ("inventory", "gateway")}
        with grpc.insecure_channel("127.0.0.1:9203", [GRPC_NO_PROXY]) as channel:
            stub, request = (
                inventory_pb2_grpc.InventoryServiceStub(channel),
                inventory_pb2.ListProductsRequest(),
            )

            def is_served() -> bool:
                with suppress(grpc.RpcError):
                    return bool(
                        stub.ListProducts(
                            request, metadata=(("authorization", ada),), timeout=TIMEOUT_SECONDS
                        )
                    )
                return False

            for attack in attack_public_ports(8203, 9203, eve):
                assert eventually(is_served), attack
                assert {name: project.state(name)["StartedAt"] for name in before} == before, attack

    def test_slow_client_drill(
        self, project: ComposeProject, channel: grpc.Channel, client: httpx.Client, tmp_path: Path
    ) -> None:
        """Hold 3,000 slow and silent connections. They reach no replica, and orders and a gRPC stream continue."""
        stream = watch_health(channel, client)
        next(stream)
        with background_orders(project, tmp_path) as summaries:
            with open_connections(ORDER_PORT, SLOW_CLIENTS) as connections:
                assert eventually(
                    lambda: count_connections(project, project.container("gateway")) >= 2000
                )
                assert (
                    sum(
                        count_connections(project, container)
                        for container in project.containers("order")
                    )
                    < 200
                )
                # The gateway gives up on the last of these after 30 seconds.
                assert {connection.recv(12) for connection in connections[:1000]} == {
                    b"HTTP/1.1 408"
                }
            assert stream.is_active()
        assert (
            summaries
            and [failure for summary in summaries for failure in find_failures(summary)] == []
        )

    def test_a_stopped_replica_loses_no_order_and_gets_no_request(
        self, project: ComposeProject, client: httpx.Client, channel: grpc.Channel, tmp_path: Path
    ) -> None:
        first, second = project.containers("order")
        before = count_requests(project, first)
        with background_orders(project, tmp_path) as summaries:
            assert eventually(lambda: count_requests(project, first) > before)
            project.docker.run("stop", first)
            self.list_orders(client, channel)
        assert [failure for summary in summaries for failure in find_failures(summary)] == []

        project.docker.run("start", first)
        assert eventually(lambda: project.is_healthy("order"))
        self.test_both_replicas_get_requests_from_one_connection(project, client, channel)
        project.docker.run("stop", "--time=0", second)
        self.list_orders(client, channel)
        assert project.run_cli("audit", "--settle-seconds", "90")["violations"] == 0


def test_with_mtls_grpc_clients_still_need_a_certificate(docker: DockerCli) -> None:
    files = "docker-compose.yml:deploy/docker-compose.tls.yml"
    with compose_project(
        docker, "dockyard-gateway-tls", PORT_PREFIXES, COMPOSE_FILE=files
    ) as project:
        ca, key, certificate = (
            project.compose(
                "run", "--rm", "-T", "--entrypoint=cat", "dockyard", f"/secrets/tls/{name}"
            ).encode()
            for name in ("ca.crt", "tls.key", "tls.crt")
        )

        def check_health(credentials: grpc.ChannelCredentials) -> None:
            with grpc.secure_channel(ORDER_GRPC_ADDRESS, credentials, [GRPC_NO_PROXY]) as channel:
                health_stub(channel).Check(health_pb2.HealthCheckRequest(), timeout=TIMEOUT_SECONDS)

        check_health(grpc.ssl_channel_credentials(ca, key, certificate))
        with pytest.raises(grpc.RpcError, match="UNAVAILABLE"):
            check_health(grpc.ssl_channel_credentials(ca))
        assert httpx.get(f"{ORDER_URL}/readyz", trust_env=False).is_success
