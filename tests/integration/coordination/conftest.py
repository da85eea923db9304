"""Fixtures for the tests of checkout guarantees: one shared platform whose services the tests can kill."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from dockyard_cli.local.options import PlatformOptions
from tests.conftest import PlatformFactory
from tests.e2e.platform_client import PlatformClient
from tests.integration.coordination.harness import CoordinationHarness
from tests.support.coordination_modes import ALL_MODES

# Shorten payment recovery, and extend the timeouts that a busy machine or several restarts could trip. Polling
# would hide a lost webhook.
SETTINGS = {
    "order": {
        "coordination_modes": ALL_MODES,
        "choreography_deadline_seconds": "120",
        "audit_trail_timeout_seconds": "10",
    },
    "payment": {
        "recovery_min_age_seconds": "1",
        "recovery_interval_seconds": "0.5",
        "confirmation_poll_seconds": "3600",
    },
    "psp": {"late_webhook_seconds": "1"},
}


SOLD_OUT_PRODUCT = {
    "sku": "unobtainable",
    "name": "Unobtainable",
    "price": {"minor_units": 100, "currency": "EUR"},
    "on_hand": 0,
}


@contextmanager
def open_harness(start_platform: PlatformFactory, **options: Any) -> Iterator[CoordinationHarness]:
    """Start all services, add a sold-out product, and yield a test harness that can kill the services."""
    with start_platform(PlatformOptions(provision_only=True, **options)) as platform:
        shop = PlatformClient(platform)
        harness = CoordinationHarness(platform, shop, SETTINGS)
        harness.open()
        harness.shop.post(
            "inventory", "/v1/products", {"products": [SOLD_OUT_PRODUCT]}
        ).raise_for_status()
        yield harness
        harness.close()
        shop.close()


@pytest.fixture(scope="package")
def harness(start_platform: PlatformFactory) -> Iterator[CoordinationHarness]:
    with open_harness(start_platform) as harness:
        yield harness
