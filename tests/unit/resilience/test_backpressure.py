"""Tests that backpressure rejects new work while the lag of a backlog exceeds its limit."""

import pytest

from dockyard.errors import OverloadedError
from dockyard.process import lag_registry
from dockyard.resilience.backpressure import Backpressure

LIMITS = {"checkouts": 0.1, "outbox": 30.0}


@pytest.mark.parametrize("lags", [{}, {"checkouts": 0.1, "outbox": 30.0, "unlisted": 9000.0}])
def test_lag_within_the_limits_is_accepted(lags: dict[str, float]) -> None:
    Backpressure("orders", LIMITS, lags.get).check()


@pytest.mark.parametrize(
    ("lags", "backlog", "retry_after"),
    [
        ({"checkouts": 0.2, "outbox": 29.0}, "checkouts", 1.0),
        ({"checkouts": 20.0, "outbox": 31.0}, "outbox", 31.0),
        ({"outbox": 4000.0}, "outbox", 60.0),
    ],
)
def test_the_retry_delay_follows_the_worst_lag(lags: dict[str, float], backlog: str, retry_after: float) -> None:
    with pytest.raises(OverloadedError, match=backlog) as rejected:
        Backpressure("orders", LIMITS, lags.get).check()
    assert (rejected.value.code, rejected.value.retry_after_seconds) == ("backpressure", retry_after)


def test_a_lag_that_is_measured_on_demand_counts_and_a_misspelt_one_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    lag_registry.register("projection orders", lambda: 20.0)
    backpressure = Backpressure("orders", {"projection orders": 10, "projection order": 10}, lag_registry.find_lag)

    with pytest.raises(OverloadedError, match="projection orders"):
        backpressure.check()
    backpressure.warn_about_unknown_backlogs()
    lag_registry.clear()
    assert [vars(record)["backlogs"] for record in caplog.records] == [["projection order"]]
