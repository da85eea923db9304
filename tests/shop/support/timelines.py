"""Made-up entries of an order's timeline, as the REST API returns them."""

from typing import Any


def make_entry(
    second: str, service: str, description: str, kind: str, **overrides: Any
) -> dict[str, Any]:
    at = f"2026-01-31T12:00:{second}Z"
    return {
        "at": at,
        "service": service,
        "description": description,
        "step": "",
        "attempt": 0,
        "detail": "",
        "kind": kind,
        **overrides,
    }
