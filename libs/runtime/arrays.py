"""Columns of a batch as PostgreSQL's array literals: the driver looks at each member of a list several times, and takes
as long for the columns of one order as for all else that it does with a statement.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec
from sqlalchemy import BigInteger, Boolean, Date, Integer, LargeBinary, Text
from sqlalchemy.dialects.postgresql import ARRAY, TIMESTAMP

Encode = Callable[[Sequence[Any]], str]

# Where a literal is read once, however many rows there are. A condition would read it for each of them.
UNNESTED = re.compile(r"\bunnest\(((?:\s*\$\d+::[A-Z ]+\[\],?)+)\s*\)")
PLACE = re.compile(r"\$(\d+)")
# What JSON may have made of a control character. Quotes and backslashes it escapes as PostgreSQL does.
CONTROL_ESCAPE = re.compile(r"\\[bfnrtu]")

_json = msgspec.json.Encoder().encode


def _plain(values: Sequence[Any]) -> str:
    """PostgreSQL reads numbers, truth values, times and null as JSON writes them: only the brackets differ.

    An offset from UTC is written in whole minutes (RFC 3339).
    """
    return f"{{{_json(list(values)).decode()[1:-1]}}}"


def _texts(values: Sequence[str | None]) -> str:
    literal = _plain(values)
    if CONTROL_ESCAPE.search(literal) is None:
        return literal
    return f"{{{','.join('NULL' if value is None else _quoted(value) for value in values)}}}"


def _quoted(value: str) -> str:
    escaped = value.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'


def _binaries(values: Sequence[bytes | None]) -> str:
    return _plain([None if value is None else f"\\x{value.hex()}" for value in values])


ENCODERS: Mapping[type, Encode] = {
    Text: _texts,
    LargeBinary: _binaries,
    **dict.fromkeys((Integer, BigInteger, Boolean, TIMESTAMP, Date), _plain),
}


def as_literals(sql: str, types: Sequence[Any]) -> tuple[str, tuple[Encode | None, ...]]:
    """The statement with literals for the arrays that it only unnests, and what makes them of each parameter's values;
    `types` are those of its parameters. None is for what the driver is to encode.
    """
    unnested = [found for part in UNNESTED.findall(sql) for found in PLACE.findall(part)]
    encoders = tuple(
        ENCODERS[type(one.item_type)]
        if isinstance(one, ARRAY) and unnested.count(number) == len(re.findall(rf"\${number}\b", sql)) > 0
        else None
        for number, one in ((str(place), one) for place, one in enumerate(types, start=1))
    )

    def told(found: re.Match[str]) -> str:
        return f"{found[0]}::text" if encoders[int(found[1]) - 1] else found[0]

    return PLACE.sub(told, sql), encoders
