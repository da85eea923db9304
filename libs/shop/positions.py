"""Positions in the order service's event store, which a client sends with a query to read its own write."""

from typing import Annotated

from fastapi import Header

from dockyard import InvalidRequestError

POSITION_HEADER = "Dockyard-Position"
AFTER_HEADER = "Dockyard-After"
MAX_POSITION_DIGITS = 15

AfterPositionHeader = Annotated[
    str,
    Header(
        alias=AFTER_HEADER,
        description=f"The `{POSITION_HEADER}` of an earlier response. The result will be at least as new.",
        json_schema_extra={"pattern": "^[0-9]{0,15}$"},
    ),
]


def parse_position(value: str) -> int:
    """Return the event position that a client has sent, or 0 for an empty string. Raises `InvalidRequestError`."""
    if not value:
        return 0

    if not (value.isascii() and value.isdecimal() and len(value) <= MAX_POSITION_DIGITS):
        raise invalid_position_error(value)
    return int(value)


def invalid_position_error(value: str) -> InvalidRequestError:
    """Return the error for a bad position in gRPC's field `after`, or in the header that REST's `after` receives."""
    requirement = f"must be the position of an earlier response, not {value[:40]!r}"
    return InvalidRequestError(
        f"after {requirement}", code="position-invalid", fields={"after": requirement}
    )
