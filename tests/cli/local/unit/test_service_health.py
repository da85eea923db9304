"""Tests of the health information that `dockyard status` derives from a service's metrics."""

from pathlib import Path

import pytest

from dockyard.errors import UnavailableError
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.telemetry import metrics
from dockyard_cli.commands.platform import _health_notes
from dockyard_cli.local.status import (
    ProcessStatusReport,
    ServiceHealthMetrics,
    get_deployment_status,
    parse_health,
)
from dockyard_cli.remote_deployment import RemoteDeployment, ServiceAddress


async def fail() -> None:
    raise UnavailableError("down")


async def test_breaker_states_are_parsed_and_open_ones_displayed() -> None:
    healthy, failing = (
        CircuitBreaker(peer, BreakerConfig(min_calls=1))
        for peer in ("healthy-peer", "failing-peer")
    )
    assert healthy.state == "closed"
    with pytest.raises(UnavailableError):
        await failing.call(fail)
    breakers = parse_health(metrics.render().decode()).breakers
    assert (breakers["healthy-peer"], breakers["failing-peer"]) == ("closed", "open")
    process = ProcessStatusReport(
        "order",
        "ready",
        1,
        (),
        0.0,
        0,
        "",
        None,
        None,
        {},
        {},
        {"healthy-peer": "closed", "failing-peer": "open"},
    )
    assert list(_health_notes(process)) == ["order: the circuit breaker for failing-peer is open"]


def test_stalled_sagas_are_reported_as_a_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "dockyard_cli.local.status.fetch_health",
        lambda _: ServiceHealthMetrics(lag_seconds={"sagas": 600.0, "outbox": 1.0}),
    )
    status = get_deployment_status(
        Path("elsewhere"),
        RemoteDeployment({"order": ServiceAddress("order", 8101, 9101, "http://order:8121")}),
    )
    assert status.problems == ("order: sagas lag is 600 s: see its log",)
