"""What a text may be: the same to Python, to pydantic and to JSON Schema, for every field that callers can send."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from typing import Annotated

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from pydantic import TypeAdapter, ValidationError

from dockyard_contracts.coordination.v1 import coordination_pb2
from dockyard_contracts.inventory.v1 import inventory_pb2
from dockyard_contracts.messages.v1 import messages_pb2
from dockyard_contracts.order.v1 import admin_pb2, order_pb2, projections_pb2
from dockyard_contracts.payment.v1 import payment_pb2
from dockyard_contracts.shipping.v1 import shipping_pb2
from libs.edge.bodies import limits, optional
from libs.kernel.errors import Invalid
from libs.kernel.fields import FIELDS, VERSION_MAX, check, check_instant, check_version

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

# For any field, and for those whose texts people read.
NEVER = ("", "\0", "a\0b", "a\nb", "\x1b[31m", "\x7f", "\x85", "x" * 8193, " ", "\u00a0")
PERSIAN = "\u0645\u06cc\u200c\u062e\u0648\u0627\u0647\u0645"
READ_BY_PEOPLE = (
    "Ada Lovelace, née Byron",
    "東京",
    "\U0001f9d1\u200d\U0001f680",
    "می\u200cخواهم",
    "O'Brien; --",
    "<b>",
)


def text_fields(message: Descriptor, seen: frozenset[str] = frozenset()) -> Iterator[str]:
    for field in message.fields:
        if field.type == FieldDescriptor.TYPE_STRING:
            yield field.name
        elif field.message_type is not None and field.message_type.full_name not in seen:
            yield from text_fields(field.message_type, seen | {message.full_name})


def test_every_text_that_a_call_can_bring_is_in_the_table() -> None:
    sent = {
        name
        for contract in CONTRACTS
        for service in contract.DESCRIPTOR.services_by_name.values()
        for method in service.methods
        for name in text_fields(method.input_type)
    }
    assert sent <= FIELDS.keys()


@pytest.mark.parametrize("field", FIELDS)
def test_no_text_is_empty_endless_or_a_control_character(field: str) -> None:
    over_rest = TypeAdapter[str](Annotated[str, limits(field)])
    for text in NEVER:
        assert not FIELDS[field].allows(text), repr(text)
        with pytest.raises(ValidationError):
            over_rest.validate_python(text)
        with pytest.raises(Invalid, match=f"{field} has 1 to") as refused:
            check(field, text)
        assert refused.value.fields == {field: FIELDS[field].rule}


@pytest.mark.parametrize("field", ["name", "street", "city", "reason", "operator", "justification", "evidence"])
def test_people_write_in_any_script(field: str) -> None:
    over_rest = TypeAdapter[str](Annotated[str, limits(field)])
    for text in READ_BY_PEOPLE:
        assert check(field, text) == text == over_rest.validate_python(text)


def test_what_is_optional_may_be_empty_and_nothing_else_that_others_may_not() -> None:
    over_rest = TypeAdapter[str](Annotated[str, optional("customer_id")])
    assert over_rest.validate_python("") == ""
    for text in NEVER[1:]:
        with pytest.raises(ValidationError):
            over_rest.validate_python(text)


@pytest.mark.parametrize("version", [0, -1, VERSION_MAX + 1, 2**63])
def test_a_version_is_one_that_can_be_kept(version: int) -> None:
    with pytest.raises(Invalid, match="as_of"):
        check_version(version)


@pytest.mark.parametrize(
    "at",
    [
        datetime(1, 1, 1, tzinfo=timezone(timedelta(hours=23))),
        datetime(9999, 12, 31, 23, 59, tzinfo=timezone(timedelta(hours=-23))),
        datetime(2026, 1, 31),  # noqa: DTZ001  (without a zone, as callers send it)
    ],
)
def test_an_instant_is_one_that_everybody_can_say(at: datetime) -> None:
    with pytest.raises(Invalid, match="as_of"):
        check_instant(at)
    today = datetime(2026, 1, 31, tzinfo=UTC)
    assert check_instant(today) == today
