"""Tests of `dockyard demo`, which kills two services: only uncoordinated checkouts end up inconsistent."""

import json
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from shop.coordination_modes import CoordinationMode
from shop.service_names import PARTICIPANTS
from tests.support.coordination_modes import ALL_MODES
from tests.support.platform_commands import dockyard
from tests.support.platform_factory import PlatformFactory
from tests.support.shop_settings import DEFAULT_ORDER_LIMITS

SAFE_MODES = [
    coordination for coordination in CoordinationMode if coordination is not CoordinationMode.NAIVE
]
ORDERS = 40
# Several orders per customer, so that some start after each kill however the first ones are batched.
NAIVE_ORDERS = 200
# On a busy machine, an order with many lines can wait for locks for longer than the default prepare timeout.
LONG_PREPARE_TIMEOUTS = {
    service: {f"DOCKYARD_{service.upper()}_PREPARED_TX_RESOLVE_AFTER_SECONDS": "300"}
    for service in PARTICIPANTS
}


# These tests share one platform.
pytestmark = pytest.mark.xdist_group("demo")


@pytest.fixture(scope="module")
def demo_platform(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    """Yield a separate platform for the demo tests, because uncoordinated orders would fail later audits."""
    options = PlatformOptions(environ=LONG_PREPARE_TIMEOUTS).with_settings(
        "order", **DEFAULT_ORDER_LIMITS
    )
    with start_platform(options) as platform:
        yield platform


def demo(
    platform: LocalPlatform, coordination: str, orders: int = ORDERS
) -> subprocess.CompletedProcess[str]:
    return dockyard(platform, "demo", "--coordination", coordination, "--orders", str(orders))


@pytest.mark.parametrize(
    "coordination",
    [
        SAFE_MODES[0],
        *(pytest.param(coordination, marks=pytest.mark.sweep) for coordination in SAFE_MODES[1:]),
    ],
)
def test_every_order_finishes_correctly_although_two_services_are_killed(
    coordination: str, demo_platform: LocalPlatform
) -> None:
    result = demo(demo_platform, coordination)
    assert result.returncode == 0, result.stdout + result.stderr
    summary: dict[str, Any] = json.loads(result.stdout)
    assert (summary["coordination"], summary["placed"], summary["finished"]) == (
        coordination,
        ORDERS,
        ORDERS,
    )
    assert (
        summary["violations"],
        summary["parked"],
        summary["unexpected_outcomes"],
        summary["settled"],
    ) == (
        0,
        0,
        [],
        True,
    )
    assert summary["killed"] == ["payment", "order"]
    assert summary["shipped"] > 0
    waited = {"confirmed": "confirmed", "abandoned": "rejected", "confirmed too late": "rejected"}
    assert summary["three_d_secure"] == (
        waited if coordination in {"orchestrated", "choreographed"} else {}
    )


# Must run last, because its violations remain on the platform.
@pytest.mark.sweep
def test_naive_mode_needs_opt_in_and_violates_invariants(demo_platform: LocalPlatform) -> None:
    rejected = demo(demo_platform, CoordinationMode.NAIVE)
    assert (rejected.returncode, rejected.stdout) == (2, "")
    assert (
        f"dockyard up --set order.coordination_modes={ALL_MODES} --home {demo_platform.home.path}"
        in rejected.stderr.splitlines()[-1]
    )

    allowed = dockyard(demo_platform, "up", "--set", f"order.coordination_modes={ALL_MODES}")
    assert allowed.returncode == 0, allowed.stderr
    assert json.loads(allowed.stdout)["already_up"]

    result = demo(demo_platform, CoordinationMode.NAIVE, NAIVE_ORDERS)
    assert result.returncode == 1, result.stdout + result.stderr
    summary: dict[str, Any] = json.loads(result.stdout)
    assert summary["violations"] > 0
    assert set(summary["violations_by_coordination"]) == {CoordinationMode.NAIVE}
    # Payment was killed while charging these orders. Their stock stays deducted, and no service resumes them.
    assert {violation["rule"] for violation in summary["violation_details"]} >= {
        "abandoned",
        "stock-not-released",
    }
