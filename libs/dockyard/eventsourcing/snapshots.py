"""Serialisation of an aggregate's state for snapshots. A snapshot is only a cache of the events."""

import hashlib
from collections.abc import Mapping
from functools import cached_property
from typing import Any, ClassVar, get_origin, get_type_hints

import msgspec

from dockyard.errors import InvalidRequestError
from dockyard.payloads import Codec

# The attributes of `Aggregate` itself, which are not part of a snapshot.
BASE_ATTRIBUTES = frozenset(
    {"id", "version", "position", "_recorded", "_pending", "_on_record", "_is_read_only", "_is_damaged"}
)
# What `encode` and `decode` raise for a state that does not fit the annotations.
SNAPSHOT_ERRORS = (TypeError, ValueError, msgspec.MsgspecError, InvalidRequestError)


class SnapshotCodec:
    """A serialiser for the annotated attributes of one aggregate class, which is due after every `every` events."""

    def __init__(self, cls: type, every: int, version: int, event_versions: Mapping[str, int]) -> None:
        self.every = every
        self._cls = cls
        self._versions = (version, sorted(event_versions.items()))

    @cached_property
    def schema(self) -> str:
        """A digest of the annotations and of the snapshot and event versions. Only snapshots with it are used."""
        shape = (self._versions, sorted((name, str(hint)) for name, hint in self._types.items()))
        return hashlib.sha256(repr(shape).encode()).hexdigest()[:16]

    def check(self, aggregate: object) -> None:
        """Raise `TypeError` if the aggregate has an attribute without an annotation, which could not be restored."""
        if missing := vars(aggregate).keys() - BASE_ATTRIBUTES - self._types.keys():
            raise TypeError(f"{self._cls.__name__} uses snapshots, so annotate {', '.join(sorted(missing))}")

    def encode(self, aggregate: object) -> str:
        """Return the attributes that `apply` has set, as JSON. Raises `ValueError` if `decode` would change them."""
        state = {name: value for name, value in vars(aggregate).items() if name in self._types}
        encoded = msgspec.json.encode(state, enc_hook=lambda value: Codec(type(value)).to_json(value)).decode()
        if changed := [name for name, value in self.decode(encoded).items() if value != state[name]]:
            raise ValueError(f"JSON does not preserve {', '.join(changed)} of {self._cls.__name__}")
        return encoded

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
