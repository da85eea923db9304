"""Tests that every supported payload type survives both encodings, and that bad data gives a typed error."""

import math
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, cast
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pydantic
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.type_pb2 import Field, Option
from pydantic import BaseModel, ConfigDict, TypeAdapter, ValidationError

from dockyard.errors import (
    InvalidRequestError,
    RejectedError,
    UnavailableError,
    UnknownContractError,
)
from dockyard.http import RequestBody
from dockyard.payloads import Codec, describe_exception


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


class Route(BaseModel):
    stops: frozenset[str]
    detour: Route | None = None


DAY = date(2026, 1, 31)
ROUTE = Route(stops=frozenset("ab"), detour=Route(stops=frozenset()))
VALUES = [
    ROUTE,
    Model(day=DAY, nights=2),
    Data(DAY, {1: 2.5}),
    Struct(("a",)),
    Field(number=3, packed=True),
    None,
]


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


class Renamed(BaseModel):
    quantity: int = pydantic.Field(default=1, serialization_alias="qty")


class Login(BaseModel):
    password: pydantic.SecretStr | None


@dataclass
class Account:
    logins: list[Login]


@dataclass
class Either:
    value: Data | Account


@dataclass
class Located:
    path: dict[str, Path]


class Closed(msgspec.Struct, forbid_unknown_fields=True):
    count: int


@pydantic.dataclasses.dataclass
class Checked:
    count: int = pydantic.Field(ge=0, alias="n")
    tags: list[str] = pydantic.Field(default_factory=list)


@dataclass
class HasChecked:
    checked: Checked


def model(annotation: Any, default: Any = ..., **config: Any) -> type[BaseModel]:
    return pydantic.create_model(
        "Sample", __config__=cast(ConfigDict, config), value=(annotation, default)
    )


@pytest.mark.parametrize(
    ("payload_type", "name"),
    [
        (Renamed, "Renamed.quantity"),
        (model(dict[str, list[Renamed]]), "Renamed.quantity"),
        (model(int, pydantic.Field(default=0, validation_alias="other")), "Sample.value"),
        (model(int, pydantic.Field(default=0, exclude=True)), "Sample.value"),
        (model(Callable[[], None]), "Sample.value"),
        (model(threading.Thread, arbitrary_types_allowed=True), "Sample.value"),
        (Account, "Login.password"),
        (Either, "Either.value"),
        (Located, "Located.path"),
        (Closed, "Closed.count"),
        (HasChecked, "Checked.count"),
        (model(pydantic.FutureDatetime), "Sample.value"),
    ],
)
def test_type_that_would_change_its_values_is_refused_with_the_field(
    payload_type: type, name: str
) -> None:
    with pytest.raises(TypeError, match=f"the field {name} "):
        Codec(payload_type)


class Longer(Model):
    guests: int


@dataclass
class Loose:
    value: Any = field(compare=False)


@pytest.mark.parametrize(
    "value",
    [
        model(float | None)(value=math.inf),
        model(float)(value=math.nan),
        model(Model)(value=Longer(day=DAY, nights=1, guests=2)),
        model(Annotated[int, pydantic.AfterValidator(lambda euros: euros * 100)])(value=1),
        model(str | date)(value=DAY),
        model(bytes)(value=b"\xff"),
        model(str).model_construct(value="\ud800"),
        Loose(Decimal("0.1")),
        Loose({1: "one"}),
        Loose(math.inf),
    ],
    ids=repr,
)
def test_value_that_would_change_is_refused(value: Any) -> None:
    for encode in (Codec(type(value)).encode, Codec(type(value)).to_json):
        with pytest.raises(TypeError, match="cannot be sent or stored"):
            encode(value)


@pytest.mark.parametrize("error", [KeyError, RejectedError, UnavailableError])
@pytest.mark.parametrize("declare", [dataclass, pydantic.dataclasses.dataclass])
def test_any_error_of_a_validator_means_invalid_data(error: type[Exception], declare: Any) -> None:
    @declare
    class Renewal:
        tariff: str

        def __post_init__(self) -> None:
            raise error(self.tariff)

    with pytest.raises(
        InvalidRequestError, match=f"^invalid Renewal: a validator raised {error.__name__}$"
    ):
        Codec(Renewal).from_json({"tariff": "basic"})
    with pytest.raises(UnknownContractError):
        Codec(Renewal).receive(b'{"tariff": "basic"}')


