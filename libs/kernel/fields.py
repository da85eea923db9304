"""What a text that comes from outside may be, by the name of its field: one table for every protocol and service.

Texts for people take any script, with what joins its letters, and no control characters; names for programs take ASCII.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime

from libs.kernel.errors import Invalid


@dataclass(frozen=True, slots=True)
class Text:
    """At least one letter, at most `letters_max`, all of them as in `pattern`; `says` tells people what that is.

    The pattern means the same to Python, to pydantic and to JSON Schema.
    """

    letters_max: int
    pattern: str
    says: str
    _whole: re.Pattern[str] = field(init=False, repr=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_whole", re.compile(self.pattern))

    def allows(self, value: str) -> bool:
        return len(value) <= self.letters_max and self._whole.fullmatch(value) is not None

    @property
    def rule(self) -> str:
        return f"has 1 to {self.letters_max} characters: {self.says}"


# One of them at least is more than a space.
_READABLE = r"^[^\x00-\x1f\x7f-\x9f]*[^\s\x00-\x1f\x7f-\x9f][^\x00-\x1f\x7f-\x9f]*$"


def _words(letters_max: int) -> Text:
    return Text(letters_max, _READABLE, "any that can be read")


def _name(letters_max: int) -> Text:
    return Text(letters_max, r"^[A-Za-z0-9._:-]+$", "letters, digits and . _ : -")


def _visible(letters_max: int) -> Text:
    return Text(letters_max, r"^[!-~]+$", "visible ASCII")


FIELDS: Mapping[str, Text] = {
    **dict.fromkeys(("customer_id", "account_id", "carrier_id", "card_token", "sku", "skus"), _name(64)),
    **dict.fromkeys(("order_id", "payment_id", "shipment_id"), _name(64)),
    **dict.fromkeys(("coordination", "state", "step"), _name(100)),
    # Also those that are named after an Idempotency-Key, or after the order they belong to.
    **dict.fromkeys(("transaction_id", "transaction_ids"), _visible(260)),
    "idempotency_key": _visible(255),
    # As services hand it on: sealed, see `libs/runtime/sealing.py`.
    "card": Text(250, r"^[A-Za-z0-9._:~-]+$", "a card's token, or what seals it"),
    "message_id": Text(18, r"^[0-9]+$", "digits"),
    "traceparent": _visible(128),
    **dict.fromkeys(("tracestate", "baggage"), Text(8192, r"^[!-~][ -~\t]*$", "ASCII without control characters")),
    "after": _visible(40),
    # What a health check asks about.
    "service": _visible(200),
    "page_token": Text(200, r"^[A-Za-z0-9_-]+$", "letters, digits, _ and -"),
    "currency": Text(3, r"^[A-Z]{3}$", "an ISO 4217 code in capitals, as EUR"),
    "zone": Text(2, r"^[A-Z]{2}$", "an ISO 3166-1 alpha-2 country code in capitals, as DE"),
    **dict.fromkeys(("name", "street", "city", "reason"), _words(200)),
    "postcode": _words(20),
    "operator": _words(100),
    **dict.fromkeys(("justification", "evidence"), _words(1000)),
}


def refuse(wrong: Mapping[str, str]) -> Invalid:
    """The error for fields that are not as they have to be, by their paths."""
    told = "; ".join(f"{path} {rule}" for path, rule in [*wrong.items()][:3])
    return Invalid(told, fields=wrong)


def check(name: str, value: str) -> str:
    """The value of a field that has to be there. Raises Invalid."""
    if not FIELDS[name].allows(value):
        raise refuse({name: FIELDS[name].rule})
    return value


# Versions and attempts are 32 bits wide wherever they are kept.
VERSION_MAX = 2**31 - 1
EARLIEST, LATEST = datetime(1970, 1, 1, tzinfo=UTC), datetime(9999, 1, 1, tzinfo=UTC)


def check_version(version: int) -> int:
    """The number of a version. Raises Invalid."""
    if not 1 <= version <= VERSION_MAX:
        raise refuse({"as_of": f"is a version from 1 to {VERSION_MAX}"})
    return version


def check_instant(at: datetime) -> datetime:
    """An instant that every database and protocol can say. Raises Invalid."""
    if at.tzinfo is None:
        raise refuse({"as_of": "needs a time zone: append Z for UTC"})
    # As it is written: near the ends of the calendar another zone's clock may have no such time.
    if not EARLIEST.year < at.year < LATEST.year:
        raise refuse({"as_of": f"lies between {EARLIEST.year} and {LATEST.year}"})
    return at
