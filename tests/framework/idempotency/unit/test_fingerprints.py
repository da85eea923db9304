"""Tests that a fingerprint depends only on what a request means, and that stored fingerprints keep matching."""

from dataclasses import field, make_dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from itertools import count
from typing import Any
from uuid import UUID

import msgspec
import pydantic
import pytest
from google.protobuf.type_pb2 import Field

from dockyard.idempotency.fingerprints import fingerprint_of

IDS = count(100)
NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


def model(**fields: Any) -> Any:
    return pydantic.create_model("Request", **fields)


def is_same(first: object, retry: object) -> bool:
    return fingerprint_of(retry, declared=type(retry)).matches(
        fingerprint_of(first, declared=type(first)).stored
    )


Old = model(cents=int)
New = model(note=(str, ""), cents=int, tags=(list[str], pydantic.Field(default_factory=list)))
Generated = model(cents=int, id=(UUID, pydantic.Field(default_factory=lambda: UUID(int=next(IDS)))))
Anything = model(value=Any)
OldData = make_dataclass("Old", [("cents", int)])
NewData = make_dataclass(
    "New", [("cents", int), ("note", str, ""), ("tags", list, field(default_factory=list))]
)
NewStruct = msgspec.defstruct("New", [("cents", int), ("note", str, ""), ("tags", list, [])])
Freeze, Unfreeze = (make_dataclass(name, [("account", str)]) for name in ("Freeze", "Unfreeze"))
Either = model(value=Freeze | Unfreeze)


@pydantic.dataclasses.dataclass
class Checked:
    cents: int = pydantic.Field(ge=0)
    tags: list[str] = pydantic.Field(default_factory=list)


@pytest.mark.parametrize(
    ("first", "retry"),
    [
        (Old(cents=1), New(cents=1)),
        (Old(cents=1), New(**New(cents=1).model_dump())),
        (Anything(value=[Old(cents=1)]), Anything(value=[New(cents=1)])),
        (OldData(1), NewData(1)),
        (OldData(1), NewStruct(1)),
        (OldData(1), Checked(1)),
        (
            OldData(1),
            msgspec.defstruct(
                "New", [("cents", int), ("note", str | msgspec.UnsetType, msgspec.UNSET)]
            )(1),
        ),
        (model(line=OldData)(line=OldData(1)), model(line=NewData | None)(line=NewData(1))),
        (Old(cents=1), model(amount=(int, pydantic.Field(alias="cents")))(cents=1)),
        (model(a=int, b=int)(a=1, b=2), model(b=int, a=int)(a=1, b=2)),
        (model(a=(int, 1))(), model(a=(int, 2))()),
        (Generated(cents=1), Generated(cents=1)),
        (Anything(value={"a": 1, "b": 2}), Anything(value={"b": 2, "a": 1})),
        (Anything(value={0, 8}), Anything(value={8, 0})),
        (Anything(value=Decimal("19.9")), Anything(value=Decimal("19.90"))),
        (Anything(value=NOON), Anything(value=NOON.astimezone(timezone(timedelta(hours=2))))),
    ],
)
def test_requests_with_one_meaning_match(first: object, retry: object) -> None:
    assert is_same(first, retry)
    assert is_same(retry, first)


def filled_later() -> Any:
    request = New(cents=1)
    request.tags.append("gift")
    return request


@pytest.mark.parametrize(
    ("first", "other"),
    [
        (Old(cents=1), New(cents=2)),
        (Old(cents=1), New(cents=1, note="gift")),
        (New(cents=1), filled_later()),
        (Generated(cents=1, id=UUID(int=1)), Generated(cents=1, id=UUID(int=2))),
        (Either(value=Freeze("a")), Either(value=Unfreeze("a"))),
        (Anything(value=pydantic.SecretStr("a")), Anything(value=pydantic.SecretStr("b"))),
        (Anything(value=[1, 2]), Anything(value=[2, 1])),
        (Anything(value=1), Anything(value="1")),
        (Anything(value=float("inf")), Anything(value=None)),
        (Anything(value=Decimal(10**40)), Anything(value=Decimal(10**40 + 1))),
        (Field(number=1), Field(number=2)),
    ],
)
def test_requests_with_different_meanings_do_not_match(first: object, other: object) -> None:
    assert not is_same(first, other)


def test_members_of_a_union_do_not_match() -> None:
    first, other = (
        fingerprint_of(cls("a"), declared=Freeze | Unfreeze) for cls in (Freeze, Unfreeze)
    )
    assert not other.matches(first.stored)


def test_stored_digest_never_changes() -> None:
    value = [
        New(cents=1, note="é"),
        {"a": {2, 1}},
        0.5,
        Decimal("1.10"),
        NOON,
        UUID(int=7),
        b"\xff",
        Field(number=3),
    ]
    assert fingerprint_of(value).stored.hex()[:16] == "87906cb426f21545"
