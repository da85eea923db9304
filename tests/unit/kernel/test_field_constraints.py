"""Tests that every request field has a constraint, and that plain validation and pydantic agree on it."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from typing import Annotated

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from pydantic import TypeAdapter, ValidationError

from dockyard.errors import InvalidRequestError
from dockyard.http.json_bodies import field_constraints, optional_field_constraints
from dockyard.v1 import coordination_pb2, messages_pb2
from dockyard.validation import (
    FIELD_CONSTRAINTS,
    VERSION_MAX,
    validate_field,
    validate_timestamp,
    validate_version,
)
from shop.inventory.v1 import inventory_pb2
from shop.order.v1 import admin_pb2, order_pb2, projections_pb2
from shop.payment.v1 import payment_pb2
from shop.shipping.v1 import shipping_pb2

CONTRACTS = (
    coordination_pb2,
    inventory_pb2,
    messages_pb2,
    admin_pb2,
    order_pb2,
    payment_pb2,
    shipping_pb2,
    projections_pb2,
)

# Strings that no field accepts.
INVALID_STRINGS = ("", "\0", "a\0b", "a\nb", "\x1b[31m", "\x7f", "\x85", "x" * 8193, " ", "\u00a0")
PERSIAN = "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645"
# Strings that every free-text field accepts.
FREE_TEXT_SAMPLES = (
    "Ada Lovelace, née Byron",
    "東京",
    "\U0001f9d1\u200d\U0001f680",
    "می\u200cخواهم",
    "O'Brien; --",
    "<b>",
)


def string_fields(message: Descriptor, seen: frozenset[str] = frozenset()) -> Iterator[str]:
    for field in message.fields:
        if field.type == FieldDescriptor.TYPE_STRING:
            yield field.name
        elif field.message_type is not None and field.message_type.full_name not in seen:
            yield from string_fields(field.message_type, seen | {message.full_name})


def test_every_grpc_request_string_field_has_a_constraint() -> None:
    request_fields = {
        name
        for contract in CONTRACTS
        for service in contract.DESCRIPTOR.services_by_name.values()
        for method in service.methods
        for name in string_fields(method.input_type)
    }
    assert request_fields <= FIELD_CONSTRAINTS.keys()


@pytest.mark.parametrize("field", FIELD_CONSTRAINTS)
def test_empty_oversized_and_control_character_strings_are_rejected(field: str) -> None:
    adapter = TypeAdapter[str](Annotated[str, field_constraints(field)])
    for text in INVALID_STRINGS:
        assert not FIELD_CONSTRAINTS[field].is_valid(text), repr(text)
        with pytest.raises(ValidationError):
            adapter.validate_python(text)
        with pytest.raises(InvalidRequestError, match=f"{field} must be non-empty") as raised:
            validate_field(field, text)
        assert raised.value.fields == {field: FIELD_CONSTRAINTS[field].requirement}


@pytest.mark.parametrize("field", ["name", "street", "city", "reason", "operator", "justification", "evidence"])
def test_free_text_fields_accept_any_script(field: str) -> None:
    adapter = TypeAdapter[str](Annotated[str, field_constraints(field)])
    for text in FREE_TEXT_SAMPLES:
        assert validate_field(field, text) == text == adapter.validate_python(text)


def test_optional_field_accepts_empty_but_no_other_invalid_string() -> None:
    adapter = TypeAdapter[str](Annotated[str, optional_field_constraints("customer_id")])
    assert adapter.validate_python("") == ""
    for text in INVALID_STRINGS[1:]:
        with pytest.raises(ValidationError):
            adapter.validate_python(text)


@pytest.mark.parametrize("version", [0, -1, VERSION_MAX + 1, 2**63])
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
