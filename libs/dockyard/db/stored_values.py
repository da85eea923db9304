"""Snapshots of column values, which are compared as PostgreSQL stores them.

An application's column type may decode one stored value to objects that differ, as a model with a random default does,
or to objects that have no equality. So the engine records a digest of each value before such a type decodes it.
"""

import hashlib
import pickle
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from copy import deepcopy
from datetime import date, datetime
from functools import partial
from typing import Any, NamedTuple
from uuid import UUID

from sqlalchemy.dialects.postgresql.asyncpg import PGExecutionContext_asyncpg
from sqlalchemy.types import ARRAY, TypeDecorator, TypeEngine

# Bounds the memory of a query that streams a large table. Its later values are compared in their decoded form.
MAX_DIGESTS = 50_000
IMMUTABLE_TYPES = frozenset({type(None), bool, int, str, date, datetime, UUID})

# The reference is weak, because a task may outlive its session.
_recorder: ContextVar[weakref.ref[DigestRecorder] | None] = ContextVar(
    "digest recorder", default=None
)


class ColumnSnapshot(NamedTuple):
    """A column's decoded value, with the digest of its stored form if that was recorded."""

    value: object
    digest: bytes | None = None

    def matches(self, other: ColumnSnapshot) -> bool:
        """Return whether both have the same stored value, also if that has no ordinary equality, like NaN."""
        if self.digest and other.digest:
            return self.digest == other.digest

        with suppress(TypeError, ValueError, AttributeError, pickle.PicklingError):
            if (self.value == other.value) is True:
                return True
            return pickle.dumps(self.value) == pickle.dumps(other.value)
        return False


class DigestRecorder:
    """The digests of the values that one query has decoded."""

    def __init__(self) -> None:
        # By the ids of the type and of the decoded value. An entry keeps its value, so that the id is not reused.
        self._decoded: dict[tuple[int, int], ColumnSnapshot] = {}

    def activate(self) -> None:
        """Record what the current task decodes from now on."""
        _recorder.set(weakref.ref(self))

    def clear(self) -> None:
        """Forget the values of earlier queries."""
        self._decoded.clear()

    def add(self, column_type: TypeEngine[Any], value: object, digest: bytes) -> None:
        """Record the digest from which a value was decoded."""
        key = id(column_type), id(value)
        known = self._decoded.get(key)
        if known is not None and known.digest != digest:
            # Several stored values give this object, for example None.
            self._decoded[key] = ColumnSnapshot(value)
        elif len(self._decoded) < MAX_DIGESTS:
            self._decoded[key] = ColumnSnapshot(value, digest)

    def take_snapshot(self, column_type: TypeEngine[Any], value: object) -> ColumnSnapshot:
        """Return a snapshot of a value that has just been loaded. Changing the value in place does not affect it."""
        known = self._decoded.get((id(column_type), id(value))) if self._decoded else None
        if known:
            return known

        if type(value) not in IMMUTABLE_TYPES:
            # Some values cannot be copied, such as the driver's records.
            with suppress(TypeError, KeyError, RecursionError):
                value = deepcopy(value)
        return ColumnSnapshot(value)


@contextmanager
def recording_digests() -> Iterator[DigestRecorder]:
    """Give the block a recorder of its own."""
    recorder = DigestRecorder()
    token = _recorder.set(weakref.ref(recorder))
    try:
        yield recorder
    finally:
        _recorder.reset(token)


class DigestingExecutionContext(PGExecutionContext_asyncpg):
    """The engine's execution context, which reports to the active `DigestRecorder`."""

    def get_result_processor(self, type_: TypeEngine[Any], colname: str, coltype: Any) -> Any:
        """Return the function that decodes a column. SQLAlchemy caches it with the statement."""
        decode = super().get_result_processor(type_, colname, coltype)
        if decode is None or not _is_custom(type_.dialect_impl(self.dialect)):
            return decode
        return partial(_decode_and_record, type_, decode)


def _is_custom(column_type: TypeEngine[Any]) -> bool:
    if isinstance(column_type, ARRAY):
        return _is_custom(column_type.item_type)

    is_built_in = type(column_type).__module__.startswith("sqlalchemy.")
    return isinstance(column_type, TypeDecorator) or not is_built_in


def _decode_and_record(
    column_type: TypeEngine[Any], decode: Callable[[Any], object], stored: object
) -> object:
    reference = _recorder.get()
    recorder = reference() if reference else None
    if recorder is None:
        return decode(stored)

    # The digest comes first, because a type may change its argument.
    digest = hashlib.sha256(repr(stored).encode()).digest()
    value = decode(stored)
    recorder.add(column_type, value, digest)
    return value
