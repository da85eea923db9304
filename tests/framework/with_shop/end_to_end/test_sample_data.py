"""End-to-end tests with the sample products and carriers: ordering, shipping and the OpenAPI examples."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.ports import free_port
from dockyard_cli.system import HOST
from shop.service_names import API_SERVICES, SERVICE_NAMES
from tests.framework.with_shop.end_to_end.openapi_examples import (
    GENERATED_IDS,
    example_requests,
    operations,
)
from tests.support.cli_processes import run_cli, run_json
from tests.support.coordination_modes import ALL_MODES
from tests.support.platform_client import full_access_headers
from tests.support.platform_factory import PlatformFactory
from tests.support.tokens import ISSUER
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.xdist_group("sample-data")

# The examples of these operations are valid, but the state left by the examples before them does not allow them.
CONFLICTS = {("shipping", "dispatch_shipment"), ("psp", "void")}
# No example can have a valid signature, or the token of a confirmation page.
NEED_A_SECRET = {"receive_webhook": 401, "show_confirmation": 404, "decide_confirmation": 404}


@pytest.fixture(scope="module")
def seeded(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    with start_platform(
        PlatformOptions().with_settings("order", coordination_modes=ALL_MODES)
    ) as platform:
        assert "lamp" in run(platform, "seed")["created"]["products"]
        yield platform


def run(platform: LocalPlatform, command: str) -> dict[str, Any]:
    return run_json(*command.split(), "--home", str(platform.home.path))


def place(platform: LocalPlatform, arguments: str) -> dict[str, Any]:
    result = run_cli(
        "order",
        "place",
        *arguments.split(),
        "--wait",
        "50",
        "--json",
        "--home",
        str(platform.home.path),
    )
    order: dict[str, Any] = json.loads(result.stdout)
    return order


def place_as_text(platform: LocalPlatform, arguments: str) -> str:
    """Place an order as in Docker Compose, which names its console and its Jaeger, and return the words printed."""
    links = {
        "DOCKYARD_CONSOLE_URL": "http://127.0.0.1:8100",
        "DOCKYARD_CONSOLE_JAEGER_URL": "http://127.0.0.1:16686",
    }
    home = str(platform.home.path)
    output = run_cli(
        "order", "place", "lamp=1", *arguments.split(), "--wait", "50", DOCKYARD_HOME=home, **links
    ).stdout
    assert max(map(len, output.splitlines())) <= 80, output
    return " ".join(output.split())


def test_anyone_can_list_the_sample_products(seeded: LocalPlatform) -> None:
    with httpx.Client(
        base_url=seeded.urls["order"], timeout=WAIT_TIMEOUT_SECONDS, trust_env=False
    ) as client:
        first = client.get("/v1/products", params={"page_size": 2}).raise_for_status().json()
        second = client.get("/v1/products", params={"page_token": first["next_page_token"]}).json()

    assert [product["sku"] for product in first["products"]] == ["bulb", "desk"]
    assert [product["sku"] for product in second["products"]] == ["lamp", "lantern", "shade"]
    assert second["next_page_token"] == ""


def test_order_place_prints_the_steps_that_tell_a_saga_from_tcc(seeded: LocalPlatform) -> None:
    saga, tcc = (
        place_as_text(seeded, "--zone AQ"),
        place_as_text(seeded, "--zone AQ --coordination tcc"),
    )
    assert re.search(
        "Orchestrated saga.* ms payment card charged.* ms payment charge refunded.* is rejected",
        saga,
    )
    assert re.search("TCC.* ms payment card authorised.* is rejected.*:8100/transactions/ord_", tcc)
    assert "refunded" not in tcc


def test_order_place_prints_retries_and_says_when_it_is_a_replay(seeded: LocalPlatform) -> None:
    first, second = (
        place_as_text(seeded, "--card tok_flaky --idempotency-key twice") for _ in range(2)
    )
    assert re.search(
        "payment attempt 1: .* payment attempt 2: .* payment card charged.* is confirmed", first
    )
    assert ("Replay" in first, "Replay" in second, "card charged" in second) == (False, True, False)
    assert first.split()[:2] == second.split()[:2]


@pytest.fixture
def client(seeded: LocalPlatform, service: str) -> Iterator[httpx.Client]:
    """Yield a client with the credentials that a user enters under Swagger UI's Authorize button."""
    headers = full_access_headers(seeded, service)
    with httpx.Client(headers=headers, timeout=WAIT_TIMEOUT_SECONDS, trust_env=False) as client:
        yield client


@pytest.mark.parametrize(
    ("order", "status", "reason"),
    [
        ("lamp=1 shade=1", "confirmed", ""),
        ("lamp=1 --zone US", "confirmed", ""),
        ("lantern=1", "rejected", "out-of-stock"),
        ("lamp=1 --zone AQ", "rejected", "zone-not-served"),
    ],
)
def test_sample_data_gives_the_advertised_outcomes(
    seeded: LocalPlatform, order: str, status: str, reason: str
) -> None:
    placed = place(seeded, order)
    assert (placed["status"], placed["reason"]) == (status, reason)


def test_seeding_again_keeps_the_users_changes(seeded: LocalPlatform) -> None:
    run(seeded, "product add bulb --price 1.00")
    run(seeded, "product receive bulb 7")
    run(seeded, "carrier add albatross-air JP=3")
    before = run(seeded, "product list"), run(seeded, "carrier list")

    assert run(seeded, "seed") == {"created": {"products": [], "carriers": []}}
    assert (run(seeded, "product list"), run(seeded, "carrier list")) == before


