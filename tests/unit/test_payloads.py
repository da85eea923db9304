"""Tests that every supported payload type survives both encodings, and that bad data gives a typed error."""

from dataclasses import dataclass
from datetime import date
from typing import Any

import msgspec
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.type_pb2 import Field
from pydantic import BaseModel, ConfigDict

from dockyard.errors import InvalidRequestError
from dockyard.payloads import Codec


class Model(BaseModel):
    model_config = ConfigDict(strict=True)
    day: date
    nights: int


@dataclass
class Data:
    day: date
    prices: dict[int, float]


class Struct(msgspec.Struct):
    ids: tuple[str, ...]


DAY = date(2026, 1, 31)
VALUES = [Model(day=DAY, nights=2), Data(DAY, {1: 2.5}), Struct(("a",)), Field(number=3, packed=True), None]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def test_value_survives_both_encodings(value: Any) -> None:
    codec: Codec[Any] = Codec(None if value is None else type(value))
    assert codec.decode(codec.encode(value)) == value
    assert codec.from_json(msgspec.json.decode(msgspec.json.encode(codec.to_json(value)))) == value


@pytest.mark.parametrize("payload_type", [Model, Data, Struct, Duration])
def test_malformed_data_is_an_invalid_request(payload_type: type) -> None:
    with pytest.raises(InvalidRequestError, match=payload_type.__name__):
        Codec(payload_type).decode(b"\xff\xff")


def test_validation_error_does_not_quote_the_input() -> None:
    with pytest.raises(InvalidRequestError, match="nights") as raised:
        Codec(Model).from_json({"day": "2026-01-31", "nights": "secret"})
    assert "secret" not in raised.value.message


def test_wrong_types_are_rejected() -> None:
    with pytest.raises(TypeError, match="must be a Pydantic model"):
        Codec(int)
    with pytest.raises(TypeError, match="expected Model, got NoneType"):
        Codec[Any](Model).encode(None)
