"""Fixtures for the end-to-end tests."""

from collections.abc import Iterator

import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from tests.support.platform_client import open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.shared_platform import collector, platform, shop

__all__ = ["collector", "platform", "shop"]  # Fixtures.


@pytest.fixture(scope="package")
def fuzz_platform(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    """Yield a separate platform for the fuzz tests, whose random prices and carriers would break other tests."""
    # One user sends all requests, so the default rate limit would keep most orders and edits from their handlers.
    # The fuzzers read each stream of events to its end, and ask for writes that never happened.
    environ = {
        "order": {
            "DOCKYARD_ORDER_RATE_LIMIT_ORDERS_PER_10S": "100000",
            "DOCKYARD_ORDER_WATCH_SECONDS": "0.2",
            "DOCKYARD_ORDER_READ_YOUR_WRITES_TIMEOUT_SECONDS": "1",
        },
        "cart": {"DOCKYARD_CART_RATE_LIMIT_EDITS_PER_10S": "100000"},
    }
    with start_platform(PlatformOptions(environ=environ)) as platform, open_shop(platform):
        yield platform
