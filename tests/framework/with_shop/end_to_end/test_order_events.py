"""End-to-end tests of the streams of an order's events, over REST, gRPC and the command line, with two replicas."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import grpc
import httpx
import pytest

from dockyard.network.urls import GRPC_NO_PROXY
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.system import HOST
from shop.order.v1 import order_pb2, order_pb2_grpc
from shop.scopes import ORDERS
from tests.support.platform_client import PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

LIMITS = {"DOCKYARD_ORDER_MAX_WATCHES": "3", "DOCKYARD_ORDER_MAX_WATCHES_PER_CALLER": "2"}


@pytest.fixture(scope="module")
def shop(start_platform: PlatformFactory) -> Iterator[PlatformClient]:
    options = PlatformOptions(replicas={"order": 2}, environ={"order": LIMITS})
    with start_platform(options) as platform, open_shop(platform) as shop:
        yield shop


@pytest.fixture
def order_id(shop: PlatformClient) -> str:
    """Return the id of a confirmed order of ada, which has two events."""
    return str(shop.wait_for_status(shop.place().json()["order_id"], "confirmed")["order_id"])


@contextmanager
def open_events(
    shop: PlatformClient, order_id: str, *user: str, replica: str = "order-2", after: str = "0"
) -> Iterator[httpx.Response]:
    url, headers = shop.url(replica, f"/v1/orders/{order_id}/events"), shop.user(*user or ["ada"])
    with shop.client.stream("GET", url, headers={**headers, "Last-Event-ID": after}) as response:
        yield response


def read_ids(response: httpx.Response) -> Iterator[int]:
    assert response.status_code == 200
    return (
        int(line.removeprefix("id: ")) for line in response.iter_lines() if line.startswith("id: ")
    )


@contextmanager
def open_watch(
    shop: PlatformClient, order_id: str, after_version: int = 0
) -> Iterator[Iterator[int | str]]:
    """Call `WatchOrder` on the second replica as ada. Yield an iterator of the versions, and of "finished"."""
    request = order_pb2.WatchOrderRequest(order_id=order_id, after_version=after_version)
    with grpc.insecure_channel(
        f"{HOST}:{shop.platform.processes['order-2'].grpc_port}", [GRPC_NO_PROXY]
    ) as channel:
        call = order_pb2_grpc.OrderServiceStub(channel).WatchOrder(
            request, metadata=tuple(shop.user("ada").items()), timeout=WAIT_TIMEOUT_SECONDS
        )
        yield ("finished" if update.finished else update.event.version for update in call)


def cancel(shop: PlatformClient, order_id: str) -> None:
    shop.post("order", f"/v1/orders/{order_id}/cancel").raise_for_status()


def test_stored_events_are_followed_by_those_of_another_replica(
    shop: PlatformClient, order_id: str
) -> None:
    with open_events(shop, order_id) as response, open_watch(shop, order_id) as updates:
        ids = read_ids(response)
        assert [next(ids), next(ids)] == [next(updates), next(updates)] == [1, 2]
        cancel(shop, order_id)
        assert (list(ids), list(updates)) == ([3, 4], [3, 4, "finished"])

    history = shop.get("order", f"/v1/orders/{order_id}/history").json()["events"]
    lines = shop.get("order", f"/v1/orders/{order_id}/events", last_event_id="2").text.splitlines()
    assert [
        json.loads(line.removeprefix("data: ")) for line in lines if line.startswith("data: ")
    ] == history[2:]
    with (
        open_events(shop, order_id, after="4") as response,
        open_watch(shop, order_id, 4) as updates,
    ):
        assert (response.status_code, response.read(), list(updates)) == (204, b"", ["finished"])


def test_a_refused_request_gets_a_problem_instead_of_a_stream(
    shop: PlatformClient, order_id: str
) -> None:
    cases = [
        ({"authorization": ""}, 401),
        (shop.user("mallory"), 404),
        ({"last_event_id": "x"}, 422),
    ]
    for headers, status in cases:
        response = shop.get("order", f"/v1/orders/{order_id}/events", **headers)
        assert (response.status_code, response.headers["Content-Type"]) == (
            status,
            "application/problem+json",
        )


def test_streams_are_limited_per_user_and_per_replica(shop: PlatformClient, order_id: str) -> None:
    def status_of(*user: str) -> int:
        return streams.enter_context(open_events(shop, order_id, *user)).status_code

    def can_open() -> None:
        assert status_of("ada") == 200

    with ExitStack() as streams:
        assert [status_of("ada") for _ in range(3)] == [200, 200, 429]
        assert [status_of("sam", ORDERS) for _ in range(2)] == [200, 429]
        assert shop.get("order-2", f"/v1/orders/{order_id}/events").headers["Retry-After"]
        with open_watch(shop, order_id) as updates, pytest.raises(grpc.RpcError) as refusal:
            next(updates)
        assert refusal.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
        streams.close()
        eventually(can_open)


def test_streams_end_unfinished_at_shutdown_and_after_their_lifetime(
    shop: PlatformClient, order_id: str
) -> None:
    with (
        open_events(shop, order_id, after="1") as response,
        open_watch(shop, order_id, 1) as updates,
    ):
        ids = read_ids(response)
        assert next(ids) == next(updates) == 2
        shop.platform.restart("order-2", {"DOCKYARD_ORDER_WATCH_SECONDS": "0.5"})
        # If the server had cut the streams off after its drain period, the first would raise too.
        assert list(ids) == []
        with pytest.raises(grpc.RpcError, match="this replica is stopping"):
            next(updates)

    with (
        open_events(shop, order_id, after="2") as response,
        open_watch(shop, order_id, 2) as updates,
    ):
        assert list(read_ids(response)) == list(updates) == []
    assert "Traceback" not in shop.platform.home.log("order-2").read_text()


@pytest.mark.sweep
def test_the_command_resumes_after_a_restart(shop: PlatformClient, order_id: str) -> None:
    def command(name: str, *options: str) -> list[str]:
        home = str(shop.platform.home.path)
        return [
            sys.executable,
            "-m",
            "dockyard_cli",
            "order",
            name,
            order_id,
            "--home",
            home,
            *options,
        ]

    assert (
        subprocess.run(command("watch", "--wait", "1"), capture_output=True, check=False).returncode
        == 4
    )

    with subprocess.Popen(
        command("watch", "--json", "--wait", "120"), stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        events: Iterator[Any] = map(json.loads, process.stdout)
        assert [next(events)["type"], next(events)["type"]] == ["OrderPlaced", "OrderConfirmed"]
        shop.platform.restart("order")
        subprocess.run(command("ship"), capture_output=True, check=True)
        assert [event["type"] for event in events] == ["OrderShipped"]
    assert process.returncode == 0
