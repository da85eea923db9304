"""What a text that comes from outside may be, by the name of its field: one table for every protocol and service.

Texts for people take any script, with what joins its letters, and no control characters; names for programs take ASCII.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime

from libs.kernel.errors import InvalidRequestError


@dataclass(frozen=True, slots=True)
class StringConstraint:
    """At least one letter, at most `max_length`, all of them as in `pattern`; `says` tells people what that is.

    The pattern means the same to Python, to pydantic and to JSON Schema.
    """

    max_length: int
    pattern: str
    description: str
    _regex: re.Pattern[str] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_regex", re.compile(self.pattern))

    def is_valid(self, value: str) -> bool:
        return len(value) <= self.max_length and self._regex.fullmatch(value) is not None

    @property
    def requirement(self) -> str:
        return f"has 1 to {self.max_length} characters: {self.description}"


# One of them at least is more than a space.
_PRINTABLE_PATTERN = r"^[^\x00-\x1f\x7f-\x9f]*[^\s\x00-\x1f\x7f-\x9f][^\x00-\x1f\x7f-\x9f]*$"


def _free_text(max_length: int) -> StringConstraint:
    return StringConstraint(max_length, _PRINTABLE_PATTERN, "any that can be read")


def _identifier(max_length: int) -> StringConstraint:
    return StringConstraint(max_length, r"^[A-Za-z0-9._:-]+$", "letters, digits and . _ : -")


def _visible_ascii(max_length: int) -> StringConstraint:
    return StringConstraint(max_length, r"^[!-~]+$", "visible ASCII")


FIELD_CONSTRAINTS: Mapping[str, StringConstraint] = {
    **dict.fromkeys(("customer_id", "account_id", "carrier_id", "card_token", "sku", "skus"), _identifier(64)),
    **dict.fromkeys(("order_id", "payment_id", "shipment_id"), _identifier(64)),
    **dict.fromkeys(("coordination", "state", "step"), _identifier(100)),
    # Also those that are named after an Idempotency-Key, or after the order they belong to.
    **dict.fromkeys(("transaction_id", "transaction_ids"), _visible_ascii(260)),
    "idempotency_key": _visible_ascii(255),
    # As services hand it on: sealed, see `libs/runtime/envelope_encryption.py`.
    "card": StringConstraint(250, r"^[A-Za-z0-9._:~-]+$", "a card's token, or what seals it"),
    "message_id": StringConstraint(18, r"^[0-9]+$", "digits"),
    "traceparent": _visible_ascii(128),
    **dict.fromkeys(
        ("tracestate", "baggage"), StringConstraint(8192, r"^[!-~][ -~\t]*$", "ASCII without control characters")
    ),
    "after": _visible_ascii(40),
    # What a health check asks about.
    "service": _visible_ascii(200),
    "page_token": StringConstraint(200, r"^[A-Za-z0-9_-]+$", "letters, digits, _ and -"),
    "currency": StringConstraint(3, r"^[A-Z]{3}$", "an ISO 4217 code in capitals, as EUR"),
    "zone": StringConstraint(2, r"^[A-Z]{2}$", "an ISO 3166-1 alpha-2 country code in capitals, as DE"),
    **dict.fromkeys(("name", "street", "city", "reason"), _free_text(200)),
    "postcode": _free_text(20),
    "operator": _free_text(100),
    **dict.fromkeys(("justification", "evidence"), _free_text(1000)),
}


def invalid_fields_error(violations: Mapping[str, str]) -> InvalidRequestError:
    """The error for fields that are not as they have to be, by their paths."""
    message = "; ".join(f"{path} {requirement}" for path, requirement in [*violations.items()][:3])
    return InvalidRequestError(message, fields=violations)


def validate_field(name: str, value: str) -> str:
    """The value of a field that has to be there. Raises Invalid."""
    if not FIELD_CONSTRAINTS[name].is_valid(value):
        raise invalid_fields_error({name: FIELD_CONSTRAINTS[name].requirement})
    return value


# Versions and attempts are 32 bits wide wherever they are kept.
VERSION_MAX = 2**31 - 1
TIMESTAMP_MIN, TIMESTAMP_MAX = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 1, 1, tzinfo=UTC)


def validate_version(version: int) -> int:
    """The number of a version. Raises Invalid."""
    if not 1 <= version <= VERSION_MAX:
        raise invalid_fields_error({"as_of": f"is a version from 1 to {VERSION_MAX}"})
    return version


def validate_timestamp(at: datetime) -> datetime:
    """An instant that every database and protocol can say. Raises Invalid."""
    if at.tzinfo is None:
        raise invalid_fields_error({"as_of": "needs a time zone: append Z for UTC"})
    # As it is written: near the ends of the calendar another zone's clock may have no such time.
    if not TIMESTAMP_MIN.year < at.year < TIMESTAMP_MAX.year:
        raise invalid_fields_error({"as_of": f"lies between {TIMESTAMP_MIN.year} and {TIMESTAMP_MAX.year}"})
    return at
