"""The platform fixture that the fault tests share, so that damage left by one fault shows up in later tests."""

from collections.abc import Iterator

import pytest

from dockyard_cli.local.options import PlatformOptions
from tests.framework.guarantees.faults.faulty_platform import FAULT_SECONDS, FaultyPlatform
from tests.support.platform_factory import PlatformFactory


@pytest.fixture(scope="package")
def faulty(start_platform: PlatformFactory) -> Iterator[FaultyPlatform]:
    with start_platform(PlatformOptions(provision_only=True)) as platform:
        faulty = FaultyPlatform(platform, FAULT_SECONDS)
        faulty.open()
        yield faulty
        faulty.close()
