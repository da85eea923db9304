"""Serialisation of requests, results, saga inputs, events and snapshots. A value arrives unchanged, or is refused."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import is_dataclass
from datetime import datetime
from functools import cache, cached_property
from types import NoneType
from typing import Any

import msgspec
import pydantic
from google.protobuf import json_format
from google.protobuf.message import DecodeError, Message

from dockyard.errors import (
    DockyardError,
    InvalidRequestError,
    PayloadTooLargeError,
    UnknownContractError,
)
from dockyard.payload_notes import (
    PLAIN_TYPES,
    Noted,
    Payload,
    apply_note,
    find_losses,
    split_note,
    with_note,
    write_note,
)
from dockyard.payload_types import check_payload_type, field_values, is_model, is_pydantic
from dockyard.personal_data import find_marks, marked_fields, marked_keys, require_subjects
from dockyard.redaction import create_redactor, redact, redact_code

# The limit for one encoded request, result or event. Unrelated payloads share messages, batches and transactions.
MAX_PAYLOAD_BYTES = 256 * 1024
# The limit for one value in the saga log. It is higher because a protobuf message grows when it is converted to JSON.
MAX_SAGA_VALUE_BYTES = 1024 * 1024
MAX_ERROR_TEXT_LENGTH = 1000
# A value may have line breaks, so the match ends only at SQLAlchemy's next section or at the end of the exception.
QUOTED_VALUES = re.compile(
    r"(DETAIL:  Failing row contains |DETAIL:  Key |invalid input for query argument \$\d+: "
    r"|invalid input (?:syntax for type|value for enum) [\w .]+: ).*?"
    r"(?=\n\[SQL: |\n\nThe above exception|\n\nDuring handling|\Z)",
    re.DOTALL,
)
# The input in the text of Pydantic's `ValidationError`.
VALIDATED_INPUT = re.compile(r"input_value=.*, (?=input_type=)")
UNSET_KEY = "$dockyard.unset"
# The protobuf messages whose JSON keys are not the names of their fields.
FREE_FORM_MESSAGES = {f"google.protobuf.{name}" for name in ("Any", "Struct", "Value", "ListValue")}


class Codec[T]:
    """A converter between values of one type and their bytes or JSON forms.

    Protobuf messages use their binary encoding, and all other types use JSON. JSON is decoded again as soon as it is
    encoded, and refused if the value has changed. Decoding ignores the fields that only another release knows.

    `pack` and `pack_json` add a note with what JSON loses, and the decoding methods apply it. See `payload_notes`.

    Args:
        payload_type: A protobuf message, Pydantic model, dataclass or msgspec struct, or None for an empty payload.
        keeps_unset: List the unset fields of Pydantic models in the payload itself, and not in its note. Release 0.1.0
            reads them there in requests and in sagas' inputs.

    Attributes:
        name: The full name of a protobuf message, or the name of the class.

    Raises:
        TypeError: If the type is not supported, or has a field whose values would change or could not be erased.
    """

    def __init__(self, payload_type: type[T] | None, *, keeps_unset: bool = False) -> None:
        self._keeps_unset = keeps_unset
        self.type: Any = payload_type or NoneType
        if not isinstance(self.type, type):
            raise TypeError(
                f"{payload_type} must be one class; derive one from it, or wrap it in a model"
            )

        if self.type is not NoneType:
            check_payload_type(self.type)
            find_marks(self.type)

        self._is_protobuf = issubclass(self.type, Message)
        self.name: str = (
            self.type.DESCRIPTOR.full_name if issubclass(self.type, Message) else self.type.__name__
        )

    def encode(self, value: T) -> bytes:
        """Return the bytes of a value. Raises `TypeError` if it has another type, or if `decode` would change it."""
        self.check_type(value)
        with self._refusing():
            data = self._dump(value)
            changed = "" if self._is_protobuf else find_change(value, self.decode(data))

        if self._keeps_unset and not self._is_protobuf:
            data = _add_unset(data, value)
        if changed:
            raise TypeError(f"{self.name} cannot be sent or stored: {self.name}{changed}")
        return data

    def pack(self, value: T) -> Payload[bytes]:
        """Return the result of `encode`, with a note if the value needs one."""
        data = self.encode(value)
        return data if self._is_protobuf else with_note(data, self.write_note(value, data))

    def decode(self, payload: Payload[bytes]) -> T:
        """Parse the result of `encode` or `pack`.

        Raises:
            InvalidRequestError: If the data is invalid, whatever a validator raises.
        """
        if isinstance(payload, Noted):
            return apply_note(self.decode(payload.data), payload.data, payload.note)

        data = payload
        unset: Mapping[str, list[str]] = {}
        with self._reporting_invalid_data():
            if self._keeps_unset and not self._is_protobuf:
                data, unset = _split_unset(data)

            if self._is_protobuf:
                value: T = self.type.FromString(data)
            elif self._pydantic:
                value = _parse_model(self._pydantic, data)
            else:
                value = msgspec.json.decode(data or b"null", type=self.type, dec_hook=decode_nested)

        if unset:
            for path, model in _find_models(value):
                model.model_fields_set.difference_update(unset.get(path, ()))
        return value

    def receive(self, payload: Payload[bytes]) -> T:
        """Parse what another release may have encoded, for example with an enum value that this one lacks.

        Raises:
            UnknownContractError: If the data is well-formed, but does not fit this release's type.
            InvalidRequestError: If the data is malformed.
        """
        try:
            return self.decode(payload)
        except _MismatchError as error:
            raise UnknownContractError(
                f"{error.message}; another release may have written it"
            ) from error

    def to_json(self, value: T) -> Any:
        """Convert a value to dicts, lists, strings and numbers. Raises `TypeError` as `encode` does."""
        data = self.encode(value)
        with self._refusing():
            if isinstance(value, Message):
                return json_format.MessageToDict(value, preserving_proto_field_name=True)
            return msgspec.json.decode(data or b"null")

    def pack_json(self, value: T, sensitive: Sequence[str] = ()) -> Payload[Any]:
        """Return the result of `to_json`, with a note if the value needs one. `sensitive` keys may be erased later."""
        data = self.to_json(value)
        losses = {} if self._is_protobuf else find_losses(value, notes_unset=not self._keeps_unset)
        if not losses:
            return data

        erasable = [*sensitive, *marked_keys(self.type)]
        return Noted(data, write_note(losses, msgspec.json.encode(data), erasable))

    def write_note(self, value: T, data: bytes) -> str:
        """Return the note for a value's bytes, or "" if it needs none. Bytes keep the order of a dictionary."""
        losses = find_losses(value, notes_unset=not self._keeps_unset, notes_order=False)
        return write_note(losses, data, marked_keys(self.type)) if losses else ""

    def from_json(self, payload: Payload[Any]) -> T:
        """Parse the result of `to_json` or `pack_json`. Raises `InvalidRequestError` if it does not fit the type."""
        data, note = split_note(payload)
        if not self._is_protobuf:
            return self.decode(with_note(msgspec.json.encode(data), note))

        with self._reporting_invalid_data():
            known = _known_fields(data, self.type.DESCRIPTOR)
            value: T = json_format.ParseDict(known, self.type())
        return value

    def check_type(self, value: T) -> None:
        """Raise `TypeError` if a value has another type."""
        if not isinstance(value, self.type):
            raise TypeError(f"expected {self.name}, got {type(value).__name__}")

    def check_subjects(self, value: T, default_subject: str, name: str) -> None:
        """Raise `TypeError` if a value has personal data that no erasure would find. See `require_subjects`."""
        if marked_fields(self.type):
            require_subjects(self.type, self.to_json(value), default_subject, name)

    @cached_property
    def _pydantic(self) -> pydantic.TypeAdapter[Any] | None:
        """Created on first use, because a model may name a class that is defined later."""
        return pydantic.TypeAdapter(self.type) if is_pydantic(self.type) else None

    def _dump(self, value: Any) -> bytes:
        if self._is_protobuf:
            return bytes(value.SerializeToString(deterministic=True))
        if self._pydantic:
            # Pydantic's warnings quote the value, and what they warn of is refused anyway.
            return self._pydantic.dump_json(value, by_alias=True, round_trip=True, warnings=False)
        return b"" if value is None else msgspec.json.encode(value, enc_hook=encode_nested)

    @contextmanager
    def _refusing(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # Serializers and validators may raise anything.
            raise TypeError(f"{self.name} cannot be sent or stored: {error}") from error

    @contextmanager
    def _reporting_invalid_data(self) -> Iterator[None]:
        try:
            yield
        except pydantic.ValidationError as error:
            # Pydantic's own message quotes the input, which may be sensitive.
            fields = {".".join(map(str, item["loc"])): item["msg"] for item in error.errors()}
            summary = "; ".join(f"{path}: {problem}" for path, problem in fields.items())
            is_malformed = error.errors()[0]["type"] == "json_invalid"
            error_type = InvalidRequestError if is_malformed else _MismatchError
            raise error_type(f"invalid {self.name}: {summary}", fields=fields) from None
        except (json_format.ParseError, msgspec.ValidationError) as error:
            raise _MismatchError(f"invalid {self.name}: {error}") from error
        except (DecodeError, msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise InvalidRequestError(f"invalid {self.name}: {error}") from error
        except InvalidRequestError:
            raise
        except Exception as error:
            # A validator may raise anything, and the error's text may quote the input.
            raise _MismatchError(
                f"invalid {self.name}: a validator raised {type(error).__name__}"
            ) from error


class _MismatchError(InvalidRequestError):
    """An error for data that is well-formed, but does not fit its type."""


@cache
def codec_for(payload_type: type[Any] | None, *, keeps_unset: bool = False) -> Codec[Any]:
    """Return the shared codec of a type."""
    return Codec(payload_type, keeps_unset=keeps_unset)


def check_size(data: bytes, description: str, max_bytes: int = MAX_PAYLOAD_BYTES) -> bytes:
    """Return an encoded payload if it is within the size limit.

    Args:
        data: The encoded payload.
        description: Names the payload in the error, such as "the result of reserve-room".
        max_bytes: The limit. Defaults to 256 KiB.

    Raises:
        PayloadTooLargeError: If the payload is larger.
    """
    if len(data) > max_bytes:
        raise PayloadTooLargeError(
            f"{description} has {len(data)} bytes, but the limit is {max_bytes}; store the data and pass its id instead"
        )
    return data


def _parse_model(model: pydantic.TypeAdapter[Any], data: bytes) -> Any:
    """Parse a Pydantic model, and ignore unknown fields even if the model forbids them in its API."""
    try:
        return model.validate_json(data)
    except pydantic.ValidationError as error:
        problems = {item["type"] for item in error.errors()}
        if problems.isdisjoint({"extra_forbidden", "unexpected_keyword_argument"}):
            raise

    return model.validate_json(data, extra="ignore")


def _find_models(value: Any, path: str = "") -> Iterator[tuple[str, pydantic.BaseModel]]:
    """Yield the Pydantic models in a value, each with its path.

    A dict's key may be sensitive, so the path has the key's position in sorted order instead.
    """
    if isinstance(value, pydantic.BaseModel):
        yield path, value

    parts = _parts(value) or {}
    if isinstance(value, Mapping):
        parts = dict(enumerate(parts[key] for key in sorted(parts, key=str)))
    for key, item in parts.items():
        if type(item) not in PLAIN_TYPES:
            yield from _find_models(item, f"{path}/{key}")


def _add_unset(data: bytes, value: object) -> bytes:
    """Add the names of the unset fields to a JSON object, by the path of their model. Their values stay in it."""
    unset = {}
    for path, model in _find_models(value):
        if fields := type(model).model_fields.keys() - model.model_fields_set:
            unset[path] = sorted(fields)

    if not unset or data == b"{}":
        return data
    if not data.startswith(b"{"):
        raise TypeError(
            f"{type(value).__name__} would lose which fields are set: put its items in a field of a model"
        )

    encoded_unset = msgspec.json.encode({UNSET_KEY: unset})
    return encoded_unset.removesuffix(b"}") + b"," + data.removeprefix(b"{")


def _split_unset(data: bytes) -> tuple[bytes, Mapping[str, list[str]]]:
    if UNSET_KEY.encode() not in data or not data.startswith(b"{"):
        return data, {}

    fields = msgspec.json.decode(data, type=dict[str, msgspec.Raw])
    unset = msgspec.json.decode(fields.pop(UNSET_KEY, b"{}"), type=dict[str, list[str]])
    return msgspec.json.encode(fields), unset


def _known_fields(data: Any, message: Any) -> Any:
    """Remove the fields that a protobuf descriptor lacks. `ignore_unknown_fields` would also drop new enum values."""
    if message is None or message.full_name in FREE_FORM_MESSAGES:
        return data
    if isinstance(data, list):
        return [_known_fields(item, message) for item in data]
    if not isinstance(data, dict):
        return data

    if message.GetOptions().map_entry:
        value_type = message.fields_by_name["value"].message_type
        return {key: _known_fields(item, value_type) for key, item in data.items()}

    known = {}
    for key, item in data.items():
        field = message.fields_by_name.get(key) or message.fields_by_camelcase_name.get(key)
        if field:
            known[key] = _known_fields(item, field.message_type)
    return known


def encode_nested(value: object) -> Any:
    """Convert a Pydantic model or protobuf message inside a value that msgspec encodes."""
    value_type: type = type(value)
    if not isinstance(value, pydantic.BaseModel | Message):
        raise TypeError(
            f"a {value_type.__name__} cannot be written as JSON at this place; use a Pydantic model"
        )
    return codec_for(value_type).to_json(value)


def decode_nested(cls: type, data: Any) -> Any:
    """Parse the result of `encode_nested`."""
    return data if cls is object else codec_for(cls).from_json(data)


def find_change(sent: Any, received: Any, *, exact: bool = False) -> str:
    """Describe the first place at which two values differ, such as ".lines.0 is ...", or return "".

    The text has no values, which may be secret. Models are compared by their fields, whatever their `__eq__` does.
    Unless `exact` is true, a value may become an equal one of a related type, as an int in a float field does.
    """
    if type(sent) is not type(received) and (exact or not _is_related(sent, received)):
        remedy = (
            "give the field a type that JSON can tell apart, and use no subclass, infinity or NaN"
        )
        return f" is {type(sent).__name__}, but would arrive as {type(received).__name__}; {remedy}"

    before = _parts(sent)
    after = _parts(received)
    if before is None or after is None:
        if _is_equal(sent, received):
            return ""
        return " would arrive with another value; check its validators"
    if before.keys() != after.keys():
        return " would arrive with other keys or items; annotate their types"

    for key, item in before.items():
        other = after[key]
        if type(item) in PLAIN_TYPES and type(item) is type(other) and item == other:
            continue
        if change := find_change(item, other, exact=exact):
            return f".{key}{change}"
    return ""


def fill_defaults(value: Any) -> None:
    """Store the defaults of decoded dataclasses in their instances. Otherwise msgspec encodes them without these."""
    for name, item in (_parts(value) or {}).items():
        if is_dataclass(value) and hasattr(value, "__dict__"):
            vars(value).setdefault(name, item)
        fill_defaults(item)


def _parts(value: Any) -> Mapping[Any, Any] | None:
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    if is_model(type(value)):
        return field_values(value)
    return dict(value) if isinstance(value, Mapping) else None


def _is_related(sent: Any, received: Any) -> bool:
    """Return whether a value of another type may stand for the one that was sent."""
    if is_model(type(sent)):  # A generic Pydantic model may have received its type arguments.
        return getattr(received, "__pydantic_generic_metadata__", {}).get("origin") is type(sent)

    before = _parts(sent)
    after = _parts(received)
    if before is None and after is None:
        return bool(sent == received)
    return before is not None and after is not None


def _is_equal(sent: Any, received: Any) -> bool:
    if isinstance(sent, datetime) and sent.isoformat() == received.isoformat():
        # In the hour that repeats when summer time ends, a time with a zone compares as unequal to
        # the same time with an offset.
        return True
    return bool(sent == received or (sent != sent and received != received))  # noqa: PLR0124  # NaN.


def to_safe_text(value: object, max_length: int = MAX_ERROR_TEXT_LENGTH) -> str:
    """Convert part of an error to text that PostgreSQL and protobuf accept, with at most `max_length` characters.

    NUL characters and lone surrogates become backslash escapes. Text that was cut ends in "...".
    """
    beginning = str(value)[: max_length + 1]
    text = beginning.encode(errors="backslashreplace").decode().replace("\0", r"\0")
    return text if len(text) <= max_length else text[: max_length - 3] + "..."


def hide_quoted_values(error_text: str) -> str:
    """Remove the column values that PostgreSQL and asyncpg quote in their errors. They may be personal data."""
    return QUOTED_VALUES.sub(r"\1[values hidden]", error_text)


def describe_exception(error: BaseException) -> str:
    """Return an exception's type and text for a stored record, without personal data or what libraries quote."""
    text = VALIDATED_INPUT.sub("", hide_quoted_values(str(error)))
    return f"{type(error).__name__}: {redact(text, error)}"


def describe_code(error: DockyardError) -> str:
    """Return an error's code for a stored record, without personal data."""
    return to_safe_text(redact_code(error.code, error))


def describe_message(error: DockyardError) -> str:
    """Return an error's message for a stored record, without personal data."""
    return to_safe_text(redact(error.message, error))


def describe_details(error: DockyardError) -> dict[str, str]:
    """Return an error's details for a stored record, without personal data."""
    redact_text = create_redactor(error)
    return {
        to_safe_text(redact_text(key)): to_safe_text(redact_text(value))
        for key, value in error.details.items()
    }


def contains_nul(value: Any) -> bool:
    """Return whether a string in a JSON value has the character U+0000, which PostgreSQL cannot store."""
    return rb"\u0000" in msgspec.json.encode(value).replace(rb"\\", b"")
