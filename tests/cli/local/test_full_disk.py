"""A test that a local platform keeps running on a full disk and recovers when space is freed."""

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard.process.liveness import is_alive
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from dockyard_cli.local.status import get_local_status
from tests.support.disk_full_helpers import fill_disk, small_disk
from tests.support.port_ranges import private_port_offset
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

CLOCK = SystemClock()
PSP_ONLY = PlatformOptions(services=("psp",))


@pytest.fixture
def disk(server_directory: Path) -> Iterator[Path]:
    # PostgreSQL's own files take about 60 MB.
    with small_disk(server_directory / "small-disk", megabytes=150) as path:
        yield path


@pytest.mark.sweep
def test_platform_survives_a_full_disk(disk: Path) -> None:
    platform = LocalPlatform.open(disk / "home")
    platform.up(PlatformOptions(port_offset=private_port_offset(), services=("psp",)))
    try:
        before = platform.state
        assert before.supervisor is not None
        with fill_disk(disk):
            killed = platform.kill("psp")
            assert wait_until(lambda: is_psp_ready(platform), CLOCK, WAIT_TIMEOUT_SECONDS), (
                "a killed service must restart even on a full disk"
            )
            assert any(
                "is full: free some space" in problem
                for problem in get_local_status(platform, CLOCK).problems
            )
        assert platform.wait_ready("psp", not_pid=killed) != killed, (
            "the state must be saved once there is space"
        )
        assert get_local_status(platform, CLOCK).problems == ()
        assert is_alive(before.supervisor)

        with fill_disk(disk):
            assert platform.down()
            assert not is_alive(before.supervisor)
            with pytest.raises(HostEnvironmentError, match="No space left on device"):
                platform.up(PSP_ONLY)
        assert platform.up(PSP_ONLY)
    finally:
        platform.down()
    assert list(platform.home.path.glob("*.new")) == [], "no partially written file may remain"


def is_psp_ready(platform: LocalPlatform) -> bool:
    try:
        return httpx.get(f"{platform.urls['psp']}/readyz", timeout=WAIT_TIMEOUT_SECONDS).is_success
    except httpx.HTTPError:
        return False
