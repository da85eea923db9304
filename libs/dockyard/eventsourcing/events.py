"""The stored names and schema versions of domain events, and the conversion of older versions (upcasting)."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import datetime
from functools import cached_property
from itertools import count
from types import MappingProxyType
from typing import Any, NamedTuple

import msgspec

from dockyard.errors import InvalidRequestError
from dockyard.payload_notes import (
    VALUE,
    ZONE,
    Noted,
    Payload,
    apply_older_note,
    find_losses,
    find_zones,
    split_note,
    with_note,
)
from dockyard.payloads import Codec, contains_nul
from dockyard.personal_data import (
    MAX_KEY_BYTES,
    PersonalValue,
    clear_values,
    find_values,
    marked_fields,
    require_subjects,
)

# Domain modules load no OpenTelemetry.
lazy from dockyard.telemetry.tracing import parse_trace_id

Upcaster = Callable[[dict[str, Any]], dict[str, Any]]

_recording_order = count()


@dataclass(frozen=True, slots=True)
class EventSchema:
    """The name and version under which an event class is stored, and the upcaster of each older version."""

    name: str
    version: int = 1
    upcasters: Mapping[int, Upcaster] = field(default_factory=dict)


def event[E](
    name: str, *, version: int = 1, upcasters: Mapping[int, Upcaster] = MappingProxyType({})
) -> Callable[[type[E]], type[E]]:
    """Declare the name and schema version under which an event class is stored.

    An event is a dataclass, a Pydantic model or a msgspec struct. Without this decorator it is stored under its class
    name, as version 1. Use the decorator to keep that name when you rename the class, and to change its fields:

    ```python
    def euros_to_cents(data: dict[str, Any]) -> dict[str, Any]:
        return {"price_cents": data["price"] * 100}

    @event("TripConfirmed", version=2, upcasters={1: euros_to_cents})
    @dataclass(frozen=True)
    class TripConfirmed:
        price_cents: int
    ```

    Stored events never change. An older one is converted each time it is read. A replica cannot read a version that is
    newer than its own, so it reports such an aggregate as unavailable until it is upgraded.

    Args:
        name: The stored name, unique among the events of one aggregate.
        version: The schema version of new events.
        upcasters: For each older version, a function that converts its JSON object to the next version.

    Raises:
        ValueError: If `upcasters` does not have exactly the versions from 1 to `version` - 1.
    """
    if version < 1 or sorted(upcasters) != list(range(1, version)):
        raise ValueError(
            f"event {name} is at version {version} and needs one upcaster for each older version,"
            f" but has upcasters for {sorted(upcasters)}"
        )

    def declare(event_class: Any) -> Any:
        event_class.__event_schema__ = EventSchema(name, version, dict(upcasters))
        return event_class

    return declare


class EncodedEvent(NamedTuple):
    """An event as JSON: in full, and as the table `events` has it, with null for its personal values.

    Both forms may have a note. `order` increases with each event that this process records, whatever its aggregate.
    """

    schema: EventSchema
    full: Payload[bytes]
    stored: Payload[bytes]
    personal: Sequence[PersonalValue]
    order: int


class EventCodec:
    """A serialiser for the events of one aggregate class."""

    def __init__(self, event_classes: Iterable[type]) -> None:
        self._by_class: dict[type, tuple[EventSchema, Codec[Any]]] = {}
        for cls in event_classes:
            schema = vars(cls).get("__event_schema__") or EventSchema(cls.__name__)
            self._by_class[cls] = (schema, Codec(cls))

        self._by_name = {schema.name: (schema, codec) for schema, codec in self._by_class.values()}
        if len(self._by_name) < len(self._by_class):
            names = sorted(schema.name for schema, _ in self._by_class.values())
            raise ValueError(f"the events of an aggregate need distinct names, not {names}")

    def get_class(self, name: str) -> type:
        """Return the class of the events that are stored under a name."""
        _, codec = self._by_name[name]
        event_class: type = codec.type
        return event_class

    def __contains__(self, event_class: type) -> bool:
        return event_class in self._by_class

    @property
    def classes(self) -> list[type]:
        """The event classes."""
        return list(self._by_class)

    @property
    def versions(self) -> Mapping[str, int]:
        """The current schema version of each event, by stored name."""
        return {name: schema.version for name, (schema, _) in self._by_name.items()}

    def encode(self, domain_event: object, aggregate_id: str) -> EncodedEvent:
        """Serialise an event.

        Raises:
            TypeError: If a value would change, or could not be read, after it is stored or erased.
            InvalidRequestError: If PostgreSQL cannot store a string because of a NUL character, or index a subject.
        """
        schema, codec = self._by_class[type(domain_event)]
        data, note = split_note(codec.pack_json(domain_event))
        if contains_nul(data):
            raise InvalidRequestError(f"the event {schema.name} must not contain a NUL character")

        full = with_note(msgspec.json.encode(data), note)
        personal = find_values(codec.type, data, aggregate_id)
        if not personal:
            return EncodedEvent(schema, full, full, (), next(_recording_order))

        require_subjects(codec.type, data, aggregate_id, f"the event {schema.name}")
        if not all(value.is_indexable for value in personal):
            raise InvalidRequestError(
                f"a subject in {schema.name} and its path may have at most {MAX_KEY_BYTES} bytes"
            )

        zones: list[PersonalValue] = []
        if ZONE in note:
            note, zones = _separate_personal_zones(codec, data, note, personal)

        clear_values(data, personal)
        try:
            codec.from_json(data)
        except Exception as error:  # Validators may raise anything.
            raise TypeError(
                f"{schema.name} must also be valid when its personal data is None: {error}"
            ) from error

        stored = with_note(msgspec.json.encode(data), note)
        return EncodedEvent(schema, full, stored, [*personal, *zones], next(_recording_order))

    def check_known(self, name: str, version: int) -> None:
        """Raise `LookupError` if a stored name is unknown, or the version is newer than that of the event's class."""
        if name not in self._by_name or version > self._by_name[name][0].version:
            raise LookupError(
                f"version {version} of event {name} is unknown; a newer release may have written it"
            )

    def decode(self, name: str, version: int, payload: Payload[str] | Payload[bytes]) -> Any:
        """Deserialise a stored event, after converting it from `version` to the current schema.

        Raises:
            LookupError: If the name is unknown, or the version is newer than that of the event's class.
        """
        self.check_known(name, version)

        schema, codec = self._by_name[name]
        if not isinstance(payload, Noted):
            return codec.from_json(self.upcast(name, version, payload))

        data = self.upcast(name, version, payload.data)
        if version == schema.version:
            return codec.from_json(Noted(data, payload.note))
        return apply_older_note(codec.from_json(data), data, payload)

    def decode_without_personal_data(self, name: str, version: int, payload: Payload[str]) -> Any:
        """Deserialise an event as the table `events` has it, with None also in fields that were marked after it."""
        domain_event = self.decode(name, version, payload)
        event_class = self.get_class(name)
        if marked_fields(event_class):
            data, _ = split_note(payload)
            if find_values(event_class, self.upcast(name, version, data), ""):
                return self.clear_personal_data(domain_event)
        return domain_event

    def clear_personal_data(self, domain_event: Any) -> Any:
        """Return an event as it would be after an erasure."""
        _, codec = self._by_class[type(domain_event)]
        if not marked_fields(codec.type):
            return domain_event

        data, note = split_note(codec.pack_json(domain_event))
        clear_values(data, find_values(codec.type, data, ""))
        return codec.from_json(with_note(data, note))

    def upcast(self, name: str, version: int, payload: str | bytes) -> Any:
        """Return the JSON object of a stored event in its current schema version."""
        schema, _ = self._by_name[name]
        data = msgspec.json.decode(payload)
        for older_version in range(version, schema.version):
            data = schema.upcasters[older_version](data)
        return data


