"""Tests of the errors that a cart's checkout makes of the order service's responses."""

import httpx
import pytest

from cart.orders import _to_error
from dockyard import RequestInProgressError, UnavailableError


@pytest.mark.parametrize(
    ("code", "headers", "delay"),
    [("erasure-in-progress", {}, None), ("request-in-progress", {"Retry-After": "2"}, 2)],
)
def test_a_conflict_has_a_retry_delay_only_if_the_order_service_gave_one(
    code: str, headers: dict[str, str], delay: int | None
) -> None:
    headers = headers | {"Content-Type": "application/problem+json"}
    error = _to_error(httpx.Response(409, json={"code": code, "detail": "no"}, headers=headers))

    assert error.code == code
    assert error.retry_after_seconds == delay
    assert not isinstance(error, UnavailableError), "the client would be told to retry"
    assert isinstance(error, RequestInProgressError) is (delay is not None)
