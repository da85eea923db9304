"""Validation rules for request fields, looked up by field name and shared by all protocols and services.

Free text may use any script, including joiner characters, but no control characters. Identifiers are ASCII. See ADR 14.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime

from dockyard.errors import InvalidRequestError


@dataclass(frozen=True, slots=True)
class StringConstraint:
    """A validation rule for a non-empty string field: a maximum length and a regular expression.

    Attributes:
        max_length: The maximum number of characters.
        pattern: Must match the whole value, and must mean the same in Python, pydantic and JSON Schema.
        description: The allowed characters in words, for error messages.
    """

    max_length: int
    pattern: str
    description: str
    _regex: re.Pattern[str] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_regex", re.compile(self.pattern))

    def is_valid(self, value: str) -> bool:
        """Return True if a field's value is within the validation rule's length limit and matches its pattern."""
        return len(value) <= self.max_length and self._regex.fullmatch(value) is not None

    @property
    def requirement(self) -> str:
        """The validation rule as a phrase that follows the field's name in an error message."""
        return f"must be non-empty, with at most {self.max_length} characters: {self.description}"


# No control characters, and at least one character that is not whitespace.
_PRINTABLE_PATTERN = r"^[^\x00-\x1f\x7f-\x9f]*[^\s\x00-\x1f\x7f-\x9f][^\x00-\x1f\x7f-\x9f]*$"


def _free_text(max_length: int) -> StringConstraint:
    return StringConstraint(max_length, _PRINTABLE_PATTERN, "printable text that is not blank")


def _identifier(max_length: int) -> StringConstraint:
    return StringConstraint(max_length, r"^[A-Za-z0-9._:-]+$", "letters, digits and . _ : -")


def _visible_ascii(max_length: int) -> StringConstraint:
    return StringConstraint(max_length, r"^[!-~]+$", "visible ASCII")


FIELD_CONSTRAINTS: Mapping[str, StringConstraint] = {
    **dict.fromkeys(("customer_id", "account_id", "carrier_id", "card_token", "sku", "skus"), _identifier(64)),
    **dict.fromkeys(("order_id", "payment_id", "shipment_id"), _identifier(64)),
    **dict.fromkeys(("coordination", "state", "step"), _identifier(100)),
    # Long enough for ids that are derived from an Idempotency-Key or an order id.
    **dict.fromkeys(("transaction_id", "transaction_ids"), _visible_ascii(260)),
    "idempotency_key": _visible_ascii(255),
    # Services pass card tokens to each other encrypted; see `libs/dockyard/runtime/envelope_encryption.py`.
    "card": StringConstraint(250, r"^[A-Za-z0-9._:~-]+$", "a plain or encrypted card token"),
    "message_id": StringConstraint(18, r"^[0-9]+$", "digits"),
    "traceparent": _visible_ascii(128),
    **dict.fromkeys(
        ("tracestate", "baggage"), StringConstraint(8192, r"^[!-~][ -~\t]*$", "ASCII without control characters")
    ),
    "after": _visible_ascii(40),
    # The service name in a gRPC health check.
    "service": _visible_ascii(200),
    "page_token": StringConstraint(200, r"^[A-Za-z0-9_-]+$", "letters, digits, _ and -"),
    "currency": StringConstraint(3, r"^[A-Z]{3}$", "an upper-case ISO 4217 code, such as EUR"),
    "zone": StringConstraint(2, r"^[A-Z]{2}$", "an upper-case ISO 3166-1 alpha-2 country code, such as DE"),
    **dict.fromkeys(("name", "street", "city", "reason"), _free_text(200)),
    "postcode": _free_text(20),
    "operator": _free_text(100),
    **dict.fromkeys(("justification", "evidence"), _free_text(1000)),
}


def invalid_fields_error(violations: Mapping[str, str]) -> InvalidRequestError:
    """Build an `InvalidRequestError` from a mapping of field paths to the requirements that they violate.

    The message lists the first three violations, and `fields` holds all of them.
    """
    message = "; ".join(f"{path} {requirement}" for path, requirement in [*violations.items()][:3])
    return InvalidRequestError(message, fields=violations)


def validate_field(name: str, value: str) -> str:
    """Validate a required string field against the rule for its name, and return the value.

    Raises:
        InvalidRequestError: If the value is empty, too long or does not match the rule's pattern.
    """
    if not FIELD_CONSTRAINTS[name].is_valid(value):
        raise invalid_fields_error({name: FIELD_CONSTRAINTS[name].requirement})
    return value


# Version and attempt numbers are stored as 32-bit integers.
VERSION_MAX = 2**31 - 1
TIMESTAMP_MIN, TIMESTAMP_MAX = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 1, 1, tzinfo=UTC)


def validate_version(version: int) -> int:
    """Validate and return the version number with which a client asks for a resource's past state (`as_of`).

    Raises:
        InvalidRequestError: If it is not between 1 and `VERSION_MAX`.
    """
    if not 1 <= version <= VERSION_MAX:
        raise invalid_fields_error({"as_of": f"must be a version from 1 to {VERSION_MAX}"})
    return version


def validate_timestamp(at: datetime) -> datetime:
    """Validate and return the timestamp with which a client asks for a resource's past state (`as_of`).

    Raises:
        InvalidRequestError: If it has no time zone, or is outside the range that every database and protocol supports.
    """
    if at.tzinfo is None:
        raise invalid_fields_error({"as_of": "must have a time zone: append Z for UTC"})
    # Compare the year as written: a conversion to UTC could overflow near the limits of `datetime`.
    if not TIMESTAMP_MIN.year < at.year < TIMESTAMP_MAX.year:
        raise invalid_fields_error({"as_of": f"must be after {TIMESTAMP_MIN.year} and before {TIMESTAMP_MAX.year}"})
    return at
