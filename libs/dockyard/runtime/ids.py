"""Identifiers that sort by creation time: a type prefix followed by a UUIDv7 (RFC 9562 §5.7).

Time and randomness are arguments; `dockyard.runtime.clock.IdGenerator` supplies them.
"""

import re

RANDOM_BYTES = 10
_TIMESTAMP_LIMIT = 1 << 48
_ID_PATTERN = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,30}_[0-9a-f]{12}7[0-9a-f]{19}")


def sortable_id(prefix: str, at_unix_ms: int, random: bytes) -> str:
    """Build an id that sorts by creation time, such as `trip_0192f3c1a5b37cde8f0123456789abcd`.

    The prefix is followed by a UUIDv7 in hexadecimal: a 48-bit timestamp, the version, the variant and 74 random bits.
    `random` must be `RANDOM_BYTES` long.
    """
    assert len(random) == RANDOM_BYTES, f"expected {RANDOM_BYTES} random bytes, got {len(random)}"
    assert 0 <= at_unix_ms < _TIMESTAMP_LIMIT, at_unix_ms
    value = int.from_bytes(random)
    version_and_high = 0x7000 | (value >> 68 & 0x0FFF)
    variant_and_low = 0x8000_0000_0000_0000 | (value & 0x3FFF_FFFF_FFFF_FFFF)
    return f"{prefix}_{at_unix_ms:012x}{version_and_high:04x}{variant_and_low:016x}"


def is_sortable_id(value: str) -> bool:
    """Return whether a string has the form of a result of `sortable_id`."""
    return _ID_PATTERN.fullmatch(value) is not None


def min_id_at(prefix: str, at_unix_ms: int) -> str:
    """Return the lower bound of the time-sortable ids created at `at_unix_ms`; all older ids sort before it."""
    return f"{prefix}_{at_unix_ms:012x}"