def _separate_personal_zones(
    codec: Codec[Any], data: Any, note: str, personal: Sequence[PersonalValue]
) -> tuple[str, list[PersonalValue]]:
    """Take the time zones of marked values out of a note, so that they are stored and erased as those values are.

    A zone is a subject's if the event no longer has it once that subject's values are cleared.
    """
    content = msgspec.json.decode(note)
    remaining = dict(find_zones(content))
    cleared = deepcopy(data)
    zones = []

    for subject in dict.fromkeys(value.subject for value in personal):
        clear_values(cleared, [value for value in personal if value.subject == subject])
        with suppress(InvalidRequestError):
            losses = find_losses(codec.from_json(Noted(cleared, note)))
            kept = dict(find_zones({VALUE: losses}))
            for path in remaining.keys() - kept.keys():
                zones.append(PersonalValue(subject, path, remaining.pop(path)))

    clear_values(content, zones)
    return msgspec.json.encode(content).decode(), zones


@dataclass(frozen=True)
class RecordedEvent:
    """An event that was read from the event store. `data` is the event itself.

    In a projection of a topic's history, `data`, `json` and `type` are those of the event's message. `position` is a
    place among the publisher's events, and `schema_version` is the version of the publisher's mapping.

    Attributes:
        aggregate_id: The id of the aggregate that recorded the event.
        version: The aggregate's version after the event. The first event has version 1.
        position: The event's place among all events of the service. Positions increase, but have gaps.
        type: The event's stored name.
        recorded_at: The time of the transaction that recorded the event.
        traceparent: The W3C trace context in which the event was recorded, or "".
        json: The payload without upcasting. Its personal data is null once it has been erased.
        schema_version: The schema version of `json`.
    """

    aggregate_id: str
    version: int
    position: int
    type: str
    recorded_at: datetime
    traceparent: str
    json: str
    schema_version: int
    _codec: EventCodec = field(repr=False, compare=False)
    _note: str | None = field(default=None, repr=False, compare=False)

    @cached_property
    def data(self) -> Any:
        """The event as an instance of its class, converted to the current schema version."""
        return self._codec.decode(self.type, self.schema_version, with_note(self.json, self._note))

    @property
    def trace_id(self) -> str:
        """The id of the trace in which the event was recorded, or "" if there was none."""
        return parse_trace_id(self.traceparent)
