"""Tests that `dockyard demo` and `dockyard bench` keep their test data out of the user's shop."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from lab.load.order_generator import SOLD_OUT_SKU
from tests.support.platform_commands import TIMEOUT_SECONDS
from tests.support.platform_factory import PlatformFactory
from tests.support.shop_system import ROOT
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

# These tests share one platform.
pytestmark = pytest.mark.xdist_group("data-directory")


@pytest.fixture(scope="module")
def shop(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    with start_platform(PlatformOptions()) as platform:
        yield platform


def paste(command: str, shop: LocalPlatform) -> subprocess.CompletedProcess[str]:
    """Run a command in a shell whose other `dockyard` commands would use `shop`. It must succeed."""
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    result = subprocess.run(
        ["bash", "-c", command],
        cwd=ROOT,
        env=os.environ | {"PATH": path, "DOCKYARD_HOME": str(shop.home.path)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT_SECONDS,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return result


def has_test_products(platform: LocalPlatform) -> bool:
    response = httpx.get(
        f"{platform.urls['inventory']}/v1/products/{SOLD_OUT_SKU}",
        headers=platform.auth_headers("sam", "staff:catalogue"),
        timeout=WAIT_TIMEOUT_SECONDS,
    )
    assert response.status_code in {200, 404}, response.text
    return response.status_code == 200


def find_own_platform(stderr: str) -> LocalPlatform:
    announced = re.search(r"temporary platform in (\S+);", stderr)
    assert announced, stderr
    return LocalPlatform.open(Path(announced[1]))


@pytest.mark.sweep
@pytest.mark.parametrize("command", ["demo --orders 20", "bench --seconds 1 --concurrency 2"])
def test_a_load_command_leaves_the_users_shop_alone(command: str, shop: LocalPlatform) -> None:
    pid = shop.pid("payment")

    result = paste(f"dockyard {command}", shop)

    assert not has_test_products(shop)
    assert shop.pid("payment") == pid
    assert not find_own_platform(result.stderr).home.path.parent.exists()


@pytest.mark.sweep
def test_the_hints_of_a_kept_demo_address_its_own_platform(shop: LocalPlatform) -> None:
    result = paste("dockyard demo --orders 20 --keep", shop)
    kept = find_own_platform(result.stderr)

    try:
        assert has_test_products(kept)
        # The next `dockyard up` needs the default ports.
        assert kept.state.persistent.port_offset != 0

        for hint in re.findall(r"`([^`]+)`", result.stderr):
            paste(hint, shop)

        assert not kept.home.path.parent.exists()
        assert shop.is_up()
    finally:
        kept.down()
