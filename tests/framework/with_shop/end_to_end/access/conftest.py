"""A platform of its own for the access tests, which cancel orders, flood the API and search all logs."""

from collections.abc import Iterator

import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from shop.service_names import SERVICE_NAMES
from tests.support.platform_client import PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.trace_collector import LocalTraceCollector, collecting


@pytest.fixture(scope="package")
def collector() -> Iterator[LocalTraceCollector]:
    with collecting() as collector:
        yield collector


@pytest.fixture(scope="package")
def platform(
    start_platform: PlatformFactory, collector: LocalTraceCollector
) -> Iterator[LocalPlatform]:
    options = PlatformOptions(otlp_endpoint=collector.endpoint)
    for name in SERVICE_NAMES:
        options = options.with_settings(name, log_level="DEBUG")
    with start_platform(options.with_settings("order", rate_limit_orders_per_10s=5)) as platform:
        yield platform


@pytest.fixture(scope="package")
def shop(platform: LocalPlatform) -> Iterator[PlatformClient]:
    with open_shop(platform) as shop:
        yield shop
