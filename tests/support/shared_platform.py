"""Fixtures for a complete platform with a trace collector, products and a carrier, which a package's tests share."""

from collections.abc import Iterator

import pytest

from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from tests.support.platform_client import PlatformClient, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.trace_collector import LocalTraceCollector, collecting


@pytest.fixture(scope="session")
def collector() -> Iterator[LocalTraceCollector]:
    with collecting() as collector:
        yield collector


@pytest.fixture(scope="package")
def platform(
    start_platform: PlatformFactory, collector: LocalTraceCollector
) -> Iterator[LocalPlatform]:
    with start_platform(PlatformOptions(otlp_endpoint=collector.endpoint)) as platform:
        yield platform


@pytest.fixture(scope="package")
def shop(platform: LocalPlatform) -> Iterator[PlatformClient]:
    with open_shop(platform) as shop:
        yield shop
