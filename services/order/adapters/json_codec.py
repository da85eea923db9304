"""JSON serialization of event-sourced events, converting payloads of older schemas on read (upcasting)."""

from collections.abc import Callable, Mapping
from typing import Any, Generic, TypeVar

import msgspec

E = TypeVar("E")

Upcaster = Callable[[dict[str, Any]], dict[str, Any]]


class EventCodec(Generic[E]):
    """A serializer that converts domain events to and from a stable type name and a JSON payload.

    Args:
        types: Maps each stored type name to its event class.
        upcasters: Maps a type name to functions that convert older payloads to the current schema. They run in order on
            every read; stored events are never modified.
    """

    def __init__(
        self, types: Mapping[str, type[E]], upcasters: Mapping[str, tuple[Upcaster, ...]] | None = None
    ) -> None:
        self._decoders = {name: msgspec.json.Decoder(event_type) for name, event_type in types.items()}
        self._types = dict(types)
        self._names = {event_type: name for name, event_type in types.items()}
        self._upcasters = dict(upcasters or {})
        self._encoder = msgspec.json.Encoder()
        unknown = set(self._upcasters) - set(self._types)
        assert not unknown, f"upcasters for unknown events: {sorted(unknown)}"

    def encode(self, event: E) -> tuple[str, bytes]:
        """Serialize a domain event to its type name and JSON payload."""
        return self._names[type(event)], self._encoder.encode(event)

    def decode(self, name: str, data: bytes | str) -> E:
        """Deserialize a stored event from its type name and JSON payload, first upgrading an older payload schema.

        Raises:
            KeyError: If the type name is not registered.
        """
        upcasters = self._upcasters.get(name)
        if not upcasters:
            return self._decoders[name].decode(data)
        payload: dict[str, Any] = msgspec.json.decode(data)
        for upcast in upcasters:
            payload = upcast(payload)
        return msgspec.convert(payload, self._types[name])
