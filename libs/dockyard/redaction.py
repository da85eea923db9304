"""Removal of personal data from the text of errors, which is stored where an erasure does not look. See ADR 29.

Code that passes payloads to an application's function calls `note_payloads` if that fails. Code that stores, sends or
logs the error's text calls `redact`. The error itself is unchanged, so a caller that catches it sees the whole text.
The claims that a request has read are removed too. They are found through its context variables.
"""

import json
import re
from base64 import b64encode
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableSequence, Set
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass
from datetime import datetime
from enum import Enum
from functools import singledispatch
from types import MappingProxyType
from urllib.parse import quote, quote_plus

import pydantic
from google.protobuf.message import Message

from dockyard.payload_types import SECRET_TYPES, field_values, is_model
from dockyard.personal_data import marked_names

PLACEHOLDER = "[personal data]"
# A single character says nothing about a person, and would be found in most messages.
MIN_LENGTH = 2
# A shorter value must have the same case in the text.
MIN_CASELESS_LENGTH = 4
# A shorter value must be a whole word in the text.
MIN_SUBSTRING_LENGTH = 8
# Only ASCII continues a word, because other scripts may have no spaces. The `n` of an escaped line break does not.
WORD_START = r"(?:(?<![A-Za-z0-9])|(?<=\\[nrt]))"
WORD_END = r"(?![A-Za-z0-9])"
# What may be a part of an ordinary error code: words in one case, with at most three digits, as in `http-404`.
CODE_WORDS = re.compile(r"(?!(?:\D*\d){4})(?:[a-z0-9_-]+|[A-Z0-9_-]+)")

# An application may raise one error object again and again.
MAX_NOTES = 8
NOTES_ATTRIBUTE = "_dockyard_payloads"

ANY_VALUE: pydantic.TypeAdapter[object] = pydantic.TypeAdapter(object)


@dataclass(frozen=True, slots=True)
class Hidden:
    """A wrapper for a value that has no mark but is removed too, such as a saga's `sensitive` field."""

    value: object


def note_payloads(error: BaseException, *payloads: object) -> None:
    """Record in an error that its text, and that of any error which it causes, may quote these payloads."""
    earlier = vars(error).get(NOTES_ATTRIBUTE, ())
    vars(error)[NOTES_ATTRIBUTE] = (payloads, *earlier)[:MAX_NOTES]


def redact(text: object, *sources: object) -> str:
    """Return a text without the values of marked fields. Shorten it afterwards, so that no part of a value remains.

    Args:
        text: An error's message, or a value in its details.
        *sources: Payloads, containers of payloads, or errors that were passed to `note_payloads`.
    """
    return create_redactor(*sources)(text)


def create_redactor(*sources: object) -> Callable[[object], str]:
    """Return `redact` for many texts. The sources are searched only once."""
    spellings = _list_spellings(sources)

    def redact_text(value: object) -> str:
        text = str(value)
        pattern = _find_pattern(text, spellings)
        return re.sub(pattern, PLACEHOLDER, text) if pattern else text

    return redact_text


def redact_code(code: str, *sources: object) -> str:
    """Return an error's code without the values of marked fields, except those that look like the words of a code.

    Programs branch on codes, so a person with the name "Long" must not change `too-long` or `TooLong`.
    """
    if CODE_WORDS.fullmatch(code) or (code.isascii() and code.isalpha()):
        return code

    def replace(match: re.Match[str]) -> str:
        return match[0] if CODE_WORDS.fullmatch(match[0]) else PLACEHOLDER

    pattern = _find_pattern(code, _list_spellings(sources))
    return re.sub(pattern, replace, code) if pattern else code


def _list_spellings(sources: object) -> dict[str, str]:
    """Return each spelling of each marked value, with its folded case."""
    marked = _find_marked((sources, copy_context()))
    return {item: _fold(item) for value in marked for item in _spell(value)}


def _find_pattern(text: str, spellings: Mapping[str, str]) -> str:
    """Return a regular expression for the marked values that a text may have, or "" if it has none."""
    if not spellings:
        return ""

    folded_text = _fold(text)
    found = [item for item, folded in spellings.items() if folded in folded_text]
    if not found:
        return ""

    # The placeholder replaces itself, so that a text can be redacted twice.
    longest_first = sorted({*found, PLACEHOLDER}, key=len, reverse=True)
    return "|".join(map(_to_pattern, longest_first))


