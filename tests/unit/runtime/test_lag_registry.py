"""What stands still is seen, whether it says so or says nothing."""

from libs.runtime import lag_registry
from libs.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock


def lag_gauge(component: str) -> float | None:
    return metrics.REGISTRY.get_sample_value(names.METRIC_LAG_SECONDS, {"component": component})


def test_lag_grows_until_the_next_report() -> None:
    clock = ManualClock()
    lag_registry.report_lag("a lamp", 2.0, clock)
    clock.advance(40)
    assert lag_gauge("a lamp") == 42.0
    assert lag_registry.stalled_components()["a lamp"] == 42.0
    lag_registry.report_lag("a lamp", 0, clock)
    assert lag_gauge("a lamp") == 0
    assert "a lamp" not in lag_registry.stalled_components()
