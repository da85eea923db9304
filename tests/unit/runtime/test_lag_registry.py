"""Tests that a component's reported lag keeps growing until the component reports again."""

from dockyard.runtime import lag_registry
from dockyard.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock


def lag_gauge(component: str) -> float | None:
    return metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, {"component": component})


def test_lag_grows_until_the_next_report() -> None:
    clock = ManualClock()
    lag_registry.report_lag("test component", 2.0, clock)
    clock.advance(40)
    assert lag_gauge("test component") == 42.0
    assert lag_registry.stalled_components()["test component"] == 42.0
    lag_registry.report_lag("test component", 0, clock)
    assert lag_gauge("test component") == 0
    assert "test component" not in lag_registry.stalled_components()
