"""Long timeouts for the services that tests run, so that a busy machine fails no correct test.

A test with the marker `real_timeouts` gets the product's timeouts instead. A shared fixture gets
the timeouts of its first test, so either all of its tests have the marker, or none has it.
"""

from dataclasses import replace
from typing import Any

import pytest

from dockyard_cli.local.options import PlatformOptions
from tests.support.shop_system import SHOP
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

_FOR_EVERY_SERVICE = {
    "handler_timeout_seconds": WAIT_TIMEOUT_SECONDS,
    "database_statement_timeout_seconds": WAIT_TIMEOUT_SECONDS,
    "database_idle_transaction_timeout_seconds": WAIT_TIMEOUT_SECONDS,
    "audit_trail_timeout_seconds": 30,
}
_IN_THIS_PROCESS = {"lease_seconds": 8, "batch_response_timeout_seconds": 10}
_WITH_DEVELOPMENT_KEY = {
    # This is added to the lease twice, and replicas ignore a lease of 60 s or more.
    "breakpoint_seconds": 25,
    "group_commit_timeout_seconds": WAIT_TIMEOUT_SECONDS,
}
_FOR_THE_ORDER_PROCESS = {
    "read_your_writes_timeout_seconds": 30,
    "choreography_deadline_seconds": 120,
}

# Set for each test. It stays false in a process that runs no tests, such as a test's child process.
_are_timeouts_long = False


def with_test_timeouts(**settings: Any) -> dict[str, Any]:
    """Add the current test's timeouts to the settings of a service that runs in this process.

    The given settings take precedence. However, `breakpoint_seconds` also extends leases, holds and
    the timeouts that a test declares. Pass `breakpoint_seconds=0` to let such a timeout expire.
    """
    if not _are_timeouts_long:
        return settings

    timeouts = {**_FOR_EVERY_SERVICE, **_IN_THIS_PROCESS}
    if settings.get("auth_development_key"):
        timeouts |= _WITH_DEVELOPMENT_KEY
    return timeouts | settings


def with_platform_timeouts(options: PlatformOptions) -> PlatformOptions:
    """Add the current test's timeouts to the shop's services that a platform's supervisor starts.

    Leases and the timeouts of calls stay short, because tests kill and freeze these processes.
    The crash and fault suites start their own processes or systems, and choose their own timeouts.
    """
    if not _are_timeouts_long:
        return options

    environ = dict(options.environ)
    for name in SHOP.services.keys() & options.service_names:
        timeouts = dict(_FOR_EVERY_SERVICE)
        if name == "order":
            timeouts |= _FOR_THE_ORDER_PROCESS
        environ[name] = {**SHOP.services[name].to_environ(timeouts), **environ.get(name, {})}

    return replace(options, environ=environ)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Choose a test's timeouts, before its fixtures are set up."""
    global _are_timeouts_long  # noqa: PLW0603

    is_marked = item.get_closest_marker("real_timeouts") is not None
    if is_marked and item.get_closest_marker("quick"):
        pytest.fail(
            "`make test` must pass on a busy machine;"
            " move this `real_timeouts` test out of the folder `unit` and tests/quick.txt",
            pytrace=False,
        )

    _are_timeouts_long = not is_marked
