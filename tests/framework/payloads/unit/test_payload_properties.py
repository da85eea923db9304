"""A property test of the codec, with generated types and values: what it accepts arrives unchanged."""

import dataclasses
import enum
import math
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, NamedTuple
from uuid import UUID

import msgspec
import pydantic
import pytest
from google.protobuf import descriptor_pb2
from hypothesis import given, settings
from hypothesis import strategies as st

from dockyard.errors import InvalidRequestError
from dockyard.payloads import Codec


class Size(enum.Enum):
    SMALL = 1
    LARGE = 2


class Shape(NamedTuple):
    """A type with a strategy for its values."""

    annotation: Any
    values: st.SearchStrategy[Any]


ORDINARY = [
    Shape(bool, st.booleans()),
    Shape(int, st.integers()),
    Shape(float, st.floats(allow_nan=False, allow_infinity=False)),
    Shape(str, st.text(max_size=5)),
    Shape(Decimal, st.decimals(allow_nan=False, allow_infinity=False)),
    Shape(UUID, st.uuids()),
    Shape(date, st.dates()),
    Shape(datetime, st.datetimes(timezones=st.sampled_from([None, UTC]))),
    Shape(timedelta, st.timedeltas(timedelta(days=-9999), timedelta(days=9999))),
    Shape(Size, st.sampled_from(Size)),
]
RISKY = [
    Shape(float, st.sampled_from([math.inf, -math.inf, math.nan])),
    Shape(bytes, st.binary(max_size=3)),
    Shape(pydantic.SecretStr, st.builds(pydantic.SecretStr, st.text(max_size=3))),
    Shape(Any, st.one_of([shape.values for shape in ORDINARY])),
    Shape(str | UUID, st.text(max_size=3) | st.uuids()),
    Shape(int | float, st.integers() | st.floats()),
]


def to_model(library: str, shapes: list[Shape]) -> Shape:
    fields = {f"field_{number}": shape for number, shape in enumerate(shapes)}
    annotations = [(name, shape.annotation) for name, shape in fields.items()]
    cls: Any
    if library == "pydantic":
        definitions: dict[str, Any] = {name: (annotation, ...) for name, annotation in annotations}
        cls = pydantic.create_model("Model", **definitions)
    else:
        cls = (dataclasses.make_dataclass if library == "dataclass" else msgspec.defstruct)(
            "Model", annotations
        )
    values = st.fixed_dictionaries({name: shape.values for name, shape in fields.items()})
    return Shape(cls, values.map(lambda arguments: cls(**arguments)))


def to_container(kind: str, shape: Shape) -> Shape:
    annotation, values = shape
    lists: Any = list
    return {
        "list": Shape(lists.__class_getitem__(annotation), st.lists(values, max_size=2)),
        "tuple": Shape(
            tuple.__class_getitem__((annotation, int)), st.tuples(values, st.integers())
        ),
        "dict": Shape(
            dict.__class_getitem__((int, annotation)),
            st.dictionaries(st.integers(0, 9), values, max_size=2),
        ),
        "optional": Shape(
            annotation if annotation is Any else annotation | None, st.none() | values
        ),
    }[kind]


@st.composite
def payloads(draw: st.DrawFn, leaves: list[Shape]) -> Any:
    """Draw a model class with nested containers and models, and return one of its values."""
    library = draw(st.sampled_from(["pydantic", "dataclass", "msgspec"]))

    def models(inner: st.SearchStrategy[Shape]) -> st.SearchStrategy[Shape]:
        return st.builds(to_model, st.just(library), st.lists(inner, min_size=1, max_size=3))

    def extend(inner: st.SearchStrategy[Shape]) -> st.SearchStrategy[Shape]:
        return st.builds(
            to_container, st.sampled_from(["list", "tuple", "dict", "optional"]), inner
        ) | models(inner)

    return draw(draw(models(st.recursive(st.sampled_from(leaves), extend, max_leaves=4))).values)


def describe(value: Any) -> Any:
    """Convert a value to one that equals only the description of the same types with the same contents."""
    if isinstance(value, pydantic.BaseModel | msgspec.Struct) or dataclasses.is_dataclass(value):
        return type(value), {
            name: describe(getattr(value, name)) for name in type(value).__annotations__
        }
    if isinstance(value, dict):
        return {key: describe(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value), list(map(describe, value))
    return type(value) if not isinstance(value, datetime) else datetime, value


def arrivals(value: Any) -> list[Any]:
    codec: Codec[Any] = Codec(type(value))
    stored = msgspec.json.encode(codec.to_json(value))
    return [
        describe(codec.decode(codec.encode(value))),
        describe(codec.from_json(msgspec.json.decode(stored))),
    ]


@settings(max_examples=50)
@given(payloads(ORDINARY))
def test_ordinary_payload_arrives_unchanged(value: Any) -> None:
    assert arrivals(value) == [describe(value)] * 2


@settings(max_examples=100)
@given(payloads(ORDINARY[:4] + RISKY))
def test_any_payload_arrives_unchanged_or_is_refused(value: Any) -> None:
    try:
        arrived = arrivals(value)
    except TypeError:
        return
    assert arrived == [describe(value)] * 2


@given(
    st.builds(
        descriptor_pb2.UninterpretedOption,
        identifier_value=st.text(max_size=5),
        positive_int_value=st.integers(0, 2**64 - 1),
        negative_int_value=st.none() | st.integers(-(2**63), 0),
        double_value=st.floats(allow_nan=False),
        string_value=st.binary(max_size=5),
        name=st.lists(
            st.fixed_dictionaries({"name_part": st.text(max_size=3), "is_extension": st.booleans()})
        ),
    )
)
def test_protobuf_message_arrives_unchanged(value: Any) -> None:
    assert arrivals(value) == [describe(value)] * 2


@pytest.mark.parametrize(
    "data", [b'{"name": "\xff"}', b'{"other": ' + b"[" * 100_000], ids=["not-utf-8", "deep"]
)
def test_malformed_json_is_an_invalid_request(data: bytes) -> None:
    with pytest.raises(InvalidRequestError):
        Codec(dataclasses.make_dataclass("Lamp", [("name", str)])).decode(data)