@singledispatch
def list_parts(value: object) -> Iterable[object]:
    """Return the values inside a value, in which there may be personal data. Other modules register their classes."""
    if isinstance(value, BaseException):
        members = value.exceptions if isinstance(value, BaseExceptionGroup) else ()
        return (vars(value).get(NOTES_ATTRIBUTE), value.__cause__, value.__context__, members)
    if isinstance(value, dict | frozendict | MappingProxyType):
        return (*value.keys(), *value.values())
    if isinstance(value, list | tuple | Set | deque):
        return value
    return _read_fields(value).values()


def _read_fields(value: object) -> Mapping[str, object]:
    if isinstance(value, Message):
        return {field.name: _to_builtin(item) for field, item in value.ListFields()}
    return field_values(value) if is_model(type(value)) else {}


def _to_builtin(field_value: object) -> object:
    """Convert the container of a protobuf map or repeated field."""
    if isinstance(field_value, Mapping):
        return dict(field_value)
    return list(field_value) if isinstance(field_value, MutableSequence) else field_value


def _walk(root: object) -> Iterator[object]:
    """Yield a value and everything in it, once."""
    pending = [root]
    seen: dict[int, object] = {}  # Keeps each value, so that no other gets its id.

    while pending:
        value = pending.pop()
        if value is None or id(value) in seen:
            continue

        seen[id(value)] = value
        yield value
        if type(value) not in {str, int}:
            # A value that cannot be read was not passed to a function, and must not replace the error at hand.
            with suppress(Exception):
                pending += list_parts(value)


def _find_marked(sources: object) -> Iterator[object]:
    """Yield the values of marked fields, and everything in them."""
    for owner in _walk(sources):
        if isinstance(owner, Hidden):
            yield from _walk(owner.value)

        cls: type = type(owner)
        for name in marked_names(cls):
            yield from _walk(_read_fields(owner).get(name))


def _spell(value: object) -> Iterator[str]:
    """Yield the ways in which a value may be written: as it is, or as `repr`, JSON, SQL or a URL escapes it."""
    for written in _to_texts(value):
        text = written.strip()
        if len(text) < MIN_LENGTH:
            continue

        data = text.encode(errors="backslashreplace")
        yield from (
            text,
            quote(data),
            quote(data, safe=""),
            quote_plus(data),
            text.replace("'", "''"),
        )
        yield from (json.dumps(text)[1:-1], json.dumps(text, ensure_ascii=False)[1:-1])

        # Whether `repr` escapes an apostrophe depends on the quotes in the text around the value.
        for context in ("", '"'):
            for literal in (
                repr(text + context),
                ascii(text + context),
                repr(data + context.encode())[1:],
            ):
                yield literal[1 : -1 - len(context)]


def _to_texts(value: object) -> list[str]:
    """Return the texts of a single value. A container has none, because its items have their own."""
    if isinstance(value, Enum):
        return [value.name, str(value.value)]
    if isinstance(value, SECRET_TYPES):
        return _to_texts(value.get_secret_value())
    if isinstance(value, bytes):
        return [
            value.decode(errors="replace"),
            repr(value)[2:-1],
            value.hex(),
            b64encode(value).decode(),
        ]
    if isinstance(value, str):
        return [value, *value.splitlines()]
    if isinstance(value, bool | Collection | Message) or is_model(type(value)):
        return []

    texts = [str(value), repr(value)]
    if isinstance(value, datetime):
        texts += [value.isoformat(), str(value.date())]
    with suppress(ValueError):
        texts.append(str(ANY_VALUE.dump_python(value, mode="json")))
    return texts


def _fold(text: str) -> str:
    return text.upper().casefold()


def _to_pattern(spelling: str) -> str:
    pattern = re.escape(spelling)
    if len(spelling) >= MIN_CASELESS_LENGTH:
        # A change of case may change the length, as from "ß" to "SS".
        cases = dict.fromkeys((spelling, spelling.upper(), spelling.lower()))
        pattern = f"(?i:{'|'.join(map(re.escape, cases))})"

    if len(spelling) < MIN_SUBSTRING_LENGTH and spelling.isascii():
        return f"{WORD_START}{pattern}{WORD_END}"
    return pattern
