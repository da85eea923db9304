"""Tests that the alerts and dashboards match the code, without running Prometheus."""

import re
from importlib import import_module
from itertools import pairwise

from dockyard.grpc.methods import COMMAND_STREAM
from dockyard.telemetry import metrics
from shop.service_names import SERVICE_NAMES
from tests.repository.deploy.observability.stack_launcher import CONFIG_DIR, ROOT

METRIC_PATTERN = re.compile(r"\bdockyard_[a-z_]+")


def test_alerts_and_dashboards_reference_existing_metrics() -> None:
    import_module("order.main")  # Defines the order metrics.
    families = [
        family for family in metrics.REGISTRY.collect() if family.name.startswith("dockyard")
    ]
    suffixes = {"counter": ("_total",), "gauge": ("",), "histogram": ("_bucket", "_count", "_sum")}
    known = {family.name + suffix for family in families for suffix in suffixes[family.type]}
    for path in (CONFIG_DIR / "alerts.yml", *(CONFIG_DIR / "dashboards").glob("*.json")):
        referenced = set(METRIC_PATTERN.findall(path.read_text()))
        assert referenced and referenced <= known, path.name


def test_dashboard_shows_participant_command_latency() -> None:
    """Check that a latency dashboard covers the gRPC method on which each service receives checkout commands."""
    dashboards = " ".join(path.read_text() for path in (CONFIG_DIR / "dashboards").glob("*.json"))
    patterns = re.findall(
        r'dockyard_grpc_call_duration_seconds_bucket{method=~\\"([^"\\]+)', dashboards
    )
    assert any(re.fullmatch(pattern, COMMAND_STREAM) for pattern in patterns)


def test_every_alert_has_a_runbook() -> None:
    alerts = re.findall(r"- alert: (\w+)", (CONFIG_DIR / "alerts.yml").read_text())
    _, _, runbook = (ROOT / "docs/operate/observability.md").read_text().partition("## Alerts")
    assert re.findall(r"^### (\w+)$", runbook, re.MULTILINE) == alerts


def test_every_production_service_is_expected_to_have_a_replica() -> None:
    expected = re.findall(
        r'absent\(up{job="dockyard", service="(\w+)"}\)', (CONFIG_DIR / "alerts.yml").read_text()
    )
    assert set(expected) >= set(SERVICE_NAMES) - {"psp"} and "psp" not in expected


def test_duration_buckets_have_no_gaps() -> None:
    import_module("order.main")
    metrics.BATCH_DURATION_SECONDS.labels("test")  # A histogram without a series shows no buckets.
    for family in metrics.REGISTRY.collect():
        if family.type == "histogram" and re.fullmatch(r"dockyard_.*_seconds", family.name):
            bounds = sorted(
                {float(sample.labels["le"]) for sample in family.samples if "le" in sample.labels}
            )[:-1]
            assert all(upper <= 2.5 * lower for lower, upper in pairwise(bounds)), family.name
