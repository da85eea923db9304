"""Fixtures for the tests of checkout guarantees: one shared platform whose services the tests can kill."""

from collections.abc import Iterator

import pytest

from tests.framework.guarantees.checkout.harness import CoordinationHarness, open_harness
from tests.support.platform_factory import PlatformFactory


@pytest.fixture(scope="package")
def harness(start_platform: PlatformFactory) -> Iterator[CoordinationHarness]:
    with open_harness(start_platform) as harness:
        yield harness
