"""`dockyard demo` in every style, through both of its kills; and the naive one, which must fail."""

import json
import os
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from dockyard.load.orders import Coordination
from dockyard.local.options import Options
from dockyard.local.platform import Platform
from tests import forked_module
from tests.conftest import StartPlatform

HONEST = [style for style in Coordination if style is not Coordination.NAIVE]
ORDERS = 40
# Several orders per customer, so that some start after each kill however the first ones are batched.
NAIVE_ORDERS = 200
DEMO_SECONDS = 300
# On a busy machine an order of many lines may wait for others for longer than participants are patient with it.
PATIENT = {
    service: {f"DOCKYARD_{service.upper()}_PREPARED_TX_RESOLVE_AFTER_SECONDS": "300"}
    for service in ("inventory", "payment", "shipping")
}


# All on one platform.
pytestmark = pytest.mark.xdist_group("demo")


@pytest.fixture(scope="module")
def stage(start_platform: StartPlatform) -> Iterator[Platform]:
    """A platform of its own: what naive orders leave behind stays with whoever audits it next."""
    with start_platform(Options(environ=PATIENT)) as platform:
        yield platform


def dockyard(platform: Platform, *arguments: str) -> "subprocess.CompletedProcess[str]":
    arguments = (*arguments, "--json", "--home", str(platform.home.path))
    return forked_module.run("dockyard", *arguments, environ=os.environ, seconds=DEMO_SECONDS)


def demo(platform: Platform, style: str, orders: int = ORDERS) -> "subprocess.CompletedProcess[str]":
    return dockyard(platform, "demo", "--coordination", style, "--orders", str(orders))


@pytest.mark.parametrize("style", [HONEST[0], *(pytest.param(style, marks=pytest.mark.sweep) for style in HONEST[1:])])
def test_every_order_ends_as_it_must_though_two_services_are_killed(style: str, stage: Platform) -> None:
    done = demo(stage, style)
    assert done.returncode == 0, done.stdout + done.stderr
    said: dict[str, Any] = json.loads(done.stdout)
    assert (said["coordination"], said["placed"], said["finished"]) == (style, ORDERS, ORDERS)
    assert (said["violations"], said["parked"], said["unexpected_outcomes"], said["settled"]) == (0, 0, [], True)
    assert said["killed"] == ["payment", "order"]
    assert said["shipped"] > 0


# After the others: its violations stay.
@pytest.mark.sweep
def test_calls_in_a_row_are_refused_until_they_are_allowed_and_then_lose_money(stage: Platform) -> None:
    refused = demo(stage, Coordination.NAIVE)
    assert (refused.returncode, refused.stdout) == (2, "")
    assert "dockyard up --allow-naive" in refused.stderr.splitlines()[-1]

    allowed = dockyard(stage, "up", "--allow-naive")
    assert allowed.returncode == 0, allowed.stderr
    assert json.loads(allowed.stdout)["already_up"]

    done = demo(stage, Coordination.NAIVE, NAIVE_ORDERS)
    assert done.returncode == 1, done.stdout + done.stderr
    said: dict[str, Any] = json.loads(done.stdout)
    assert said["violations"] > 0
    assert set(said["violations_by_coordination"]) == {Coordination.NAIVE}
    # Payment was killed at their charge: their stock is taken, and nobody knows of them any more.
    assert {one["rule"] for one in said["violation_details"]} >= {"abandoned", "stock-not-released"}
