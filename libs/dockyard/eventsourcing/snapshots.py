"""Serialisation of an aggregate's state for snapshots. A snapshot is only a cache of the events."""

import hashlib
from collections.abc import Mapping
from functools import cached_property
from typing import Any, ClassVar, get_origin, get_type_hints

import msgspec

from dockyard.payloads import Codec

# The attributes of `Aggregate` itself, which are not part of a snapshot.
BASE_ATTRIBUTES = frozenset({"id", "version", "position", "_recorded", "_on_record"})


class SnapshotCodec:
    """A serialiser for the annotated attributes of one aggregate class, which is due after every `every` events."""

    def __init__(self, cls: type, every: int, version: int) -> None:
        self.every = every
        self._cls = cls
        self._version = version

    @cached_property
    def schema(self) -> str:
        """A digest of the class's annotations and snapshot version. Only snapshots with this digest are used."""
        shape = (self._version, sorted((name, str(hint)) for name, hint in self._types.items()))
        return hashlib.sha256(repr(shape).encode()).hexdigest()[:16]

    def check(self, aggregate: object) -> None:
        """Raise `TypeError` if the aggregate has an attribute without an annotation, which could not be restored."""
        if missing := vars(aggregate).keys() - BASE_ATTRIBUTES - self._types.keys():
            raise TypeError(f"{self._cls.__name__} uses snapshots, so annotate {', '.join(sorted(missing))}")

    def encode(self, aggregate: object) -> str:
        """Return the attributes that `apply` has set, as JSON."""
        state = {name: value for name, value in vars(aggregate).items() if name in self._types}
        return msgspec.json.encode(state, enc_hook=lambda value: Codec(type(value)).to_json(value)).decode()

    def decode(self, state: str) -> dict[str, Any]:
        """Return the attributes in the result of `encode`."""
        return {
            name: msgspec.json.decode(
                raw, type=self._types[name], dec_hook=lambda cls, data: Codec(cls).from_json(data)
            )
            for name, raw in msgspec.json.decode(state, type=dict[str, msgspec.Raw]).items()
        }

    @cached_property
    def _types(self) -> Mapping[str, Any]:
        return {name: hint for name, hint in get_type_hints(self._cls).items() if get_origin(hint) is not ClassVar}