def test_refusal_names_the_place_but_not_the_value() -> None:
    with pytest.raises(
        TypeError, match=r"Loose\.value\.pins\.1 is UUID, but would arrive as str"
    ) as raised:
        Codec(Loose).encode(Loose({"pins": [1, UUID(int=0xC0FFEE)]}))
    assert "c0ffee" not in str(raised.value)


class Priced(RequestBody):
    price: int
    pin: Annotated[
        pydantic.SecretStr, pydantic.PlainSerializer(pydantic.SecretStr.get_secret_value)
    ]

    @pydantic.computed_field  # type: ignore[prop-decorator]
    @property
    def with_tax(self) -> int:
        return self.price * 2


@dataclass
class Mixed:
    priced: Priced
    message: Field
    at: datetime


def test_computed_fields_own_serializers_and_mixed_libraries_are_accepted() -> None:
    repeated_hour = datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"), fold=1)
    value = Mixed(Priced(price=7, pin=pydantic.SecretStr("1234")), Field(number=3), repeated_hour)
    arrived = Codec(Mixed).decode(Codec(Mixed).encode(value))
    assert (arrived.priced, arrived.message, arrived.at.isoformat()) == (
        value.priced,
        value.message,
        value.at.isoformat(),
    )


def test_pydantic_reads_its_own_dataclasses_and_those_inside_its_models() -> None:
    assert vars(Codec(Checked).decode(b'{"n": 5}')) == {"count": 5, "tags": []}
    located = model(Located)(value=Located({"home": Path("/home")}))
    assert Codec(type(located)).decode(Codec(type(located)).encode(located)) == located


def test_unknown_fields_are_ignored_even_if_the_model_forbids_them() -> None:
    assert Codec(Priced).decode(b'{"price": 7, "pin": "1", "note": "new"}').price == 7
    new_field = {"number": 3, "note": "new", "options": [{"name": "a", "note": "new"}]}
    assert Codec(Field).from_json(new_field) == Field(number=3, options=[Option(name="a")])


def test_unknown_enum_value_of_a_protobuf_message_does_not_become_the_default() -> None:
    with pytest.raises(InvalidRequestError, match="TYPE_NEW"):
        Codec(Field).from_json({"kind": "TYPE_NEW"})


@pytest.mark.parametrize("payload_type", [Model, Data])
def test_data_of_another_release_can_wait_but_malformed_data_cannot(payload_type: type) -> None:
    with pytest.raises(UnknownContractError):
        Codec(payload_type).receive(b'{"day": "tomorrow"}')
    with pytest.raises(InvalidRequestError):
        Codec(payload_type).receive(b"{")


class Preferences(pydantic.BaseModel):
    language: str = "en"
    is_muted: bool = False


def test_unset_fields_are_kept_without_the_keys_of_a_dict_or_refused() -> None:
    by_address = pydantic.RootModel[dict[str, Preferences]]
    codec, changes = (
        Codec(by_address, keeps_unset=True),
        {"bob@example.com": {}, "ada@example.com": {"language": "en"}},
    )
    stored = codec.to_json(by_address.model_validate(changes))
    assert "example.com" not in str(stored["$dockyard.unset"])
    assert codec.from_json(dict(sorted(stored.items()))).model_dump(exclude_unset=True) == changes
    as_list = pydantic.RootModel[list[Preferences]]
    with pytest.raises(TypeError, match="would lose which fields are set"):
        Codec(as_list, keeps_unset=True).encode(as_list([Preferences()]))


def test_a_stored_validation_error_omits_its_input() -> None:
    with pytest.raises(ValidationError, match="Quay 1") as raised:
        TypeAdapter(int).validate_python("Quay 1, Oslo")
    assert "[type=int_parsing, input_type=str]" in describe_exception(raised.value)
