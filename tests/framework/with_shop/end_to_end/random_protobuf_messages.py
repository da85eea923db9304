"""A generator of random protobuf messages with valid and extreme values, and samples of malformed bytes."""

from collections.abc import Callable
from random import Random  # noqa: TID251  # seeded, so runs are reproducible
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

MAX_DEPTH = 5
# Most fields get valid values. Otherwise no request would pass the first validation step.
ABSENT_PROBABILITY, EXTREME_PROBABILITY = 0.04, 0.08
VALID_VALUES = {
    "zone": "DE",
    "currency": "EUR",
    "coordination": "orchestrated",
    "after": "12",
    "page_token": "b3JkXzE",
    "state": "parked",
    "step": "charge",
    "card_token": "tok_ok",
    "sku": "lamp",
}
EXTREME_STRINGS = (
    "",
    "x",
    "a b",
    "\0",
    "a\nb",
    "\x1b[31m",
    "' OR 1=1 --",
    "東京",
    "\U0001f9d1\u200d\U0001f680",
    "x" * 300,
    "/",
    "..",
    "%s",
)
INT32_VALUES, INT64_VALUES = (
    (0, 1, -1, 2, 2**31 - 1, -(2**31)),
    (0, 1, -1, 5, 2**63 - 1, -(2**63), 10**12, 10**15 + 1),
)
GARBAGE = (
    b"\xff",
    b"\x0a\xff\xff\xff\xff\x0f",
    b"\x08",
    b"\x0a\x02\xc3\x28",
    b"\x13\x13\x13",
    b"\x0a\x80" * 50,
)


def random_message(descriptor: Descriptor, rng: Random, depth: int = 0) -> Message:
    """Build a protobuf message of the type in `descriptor`, with random values in most fields, for fuzzing."""
    message = GetMessageClass(descriptor)()
    for field in descriptor.fields:
        if rng.random() < ABSENT_PROBABILITY:
            continue
        if field.is_repeated:
            count = 1 if rng.random() > EXTREME_PROBABILITY else rng.choice((2, 3, 120))
            values: list[Any] = [
                value
                for _ in range(count)
                if (value := _random_value(field, rng, depth)) is not None
            ]
            if field.message_type is not None and field.message_type.GetOptions().map_entry:
                getattr(message, field.name).update({entry.key: entry.value for entry in values})
            else:
                getattr(message, field.name).extend(values)
        elif field.message_type is not None:
            if depth < MAX_DEPTH:
                getattr(message, field.name).CopyFrom(
                    random_message(field.message_type, rng, depth + 1)
                )
        else:
            setattr(message, field.name, _random_value(field, rng, depth))
    return message


def _random_value(field: FieldDescriptor, rng: Random, depth: int) -> object:
    if field.message_type is not None:
        return random_message(field.message_type, rng, depth + 1) if depth < MAX_DEPTH else None
    return _SCALAR_GENERATORS[field.cpp_type](field, rng)


def _random_string(field: FieldDescriptor, rng: Random) -> object:
    if field.type == FieldDescriptor.TYPE_BYTES:
        return rng.choice(GARBAGE)
    valid = VALID_VALUES.get(field.name, f"{field.name}-{rng.randrange(50)}")
    return valid if rng.random() > EXTREME_PROBABILITY else rng.choice(EXTREME_STRINGS)


def _random_enum(field: FieldDescriptor, rng: Random) -> object:
    assert field.enum_type is not None
    known = [value.number for value in field.enum_type.values]
    return rng.choice(known) if rng.random() > EXTREME_PROBABILITY else rng.choice(INT32_VALUES)


_SCALAR_GENERATORS: dict[int, Callable[[FieldDescriptor, Random], object]] = {
    FieldDescriptor.CPPTYPE_STRING: _random_string,
    FieldDescriptor.CPPTYPE_BOOL: lambda _, rng: rng.random() < 0.5,
    FieldDescriptor.CPPTYPE_DOUBLE: lambda _, rng: rng.choice(
        (0.0, -1.5, float("inf"), float("nan"))
    ),
    FieldDescriptor.CPPTYPE_INT32: lambda _, rng: (
        1 if rng.random() > EXTREME_PROBABILITY else rng.choice(INT32_VALUES)
    ),
    FieldDescriptor.CPPTYPE_INT64: lambda _, rng: (
        1000 if rng.random() > EXTREME_PROBABILITY else rng.choice(INT64_VALUES)
    ),
    FieldDescriptor.CPPTYPE_ENUM: _random_enum,
}
