"""What stands still is seen, whether it says so or says nothing."""

from libs.runtime import behind
from libs.telemetry import metrics, names
from tests.fakes.manual_clock import ManualClock


def shown(what: str) -> float | None:
    return metrics.REGISTRY.get_sample_value(names.METRIC_BEHIND_SECONDS, {"component": what})


def test_an_age_grows_until_a_new_one_is_told() -> None:
    clock = ManualClock()
    behind.tell("a lamp", 2.0, clock)
    clock.advance(40)
    assert shown("a lamp") == 42.0
    assert behind.standing_still()["a lamp"] == 42.0
    behind.tell("a lamp", 0, clock)
    assert shown("a lamp") == 0
    assert "a lamp" not in behind.standing_still()
