"""Tests that backpressure rejects new work while the lag of a backlog exceeds its limit."""

from dataclasses import dataclass
from typing import Any

import pytest

from dockyard import Saga, Service, Topic
from dockyard.errors import OverloadedError, StartupError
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
def test_the_retry_delay_follows_the_worst_lag(
    lags: dict[str, float], backlog: str, retry_after: float
) -> None:
    with pytest.raises(OverloadedError, match=backlog) as rejected:
        Backpressure("orders", LIMITS, lags.get).check()
    assert (rejected.value.code, rejected.value.retry_after_seconds) == (
        "backpressure",
        retry_after,
    )


@dataclass
class Trip:
    id: str


TRIPS = Topic("trips", events=[Trip], publishers=["trips"], subscribers=["hotels"])
ROOMS = Topic("rooms", events=[Trip], publishers=["hotels"], subscribers=["trips"])


@pytest.mark.parametrize(
    ("backlog", "seconds", "remedy"),
    [
        ((TRIPS, "hotles"), 1, r"use one of \['hotels'\]"),
        ((ROOMS, "trips"), 1, "service.publishes"),
        (Saga("book", input=Trip), 1, "service.coordinator"),
        ("consumer hotels-trips", 1, "is not a backlog"),
        (TRIPS, 1, "is not a backlog"),
        ((TRIPS, "hotels"), 0, "positive number"),
    ],
)
def test_an_unknown_backlog_is_refused_with_the_remedy(
    backlog: object, seconds: float, remedy: str
) -> None:
    service = Service("trips")
    service.admission_control(max_lag_seconds={backlog: seconds})
    service.publishes(TRIPS)

    with pytest.raises(StartupError, match=remedy):
        service.registry.resolve_backlogs()


def test_a_second_declaration_cannot_replace_the_first() -> None:
    service = Service("trips")
    service.admission_control()

    with pytest.raises(ValueError, match="one call"):
        service.admission_control()


@pytest.mark.parametrize(
    "options",
    [{"name": {(TRIPS, "hotels"): 1}}, {"max_lag_seconds": 60}, {"refuse_early": "POST /a"}],
)
def test_an_argument_of_the_wrong_shape_is_refused(options: dict[str, Any]) -> None:
    with pytest.raises(TypeError, match="as in"):
        Service("trips").admission_control(**options)
