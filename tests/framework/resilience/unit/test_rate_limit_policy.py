"""Tests of the forms in which a rate limit may be written, and is reported to a client."""

import pytest

from dockyard.resilience.gcra import MICROSECONDS_PER_SECOND, RateLimitDecision, RateLimitPolicy


@pytest.mark.parametrize(
    ("text", "policy"),
    [
        ("100/10s", RateLimitPolicy("100/10s", 100, 10)),
        ("5/1m", RateLimitPolicy("5/1m", 5, 60)),
        ("100/min", RateLimitPolicy("100/m", 100, 60)),
        (" 100 / 5 Minutes ", RateLimitPolicy("100/5m", 100, 300)),
        ("10 per second", RateLimitPolicy("10/s", 10, 1)),
        ("1000/day", RateLimitPolicy("1000/d", 1000, 86_400)),
        ("3/week", RateLimitPolicy("3/w", 3, 604_800)),
    ],
)
def test_a_clear_rate_limit_is_accepted(text: str, policy: RateLimitPolicy) -> None:
    assert RateLimitPolicy.parse(text) == policy


@pytest.mark.parametrize(
    "text", ["100", "100/10", "0/s", "5/M", "5/month", "5/ms", "1.5/s", "5/0s"]
)
def test_any_other_rate_limit_is_refused_with_the_expected_form(text: str) -> None:
    with pytest.raises(ValueError, match="such as '100/10s'"):
        RateLimitPolicy.parse(text)


@pytest.mark.parametrize(
    ("ahead_seconds", "parameters"),
    [
        pytest.param(0, "a=999;w=87", id="first request"),
        pytest.param(86_200, "a=1;w=60", id="one request is left"),
        pytest.param(86_313, "a=0;w=86", id="last request"),
        pytest.param(86_400, "a=0;w=87", id="refused"),
        pytest.param(86_314, "a=0;w=1", id="refused just before the next request is allowed"),
    ],
)
def test_the_header_says_when_the_client_regains_a_request(
    ahead_seconds: int, parameters: str
) -> None:
    policy = RateLimitPolicy("daily", 1000, 86_400)

    decision = RateLimitDecision(policy, ahead_seconds * MICROSECONDS_PER_SECOND)

    assert decision.headers["RateLimit"] == f'"daily";{parameters}'
