"""Conversion of Python objects to protobuf messages, by matching attribute names to field names."""

from collections.abc import Callable, Mapping
from datetime import datetime
from functools import cache
from typing import Any

from google.protobuf.descriptor import Descriptor, EnumDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass
from google.protobuf.timestamp_pb2 import Timestamp

Converter = Callable[[Any], Any]


def to_message[M: Message](message_type: type[M], source: object = None, **overrides: Any) -> M:
    """Build a protobuf message from the attributes of `source` that have the same names as its fields.

    Example:
        ```python
        to_message(trips_pb2.Trip, trip, trip_id=trip.id)
        ```

    Nested objects and lists are converted recursively, and a `datetime` becomes a `Timestamp`. Enum values follow buf's
    naming convention: for a `TripStatus` field, "pending" becomes `TRIP_STATUS_PENDING`. None leaves a field unset.

    Args:
        message_type: The generated message class. It must have no map fields.
        source: An object with an attribute for each field that is not in `overrides`. Without it, those stay unset.
        **overrides: The values of individual fields.

    Raises:
        AttributeError: If `source` lacks a field, so that a new field is never left empty by accident.
    """
    converters = _field_converters(message_type.DESCRIPTOR)
    values = overrides
    if source is not None:
        attributes = {name: getattr(source, name) for name in converters if name not in overrides}
        values = attributes | overrides

    fields = {name: converters[name](value) for name, value in values.items() if value is not None}
    return message_type(**fields)


def _to_timestamp(at: datetime) -> Timestamp:
    """Convert a `datetime` to a protobuf `Timestamp`."""
    result = Timestamp()
    result.FromDatetime(at)
    return result


@cache
def _field_converters(message: Descriptor) -> Mapping[str, Converter]:
    return {field.name: _field_converter(field) for field in message.fields}


def _field_converter(field: Any) -> Converter:
    convert = _value_converter(field)
    if field.is_repeated:
        return lambda values: [convert(value) for value in values]
    return convert


def _value_converter(field: Any) -> Converter:
    if field.enum_type is not None:
        numbers = _enum_numbers(field.enum_type)
        return lambda value: numbers[value]
    if field.message_type is None:
        return lambda value: value
    if field.message_type.full_name == Timestamp.DESCRIPTOR.full_name:
        return _to_timestamp

    nested = GetMessageClass(field.message_type)
    return lambda value: value if isinstance(value, Message) else to_message(nested, value)


def _enum_numbers(enum: EnumDescriptor) -> Mapping[str, int]:
    """Map the lower-case value names of a protobuf enum, without the enum's prefix, to their numbers."""
    separated = "".join(f"_{letter}" if letter.isupper() else letter for letter in enum.name)
    prefix = separated.lstrip("_").upper()
    return {value.name.removeprefix(f"{prefix}_").lower(): value.number for value in enum.values}
