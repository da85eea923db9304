"""What watches the platform speaks of it as it is; `make test-observability` runs the real programs."""

import re

from libs.telemetry import metrics
from libs.topology import SERVICES
from services.order.adapters.participants import CONTRACTS
from tests.deploy.observability.programs import FILES, ROOT

WORD = re.compile(r"\bdockyard_[a-z_]+")


def test_alerts_and_dashboards_ask_for_metrics_that_exist() -> None:
    families = [family for family in metrics.REGISTRY.collect() if family.name.startswith("dockyard")]
    endings = {"counter": ("_total",), "gauge": ("",), "histogram": ("_bucket", "_count", "_sum")}
    known = {family.name + ending for family in families for ending in endings[family.type]}
    for path in (FILES / "alerts.yml", *(FILES / "dashboards").glob("*.json")):
        asked = set(WORD.findall(path.read_text()))
        assert asked and asked <= known, path.name


def test_a_dashboard_shows_how_long_commands_take() -> None:
    """By the method over which they travel."""
    told = " ".join(path.read_text() for path in (FILES / "dashboards").glob("*.json"))
    shown = re.findall(r'dockyard_grpc_call_duration_seconds_bucket{method=~\\"([^"\\]+)', told)
    for contract in CONTRACTS.values():
        request = contract.stream_request.DESCRIPTOR  # type: ignore[attr-defined]
        (service,) = request.file.services_by_name.values()
        (method,) = (one.name for one in service.methods if one.input_type is request)
        assert any(re.fullmatch(pattern, f"{service.full_name}/{method}") for pattern in shown), service.full_name


def test_every_alert_is_explained() -> None:
    alerts = re.findall(r"- alert: (\w+)", (FILES / "alerts.yml").read_text())
    _, _, runbook = (ROOT / "docs" / "observe.md").read_text().partition("## Alerts")
    assert re.findall(r"^### (\w+)$", runbook, re.MULTILINE) == alerts


def test_prometheus_looks_for_every_service_where_compose_has_it() -> None:
    compose, targets = (ROOT / "docker-compose.yml").read_text(), (FILES / "targets.yml").read_text()
    for service in SERVICES:
        assert f'["{service.name}-admin:{service.admin_http_port}"]' in targets
        assert f"{{aliases: [{service.name}-admin]}}" in compose
