"""Tests of the request context: priority parsing, header propagation and deadline checks."""

import math

import pytest

from dockyard.clock import SystemClock
from dockyard.errors import UnavailableError
from dockyard.request.metadata import (
    BACKGROUND_METADATA,
    ClientDisconnectFlag,
    Priority,
    RequestMetadata,
    current_request,
    parse_priority,
    parse_request_metadata,
    use_request_metadata,
)


@pytest.mark.parametrize(
    ("urgency", "priority"),
    [
        ("u=0", Priority.CRITICAL),
        ("u=3", Priority.NORMAL),
        ("i, u=7", Priority.SHEDDABLE),
        ("i", Priority.NORMAL),
        ("u=9", Priority.NORMAL),
        ("", Priority.NORMAL),
    ],
)
def test_urgency_maps_to_the_nearest_priority(urgency: str, priority: Priority) -> None:
    assert parse_priority(urgency) is priority


@pytest.mark.parametrize("priority", Priority)
@pytest.mark.parametrize("attempt", [1, 3])
def test_context_round_trips_through_headers(priority: Priority, attempt: int) -> None:
    sent = RequestMetadata(priority=priority, attempt=attempt)
    assert parse_request_metadata(sent.headers, math.inf) == sent


def test_default_context_has_no_headers() -> None:
    assert BACKGROUND_METADATA.headers == ()


def test_request_without_a_priority_has_the_normal_one() -> None:
    assert parse_request_metadata([("user-agent", "grpcurl")], math.inf).priority is Priority.NORMAL


def test_expired_or_disconnected_request_raises() -> None:
    now, client = SystemClock().monotonic(), ClientDisconnectFlag()
    RequestMetadata(now + 60, client=client).raise_if_expired()
    with pytest.raises(UnavailableError, match="deadline expired"):
        RequestMetadata(now - 1).raise_if_expired()
    client.is_disconnected = True
    with pytest.raises(UnavailableError, match="deadline expired"):
        RequestMetadata(client=client).raise_if_expired()


def test_context_is_restored_after_the_block() -> None:
    request = RequestMetadata(priority=Priority.SHEDDABLE)
    with use_request_metadata(request):
        assert current_request() is request
    assert current_request() is BACKGROUND_METADATA
