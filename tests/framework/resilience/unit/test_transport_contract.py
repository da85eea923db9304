"""Tests of the arguments that `ResilientTransport` accepts, and of the errors that it raises."""

import pickle
from typing import Any

import httpx
import pytest
import tenacity

from dockyard import Service
from dockyard.resilience import ResilientTransport


@pytest.mark.parametrize("option", ["max_attempts", "deadline_seconds", "max_calls"])
def test_a_limit_of_zero_is_refused(option: str) -> None:
    options: dict[str, Any] = {option: 0}

    with pytest.raises(ValueError, match=option):
        ResilientTransport("api", **options)


@pytest.mark.parametrize("backoff", [2, None, tenacity.wait_fixed, tenacity.stop_after_attempt(3)])
def test_a_backoff_that_is_no_wait_strategy_is_refused_at_the_declaration(backoff: Any) -> None:
    service = Service("shop")

    for declare in (ResilientTransport, service.http_client, service.grpc_client):
        with pytest.raises(TypeError, match="tenacity wait strategy"):
            declare("api", backoff=backoff)


@pytest.mark.parametrize(
    "error_class", [httpx.ReadTimeout, httpx.ConnectError, httpx.RemoteProtocolError]
)
async def test_an_error_can_be_pickled(error_class: type[httpx.TransportError]) -> None:
    def fail(request: httpx.Request) -> httpx.Response:
        raise error_class("failed")

    client = httpx.AsyncClient(
        transport=ResilientTransport("api", httpx.MockTransport(fail), max_attempts=1)
    )
    with pytest.raises(error_class) as caught:
        await client.get("http://api")

    copy = pickle.loads(pickle.dumps(caught.value))  # noqa: S301

    assert (type(copy), repr(copy), copy.request.url) == (
        caught.type,
        repr(caught.value),
        "http://api",
    )
