"""A disk that is full: nothing of an instance ends because of it, and everything goes on when there is room again."""

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from dockyard.local.options import Options
from dockyard.local.platform import Platform
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.status import take
from dockyard.local.waiting import wait_until
from libs.runtime.clock import SystemClock
from libs.runtime.processes import is_alive
from tests.conftest import own_offset
from tests.disks import full, small_disk
from tests.waiting import HANGS_SECONDS

CLOCK = SystemClock()
PSP_ONLY = Options(services=("psp",))


@pytest.fixture
def disk(server_directory: Path) -> Iterator[Path]:
    # PostgreSQL's own files take some 60 MB of it.
    with small_disk(server_directory / "small-disk", megabytes=150) as place:
        yield place


@pytest.mark.sweep
def test_an_instance_outlives_a_full_disk(disk: Path) -> None:
    platform = Platform.open(disk / "home")
    platform.up(Options(port_offset=own_offset(), services=("psp",)))
    try:
        before = platform.state
        assert before.supervisor is not None
        with full(disk):
            killed = platform.kill("psp")
            assert wait_until(lambda: answers(platform), CLOCK, HANGS_SECONDS), "it is started again all the same"
            assert any("is full: free some space" in problem for problem in take(platform, CLOCK).problems)
        assert platform.wait_ready("psp", not_pid=killed) != killed, "what happened meanwhile is written down now"
        assert take(platform, CLOCK).problems == ()
        assert is_alive(before.supervisor)

        with full(disk):
            assert platform.down()
            assert not is_alive(before.supervisor)
            with pytest.raises(EnvironmentProblem, match="No space left on device"):
                platform.up(PSP_ONLY)
        assert platform.up(PSP_ONLY)
    finally:
        platform.down()
    assert list(platform.home.path.glob("*.new")) == [], "nothing half written stays"


def answers(platform: Platform) -> bool:
    try:
        return httpx.get(f"{platform.urls['psp']}/readyz", timeout=HANGS_SECONDS).is_success
    except httpx.HTTPError:
        return False
