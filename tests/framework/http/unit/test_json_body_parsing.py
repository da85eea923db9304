"""Tests of strict JSON parsing of request bodies, including the limits on nesting and size."""

import json

import pytest
from fastapi import HTTPException

from dockyard.http.json_bodies import parse_json
from shop.request_limits import JSON_LIMITS

INVALID_BODIES = {
    "duplicate key": b'{"quantity": 1, "quantity": 2}',
    "duplicate key with an escape": b'{"sku": 1, "s\\u006bu": 2}',
    "nested duplicate key": b'[{"a": {"b": 1, "b": 1}}]',
    "NaN": b'{"quantity": NaN}',
    "Infinity": b'{"quantity": -Infinity}',
    "nested too deeply": b"[" * 100_000,
    "invalid UTF-8": b'"\xff"',
    "lone surrogate": b'{"name": ["\\ud83d"]}',
    "lone surrogate in a key": b'{"\\uDC8A": 1}',
    "truncated": b'{"quantity": ',
    "two values": b"{} {}",
    "only whitespace": b" ",
    "too many objects": b"[" + b"{}," * 2_500 + b"{}]",
    "too many keys": json.dumps(dict.fromkeys(map(str, range(33)), 1)).encode(),
}


@pytest.mark.parametrize("body", INVALID_BODIES.values(), ids=INVALID_BODIES)
def test_malformed_or_ambiguous_json_is_rejected(body: bytes) -> None:
    with pytest.raises(HTTPException) as raised:
        parse_json(body, JSON_LIMITS)
    assert raised.value.status_code == 400


def test_valid_json_is_parsed() -> None:
    document = {
        "lines": [{"sku": "lamp", "quantity": 2}],
        "name": "東京 💊 \\ud800",
        "large": 10**30,
        "more": dict.fromkeys(map(str, range(JSON_LIMITS.max_keys)), None),
    }
    assert parse_json(json.dumps(document).encode(), JSON_LIMITS) == document


@pytest.mark.parametrize(
    ("body", "value"),
    [("2.0", 2), ("2e3", 2000), ("-0.0", 0), ("2.5", 2.5), ("9007199254740991.0", 2**53 - 1)],
)
def test_whole_float_is_parsed_as_an_integer(body: str, value: float) -> None:
    parsed = parse_json(body.encode())
    assert parsed == value and type(parsed) is type(value)


@pytest.mark.parametrize("body", ["9007199254740993.0", "1e300"])
def test_inexact_number_stays_a_float(body: str) -> None:
    assert isinstance(parse_json(body.encode()), float)
