"""A pytest plugin that fails a test, or a whole file, that is skipped for an unexpected reason."""

from collections.abc import Generator

import pytest

# A skipped test checks nothing, so a test may skip only for one of these reasons. Details may follow after a colon.
ALLOWED_SKIP_REASONS = frozenset(
    {
        "a local Cassandra cluster needs Linux",
        "cannot mount a tmpfs",
        "cannot start a Kubernetes node",
        "Cassandra is not installed",
        "Chromium is not installed",
        "conda is not installed",
        "etcd is not installed",
        "Git is not installed",
        "Go is not installed",
        "Helm is not installed",
        "Java is not installed",
        "no Docker engine",
        "Kafka is not installed",
        "npm is not installed",
        "PgBouncer is not installed",
        "PostgreSQL is built without TLS",
        "Prometheus is not installed",
        "requires Linux",
        "requires root",
        "the client generator is not installed",
        "the PostgreSQL server is external",
    }
)


def is_allowed_skip(reason: str) -> bool:
    return reason.partition(":")[0] in ALLOWED_SKIP_REASONS


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    return _fail_unexpected_skip((yield))


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    return _fail_unexpected_skip((yield))


def _fail_unexpected_skip[Report: (pytest.TestReport, pytest.CollectReport)](
    report: Report,
) -> Report:
    if report.skipped:
        # An expected failure (xfail) also counts as skipped, and is never allowed.
        reason = (
            report.longrepr[2].removeprefix("Skipped: ")
            if isinstance(report.longrepr, tuple)
            else "xfail"
        )
        if not is_allowed_skip(reason):
            vars(report).pop("wasxfail", None)
            report.outcome = "failed"
            report.longrepr = f"{report.nodeid} was skipped for a reason that is not in ALLOWED_SKIP_REASONS: {reason}"
    return report
