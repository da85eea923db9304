"""Bodies are read strictly, and refusing one costs less than reading it."""

import json

import pytest

from libs.edge.bodies import KEYS_MAX, read_json
from libs.kernel.errors import Invalid

REFUSED = {
    "a name twice": b'{"quantity": 1, "quantity": 2}',
    "a name twice, written otherwise": b'{"sku": 1, "s\\u006bu": 2}',
    "a name twice, further inside": b'[{"a": {"b": 1, "b": 1}}]',
    "no number": b'{"quantity": NaN}',
    "endless": b'{"quantity": -Infinity}',
    "nested without end": b"[" * 100_000,
    "no UTF-8": b'"\xff"',
    "half of it": b'{"quantity": ',
    "two values": b"{} {}",
    "nothing": b" ",
    "more objects than anything has": b"[" + b"{}," * 80_000 + b"{}]",
    "more fields than anything has": json.dumps(dict.fromkeys(map(str, range(27_000)), 1)).encode(),
}


@pytest.mark.parametrize("body", REFUSED.values(), ids=REFUSED)
def test_it_is_refused(body: bytes) -> None:
    with pytest.raises(Invalid) as refused:
        read_json(body)
    assert refused.value.code == "malformed-body"


def test_what_is_plain_json_is_read() -> None:
    told = {
        "lines": [{"sku": "lamp", "quantity": 2}],
        "name": "東京",
        "more": dict.fromkeys(map(str, range(KEYS_MAX)), None),
    }
    assert read_json(json.dumps(told).encode()) == told


@pytest.mark.parametrize(
    ("body", "value"),
    [("2.0", 2), ("2e3", 2000), ("-0.0", 0), ("2.5", 2.5), ("9007199254740991.0", 2**53 - 1)],
)
def test_an_integer_may_be_written_as_a_number_without_a_fraction(body: str, value: float) -> None:
    read = read_json(body.encode())
    assert read == value and type(read) is type(value)


@pytest.mark.parametrize("body", ["9007199254740993.0", "1e400"])
def test_a_number_that_is_not_exact_becomes_no_integer(body: str) -> None:
    assert isinstance(read_json(body.encode()), float)
