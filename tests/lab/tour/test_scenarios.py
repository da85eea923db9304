"""Tests of the tour's scenarios: each passes and leaves the platform healthy, and each fails without its protection."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import httpx
import pytest
import uvloop

from dockyard.auth.identity import OPERATOR
from dockyard.clock import SystemClock
from dockyard.errors import ConflictError
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform, temporary_platform
from dockyard_cli.local.status import fetch_health
from lab.tour.audience import Audience
from lab.tour.client import open_shop
from lab.tour.lab import Lab
from lab.tour.registry import SCENARIOS, STOPS
from lab.tour.stop import Outcome, visit
from shop_cli import sample_data
from shop_cli.audit.report import audit_databases
from tests.support.platform_factory import PlatformFactory
from tests.support.shop_settings import DEFAULT_ORDER_LIMITS
from tests.support.waiting import eventually

TIMEOUT_SECONDS = 90
# The scenarios whose protection without_protection.py removes. The chapters' test runs the others' controls.
PATCHED = ("repair", "crash-recovery", "retry", "cqrs", "coordination")


@contextmanager
def start_shop(
    start_platform: Callable[[PlatformOptions], AbstractContextManager[LocalPlatform]],
    options: PlatformOptions,
) -> Iterator[LocalPlatform]:
    with start_platform(options.with_settings("order", **DEFAULT_ORDER_LIMITS)) as platform:
        uvloop.run(sample_data.seed(platform, TIMEOUT_SECONDS))
        yield platform


@pytest.fixture(scope="module")
def protected() -> Iterator[LocalPlatform]:
    """Provide a shop with its own servers, because a scenario stops Redis."""
    with start_shop(temporary_platform, PlatformOptions(store_traces=True)) as platform:
        yield platform


@pytest.fixture(scope="module")
def patched(start_platform: PlatformFactory) -> Iterator[LocalPlatform]:
    options = PlatformOptions(entry_points={"order": ("tests.lab.without_protection",)})
    with start_shop(start_platform, options) as platform:
        yield platform


@pytest.mark.xdist_group("scenarios")
@pytest.mark.sweep
@pytest.mark.parametrize("name", SCENARIOS)
@pytest.mark.real_timeouts
def test_a_scenario_passes_and_leaves_the_platform_healthy(
    protected: LocalPlatform, name: str
) -> None:
    # Progress would mean that it starts a platform.
    verdict = visit(STOPS[name], Lab(pytest.fail, protected), compare=False)

    assert verdict.verdict == Outcome.PASSED, verdict
    report = uvloop.run(
        audit_databases(protected.database_urls, SystemClock(), TIMEOUT_SECONDS, print)
    )
    assert report.settled and not report.violations

    def check_health() -> None:
        for url in protected.admin_urls.values():
            health = fetch_health(url)
            assert health and not health.parked and "open" not in health.breakers.values()

    eventually(check_health)


@pytest.mark.xdist_group("scenarios")
@pytest.mark.sweep
@pytest.mark.real_timeouts
async def test_only_one_scenario_runs_at_a_time(protected: LocalPlatform) -> None:
    async with open_shop(protected) as shop, shop.exclude_other_scenarios():
        with pytest.raises(ConflictError, match="another scenario"):
            await SCENARIOS["cqrs"].run(shop, Audience())


@pytest.mark.sweep
# Without compensation, the last scenario leaves the lamp locked.
@pytest.mark.parametrize("name", PATCHED)
@pytest.mark.real_timeouts
def test_a_scenario_fails_without_its_protection(patched: LocalPlatform, name: str) -> None:
    verdict = visit(STOPS[name], Lab(pytest.fail, patched), compare=False)

    assert verdict.verdict == Outcome.FAILED, verdict
    assert any(item.needs_pattern and not item.met for item in verdict.demonstration), verdict


@pytest.mark.xdist_group("shared-platform")
@pytest.mark.parametrize(
    ("query", "status"),
    [
        ({"names": "saga.before-call:charge.do", "seconds": 601}, 422),
        ({"names": "saga.after-call:charge.do", "effect": "reject"}, 422),
        ({"names": "nowhere"}, 404),
    ],
)
def test_an_unsafe_failpoint_is_refused(
    platform: LocalPlatform, query: dict[str, str], status: int
) -> None:
    url, headers = (
        f"{platform.admin_urls['order']}/v1/failpoint",
        platform.auth_headers("grace", OPERATOR),
    )

    assert httpx.put(url, params=query, headers=headers, trust_env=False).status_code == status