def test_seed_prints_the_public_url(seeded: LocalPlatform) -> None:
    result = run_cli("seed", "--home", str(seeded.home.path), "--public-url", "http://shop.example")
    assert "http://shop.example/docs" in result.stdout


def test_seed_names_the_service_that_is_not_ready(tmp_path: Path) -> None:
    target = tmp_path / "target.json"
    closed = {"host": HOST, "http_port": free_port(), "grpc_port": free_port()}
    services = dict.fromkeys(SERVICE_NAMES, closed)
    target.write_text(json.dumps({"services": services, "development_key": ISSUER.private_key}))
    result = run_cli("seed", "--target", str(target), "--timeout", "0")
    assert result.returncode == 1
    assert "timed out waiting for order" in result.stderr


def test_a_price_in_yen_is_charged_in_yen(seeded: LocalPlatform) -> None:
    run(seeded, "product add fan --price 500 --currency JPY --stock 1")
    assert place(seeded, "fan=1")["total"] == {"minor_units": 500, "currency": "JPY"}


@pytest.mark.sweep_except("orchestrated", "choreographed")
@pytest.mark.parametrize(
    "coordination", ["orchestrated", "choreographed", "tcc", "twophase", "naive"]
)
def test_a_confirmed_order_can_be_shipped(seeded: LocalPlatform, coordination: str) -> None:
    order_id = place(seeded, f"lamp=1 --coordination {coordination}")["order_id"]
    assert run(seeded, f"order ship {order_id}")["status"] == "shipped"


def test_ship_explains_why_an_order_cannot_be_shipped(seeded: LocalPlatform) -> None:
    rejected, cancelled, shipped = (
        place(seeded, f"{sku}=1")["order_id"] for sku in ("lantern", "lamp", "lamp")
    )
    run(seeded, f"order cancel {cancelled} --wait 50")
    run(seeded, f"order ship {shipped}")

    errors = {
        "ord_404": "not-found",
        rejected: "already-rejected",
        cancelled: "already-cancelled",
        shipped: "already-shipped",
    }
    for order_id, code in errors.items():
        result = run_cli("order", "ship", order_id, "--json", "--home", str(seeded.home.path))
        error = json.loads(result.stderr)["error"]
        assert (result.returncode, error["code"]) == (1, code)
        assert order_id in error["detail"]


@pytest.mark.parametrize("service", API_SERVICES)
def test_the_documented_examples_succeed(
    seeded: LocalPlatform, client: httpx.Client, service: str
) -> None:
    url = seeded.urls[service]
    generated_ids: dict[str, str] = {}
    for example in example_requests(client.get(f"{url}/openapi.json").json()):
        # The other examples need a user who can still order.
        user = seeded.auth_headers("erased") if example.operation_id == "erase_me" else {}
        response = client.request(**example.arguments(url, generated_ids, **user))
        if (service, example.operation_id) in CONFLICTS:
            assert response.status_code == 409, response.text
            continue
        if example.operation_id in NEED_A_SECRET:
            assert response.status_code == NEED_A_SECRET[example.operation_id], response.text
            continue
        assert response.is_success, f"{example.operation_id}: {response.text}"
        # An earlier example has cancelled the order, so its stream of events ends.
        body = {} if example.operation_id == "watch_order" else response.json()
        generated_ids |= {name: body[name] for name in GENERATED_IDS & body.keys()}
        if example.operation_id == "place_order":
            assert (
                client.request(**example.arguments(url, {}, Prefer="wait=50")).json()["status"]
                == "confirmed"
            )


@pytest.mark.parametrize("service", API_SERVICES)
def test_the_documented_admin_examples_pass_validation(
    seeded: LocalPlatform, client: httpx.Client, service: str
) -> None:
    url = seeded.admin_urls[service]
    for example in example_requests(client.get(f"{url}/openapi.json").json()):
        response = client.request(**example.arguments(url, {}))
        # Nothing is parked on this platform, so the ids in the examples do not exist.
        assert response.status_code in {200, 204, 404}, f"{example.operation_id}: {response.text}"


@pytest.mark.parametrize("service", API_SERVICES)
def test_reformatted_json_is_the_same_request(
    seeded: LocalPlatform, client: httpx.Client, service: str
) -> None:
    url = seeded.urls[service]
    generated_ids: dict[str, str] = {}
    for example in example_requests(client.get(f"{url}/openapi.json").json()):
        if example.body is None or "Idempotency-Key" not in example.headers:
            continue
        arguments = example.arguments(url, generated_ids)
        first = client.request(**arguments)
        arguments["content"] = json.dumps(example.body, indent=4, sort_keys=True)
        repeat = client.request(**arguments)
        assert first.is_success and repeat.is_success, (
            f"{example.operation_id}: {first.text} {repeat.text}"
        )
        ids = {name: first.json()[name] for name in GENERATED_IDS & first.json().keys()}
        assert ids.items() <= repeat.json().items()
        generated_ids |= ids


@pytest.mark.parametrize("service", API_SERVICES)
def test_docs_list_each_operation_once(
    seeded: LocalPlatform, client: httpx.Client, service: str
) -> None:
    for url in (seeded.urls[service], seeded.admin_urls[service]):
        response = client.get(f"{url}/openapi.json")
        # Swagger UI lists an operation under each of its tags.
        assert [
            path
            for path, _, operation in operations(response.json())
            if len(operation["tags"]) != 1
        ] == []
        assert set(re.findall(r"Idempotency-\w+", response.text)) <= {"Idempotency-Key"}
