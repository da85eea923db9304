"""`dockyard seed` against a real platform."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from dockyard.local.options import Options
from dockyard.local.platform import Platform
from dockyard.local.ports import free_port
from libs.topology import HOST, NAMES
from tests.conftest import StartPlatform
from tests.integration.local.test_commands import answer, dockyard


@pytest.fixture(scope="module")
def seeded(start_platform: StartPlatform) -> Iterator[Platform]:
    with start_platform(Options()) as platform:
        assert "lamp" in run(platform, "seed")["created"]["products"]
        yield platform


def run(platform: Platform, command: str) -> dict[str, Any]:
    return answer(*command.split(), "--home", str(platform.home.path))


@pytest.mark.parametrize(
    ("order", "status", "reason"),
    [
        ("lamp=1 shade=1", "confirmed", ""),
        ("lamp=1 --zone US", "confirmed", ""),
        ("lantern=1", "rejected", "out-of-stock"),
        ("lamp=1 --zone AQ", "rejected", "zone-not-served"),
    ],
)
def test_sample_data_gives_the_advertised_outcomes(seeded: Platform, order: str, status: str, reason: str) -> None:
    done = dockyard("order", "place", *order.split(), "--wait", "50", "--json", "--home", str(seeded.home.path))
    placed = json.loads(done.stdout)
    assert (placed["status"], placed["reason"]) == (status, reason)


def test_seeding_again_keeps_the_users_changes(seeded: Platform) -> None:
    run(seeded, "product add bulb --price 1.00")
    run(seeded, "product receive bulb 7")
    run(seeded, "carrier add albatross-air JP=3")
    before = run(seeded, "product list"), run(seeded, "carrier list")

    assert run(seeded, "seed") == {"created": {"products": [], "carriers": []}}
    assert (run(seeded, "product list"), run(seeded, "carrier list")) == before


def test_seed_prints_the_public_url(seeded: Platform) -> None:
    done = dockyard("seed", "--home", str(seeded.home.path), "--public-url", "http://shop.example")
    assert "http://shop.example/docs" in done.stdout


def test_seed_names_the_service_that_is_not_ready(tmp_path: Path) -> None:
    target = tmp_path / "target.json"
    closed = {"host": HOST, "http_port": free_port(), "grpc_port": free_port()}
    target.write_text(json.dumps({"services": dict.fromkeys(NAMES, closed)}))
    done = dockyard("seed", "--target", str(target), "--timeout", "0")
    assert done.returncode == 1
    assert "timed out waiting for order" in done.stderr
