"""Serialisation of requests, results and events, which may be protobuf messages or Python data classes."""

import dataclasses
from collections.abc import Iterator, Set
from contextlib import contextmanager
from functools import cache
from types import NoneType
from typing import Any, Generic, TypeVar, get_args, get_origin, get_type_hints

import msgspec
import pydantic
from google.protobuf import json_format
from google.protobuf.message import DecodeError, Message

from dockyard.errors import InvalidRequestError, PayloadTooLargeError

T = TypeVar("T")

# The limit for one encoded request, result or event. Unrelated payloads share messages, batches and transactions.
PAYLOAD_BYTES_MAX = 256 * 1024
# The limit for one value in the saga log. It is higher because a protobuf message grows when it is converted to JSON.
SAGA_VALUE_BYTES_MAX = 1024 * 1024
ERROR_TEXT_LENGTH_MAX = 1000


class Codec(Generic[T]):
    """A converter between values of one type and their bytes or JSON forms.

    Protobuf messages use their binary encoding, and all other types use JSON.

    Args:
        payload_type: A protobuf message, Pydantic model, dataclass or msgspec struct, or None for an empty payload.

    Attributes:
        name: The full name of a protobuf message, or the name of the class.

    Raises:
        TypeError: If the type is not supported.
    """

    def __init__(self, payload_type: type[T] | None) -> None:
        self.type: Any = payload_type or NoneType
        self._is_protobuf = issubclass(self.type, Message)
        self._is_pydantic = issubclass(self.type, pydantic.BaseModel)
        is_plain = issubclass(self.type, msgspec.Struct | NoneType) or dataclasses.is_dataclass(self.type)
        if not (self._is_protobuf or self._is_pydantic or is_plain):
            raise TypeError(f"{self.type.__name__} must be a Pydantic model, a dataclass or a protobuf message")
        self.name: str = self.type.DESCRIPTOR.full_name if issubclass(self.type, Message) else self.type.__name__

    def encode(self, value: T) -> bytes:
        """Return the bytes of a value. Raises `TypeError` if the value has another type."""
        checked = self._check(value)
        if self._is_protobuf:
            return bytes(checked.SerializeToString(deterministic=True))
        if self._is_pydantic:
            return str(checked.model_dump_json(by_alias=True)).encode()
        return b"" if checked is None else msgspec.json.encode(checked)

    def decode(self, data: bytes) -> T:
        """Parse the result of `encode`. Raises `InvalidRequestError` if the data is not valid for the type."""
        with self._reporting_invalid_data():
            if self._is_protobuf:
                value: T = self.type.FromString(data)
            elif self._is_pydantic:
                value = self.type.model_validate_json(data)
            else:
                value = msgspec.json.decode(data or b"null", type=self.type)
        return value

    def to_json(self, value: T) -> Any:
        """Convert a value to dicts, lists, strings and numbers. Raises `TypeError` if the value has another type."""
        checked = self._check(value)
        if self._is_protobuf:
            return json_format.MessageToDict(checked, preserving_proto_field_name=True)
        if self._is_pydantic:
            return checked.model_dump(mode="json", by_alias=True)
        return msgspec.to_builtins(checked, str_keys=True)

    def from_json(self, data: Any) -> T:
        """Parse the result of `to_json`. Raises `InvalidRequestError` if the data is not valid for the type."""
        with self._reporting_invalid_data():
            if self._is_protobuf:
                value: T = json_format.ParseDict(data, self.type(), ignore_unknown_fields=True)
            elif self._is_pydantic:
                # Through JSON, because a strict model accepts a string for a date only there.
                value = self.type.model_validate_json(msgspec.json.encode(data))
            else:
                value = msgspec.convert(data, self.type, str_keys=True)
        return value

    def _check(self, value: T) -> Any:
        if not isinstance(value, self.type):
            raise TypeError(f"expected {self.name}, got {type(value).__name__}")
        return value

    @contextmanager
    def _reporting_invalid_data(self) -> Iterator[None]:
        try:
            yield
        except pydantic.ValidationError as error:
            # Pydantic's own message quotes the input, which may be sensitive.
            fields = {".".join(map(str, item["loc"])): item["msg"] for item in error.errors()}
            summary = "; ".join(f"{path}: {problem}" for path, problem in fields.items())
            raise InvalidRequestError(f"invalid {self.name}: {summary}", fields=fields) from None
        except (DecodeError, json_format.ParseError, msgspec.DecodeError) as error:
            raise InvalidRequestError(f"invalid {self.name}: {error}") from error


@cache
def codec_for(payload_type: type[Any] | None) -> Codec[Any]:
    """Return the shared codec of a type."""
    return Codec(payload_type)


def check_size(data: bytes, description: str, bytes_max: int = PAYLOAD_BYTES_MAX) -> bytes:
    """Return an encoded payload if it is within the size limit.

    Args:
        data: The encoded payload.
        description: Names the payload in the error, such as "the result of reserve-room".
        bytes_max: The limit. Defaults to 256 KiB.

    Raises:
        PayloadTooLargeError: If the payload is larger.
    """
    if len(data) > bytes_max:
        raise PayloadTooLargeError(
            f"{description} has {len(data)} bytes, but the limit is {bytes_max}; store the data and pass its id instead"
        )
    return data


def to_safe_text(value: object, length_max: int = ERROR_TEXT_LENGTH_MAX) -> str:
    """Convert part of an error to text that PostgreSQL and protobuf accept, with at most `length_max` characters.

    NUL characters and lone surrogates become backslash escapes. Text that was cut ends in "...".
    """
    text = str(value)[: length_max + 1].encode(errors="backslashreplace").decode().replace("\0", r"\0")
    return text if len(text) <= length_max else text[: length_max - 3] + "..."


def contains_set(annotation: Any, parents: tuple[Any, ...] = ()) -> bool:
    """Return whether a type is a set, or has one among its fields or type arguments at any depth."""
    base, children = get_origin(annotation) or annotation, list(get_args(annotation))
    if isinstance(base, type) and base not in parents:
        if issubclass(base, Set):
            return True
        if issubclass(base, pydantic.BaseModel):
            children += [field.annotation for field in base.model_fields.values()]
        elif dataclasses.is_dataclass(base) or issubclass(base, msgspec.Struct):
            children += get_type_hints(base).values()
    return any(contains_set(child, (*parents, base)) for child in children)
