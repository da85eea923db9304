"""Tests of string constraints: plain validation, Pydantic and protobuf validation agree on them."""

from datetime import UTC, datetime, timedelta, timezone
from typing import Annotated

import pytest
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo, Help, LocalizedMessage, RequestInfo
from pydantic import TypeAdapter, ValidationError

from dockyard import validation
from dockyard.errors import InvalidRequestError
from dockyard.grpc.validation import validate_message
from dockyard.validation import StringConstraint, constrain_fields, free_text, identifier
from order.schemas import MAX_VERSION, validate_timestamp, validate_version

# Strings that no field accepts.
INVALID_STRINGS = ("", "\0", "a\0b", "a\nb", "\x1b[31m", "\x7f", "\x85", "x" * 8193, " ", "\u00a0")
# Strings that every free-text field accepts.
FREE_TEXT_SAMPLES = (
    "Ada Lovelace, née Byron",
    "東京",
    "\U0001f9d1\u200d\U0001f680",
    "می\u200cخواهم",
    "O'Brien; --",
    "<b>",
)


@pytest.mark.parametrize(
    "constraint", [free_text(200), identifier(64), validation.TRANSACTION_ID, validation.PAGE_TOKEN]
)
def test_empty_oversized_and_control_character_strings_are_rejected(
    constraint: StringConstraint,
) -> None:
    adapter = TypeAdapter[str](Annotated[str, constraint])
    for text in INVALID_STRINGS:
        with pytest.raises(ValidationError) as from_pydantic:
            adapter.validate_python(text)
        with pytest.raises(InvalidRequestError, match="guest must be non-empty") as raised:
            constraint.check("guest", text)
        assert raised.value.fields == {"guest": from_pydantic.value.errors()[0]["msg"]}
    assert adapter.json_schema()["maxLength"] == constraint.max_length


def test_free_text_accepts_any_script() -> None:
    adapter = TypeAdapter[str](Annotated[str, free_text(200)])
    for text in FREE_TEXT_SAMPLES:
        assert free_text(200).check("guest", text) == text == adapter.validate_python(text)


def test_optional_field_accepts_empty_but_no_other_invalid_string() -> None:
    adapter = TypeAdapter[str](Annotated[str, identifier(64).optional])
    assert adapter.validate_python("") == ""
    for text in INVALID_STRINGS[1:]:
        with pytest.raises(ValidationError):
            adapter.validate_python(text)


@pytest.mark.parametrize(
    ("message", "path"),
    [
        (ErrorInfo(reason="a\0b"), "reason"),
        (ErrorInfo(reason="x" * 4097), "reason"),
        (ErrorInfo(metadata={"guest": "\x1b[31m"}), "metadata.0.value"),
        (Help(links=[Help.Link(url="\0")]), "links.0.url"),
    ],
)
def test_undeclared_protobuf_field_gets_the_default_constraint(message: Message, path: str) -> None:
    validate_message(ErrorInfo(reason="two\nlines", metadata={"guest": ""}))
    with pytest.raises(InvalidRequestError) as raised:
        validate_message(message)
    assert raised.value.fields.keys() == {path}


def test_narrowest_scope_constrains_a_protobuf_field() -> None:
    constrain_fields("google.rpc", locale=identifier(2), request_id=identifier(2))
    constrain_fields("google.rpc.RequestInfo", request_id=identifier(4))

    validate_message(RequestInfo(request_id="abcd"))
    for message in (RequestInfo(request_id="abcde"), LocalizedMessage(locale="abc")):
        with pytest.raises(InvalidRequestError):
            validate_message(message)


@pytest.mark.parametrize("version", [0, -1, MAX_VERSION + 1, 2**63])
def test_out_of_range_version_is_rejected(version: int) -> None:
    with pytest.raises(InvalidRequestError, match="as_of"):
        validate_version(version)


@pytest.mark.parametrize(
    "at",
    [
        datetime(1, 1, 1, tzinfo=timezone(timedelta(hours=23))),
        datetime(9999, 12, 31, 23, 59, tzinfo=timezone(timedelta(hours=-23))),
        datetime(2026, 1, 31),  # noqa: DTZ001  (naive on purpose)
    ],
)
def test_naive_or_out_of_range_timestamp_is_rejected(at: datetime) -> None:
    with pytest.raises(InvalidRequestError, match="as_of"):
        validate_timestamp(at)
    today = datetime(2026, 1, 31, tzinfo=UTC)
    assert validate_timestamp(today) == today
