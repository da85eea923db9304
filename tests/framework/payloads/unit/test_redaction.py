"""Tests that the values of marked fields are removed from an error's text, however it writes them."""

import json
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any
from urllib.parse import urlencode

import msgspec
import pytest
from google.protobuf.type_pb2 import Enum as EnumMessage
from google.protobuf.type_pb2 import EnumValue, Option
from hypothesis import given
from hypothesis import strategies as st
from pydantic import BaseModel

from dockyard import Personal, RejectedError, mark_personal
from dockyard.payloads import describe_details, describe_exception, describe_message
from dockyard.redaction import PLACEHOLDER, list_parts, note_payloads, redact, redact_code


@dataclass(frozen=True)
class Signup:
    person_id: str
    value: Annotated[Any | None, Personal(subject="person_id")]


class Address(BaseModel):
    street: str
    floor: int


class Diet(Enum):
    KOSHER = "kosher"


class Batch(msgspec.Struct):
    signups: dict[str, list[Signup]]


WRITERS = [
    str,
    repr,
    ascii,
    json.dumps,
    str.upper,
    str.lower,
    lambda text: msgspec.json.encode(text).decode(),
    lambda text: repr(text.encode()),
    lambda text: repr(ValueError(f'"{text}"')),
    lambda text: urlencode({"q": text}),
    lambda text: repr(Signup("p1", text)),
]


@given(st.text(st.sampled_from("'\"\\\n\t\0 .*(/@+äßİ王😀x")), st.sampled_from(WRITERS))
def test_a_text_is_removed_in_each_spelling(middle, write) -> None:
    value = f"Lovelace{middle}Byron"

    text = redact(f"refused {write(value)} today", Signup("p1", value))

    assert text.startswith("refused ") and text.endswith(" today")
    assert "lovelace" not in text.lower() and "byron" not in text.lower()


@pytest.mark.parametrize(
    ("value", "text", "expected"),
    [
        ("Al", "Al is Already al dente", "* is Already al dente"),
        ("a", "a room is a room", "a room is a room"),
        (True, "True", "True"),
        ("", "no room", "no room"),
        ("Anna", "ANNA is not in Savannah", "* is not in Savannah"),
        ("data", "data and data", "* and *"),
        ("王明", "王明已被封禁", "*已被封禁"),
        (42, "age 42, error 1042", "age *, error 1042"),
        (Decimal("1200.50"), "Decimal('1200.50') or 1200.50", "* or *"),
        (date(1990, 1, 2), "1990-01-02 datetime.date(1990, 1, 2)", "* *"),
        (datetime(1990, 1, 2, 3, tzinfo=UTC), "at 1990-01-02T03:00:00Z", "at *"),
        (Diet.KOSHER, "no kosher meal", "no * meal"),
        (b"\xff\x00secret", r"b'\xff\x00secret'", "b'*'"),
        (Address(street="Kai 1", floor=12), "street='Kai 1' floor=12", "street='*' floor=*"),
        ({"ada@example.org": ["+49 30 1"]}, "ada@example.org: +49 30 1", "*: *"),
    ],
)
def test_only_the_value_is_removed(value, text, expected) -> None:
    payload = Batch({"new": [Signup("p1", value)]})

    once = redact(f"p1: {text}", payload)

    assert once == f"p1: {expected}".replace("*", PLACEHOLDER)
    assert redact(once, payload) == once


def test_a_marked_field_of_a_protobuf_message_is_removed() -> None:
    mark_personal(EnumValue, "options")
    message = EnumMessage(enumvalue=[EnumValue(name="kept", options=[Option(name="O'Hära")])])

    text = redact(message, message)

    assert "kept" in text and "ra" not in text


def test_an_error_keeps_its_text_and_passes_its_payloads_to_the_errors_that_it_causes() -> None:
    email = "ada@example.org"
    cause = KeyError(email)
    note_payloads(cause, Signup("p1", email))
    error = RejectedError(f"{'x' * 990} {email}", details={email: "blocked", "to": email})
    error.__cause__ = ExceptionGroup("tasks", [cause])

    assert email in error.message
    assert "ada" not in describe_message(error), "the cut must leave no part of the value"
    assert describe_details(error) == {PLACEHOLDER: "blocked", "to": PLACEHOLDER}
    assert describe_exception(cause) == f"KeyError: '{PLACEHOLDER}'"


@pytest.mark.parametrize(
    ("value", "code", "expected"),
    [
        ("ada@example.org", "bad-ada@example.org", f"bad-{PLACEHOLDER}"),
        ("030-123-456", "bad-030-123-456", f"bad-{PLACEHOLDER}"),
        ("Lovelace", "bad-Lovelace", f"bad-{PLACEHOLDER}"),
        ("Card", "card.declined", "card.declined"),
        ("Card", "CARD_DECLINED", "CARD_DECLINED"),
        ("insufficient", "InsufficientFunds", "InsufficientFunds"),
        ("breaker-open", "breaker-open", "breaker-open"),
        ("404", "http-404", "http-404"),
        ("error", "error-40001", "error-40001"),
    ],
)
def test_a_code_keeps_only_ordinary_words(value: str, code: str, expected: str) -> None:
    assert redact_code(code, Signup("p1", value)) == expected


def test_the_payloads_are_searched_once_for_all_details():
    searches = []

    class Payload:
        pass

    @list_parts.register(Payload)
    def search(payload):
        searches.append(payload)
        return [Signup("p1", "kosher")]

    error = RejectedError("no", details={f"meal-{number}": "kosher" for number in range(100)})
    note_payloads(error, Payload())

    assert set(describe_details(error).values()) == {PLACEHOLDER}
    assert len(searches) == 1
