"""The description of a system's contracts: all that a release exchanges with, or stores for, another release.

These classes are the format of the snapshot file. A change that older files do not fit needs a new `FORMAT`.
"""

from typing import Any, Literal

import msgspec

from dockyard.saga.declaration.description import StepDescription

FORMAT = 1


class _Record(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    pass


class Shape(_Record, frozen=True):
    """The values that a field, or a part of one, can have.

    Attributes:
        type: `object`, `list`, `tuple`, `map`, `union`, `any`, `null`, or a scalar type such as `str` or `int64`.
        name: An object's key in `Payload.objects`. It is not on the wire, so it is never compared.
        items: The item of a list, the items of a tuple, the key and value of a map, or the alternatives of a union.
        values: The allowed values of an enum or literal.
        members: The value of each member of an enum, or the position of each field of an object written as an array.
        length: The number of fields of a named tuple. Its readers refuse a longer array.
        limits: Constraints, such as `{"max_length": 64}`.
        number: The number of a protobuf field.
        in_oneof: True if a protobuf field is a member of a `oneof`.
        has_default: True if a reader accepts an object without this field.
        default: The default, if it is a constant.
        default_varies: True if the default may differ between two loads of the same data.
        omits_default: True if a writer leaves the field out when it has its default.
    """

    type: str
    name: str = ""
    items: tuple[Shape, ...] = ()
    values: tuple[Any, ...] = ()
    members: dict[str, Any] = {}
    length: int = 0
    limits: dict[str, Any] = {}
    number: int = 0
    in_oneof: bool = False
    has_default: bool = False
    default: Any = msgspec.UNSET
    default_varies: bool = False
    omits_default: bool = False


# The fields of an object, by their names on the wire.
Fields = dict[str, Shape]


class Payload(_Record, frozen=True):
    """The type of a request, result, event or saga input, with the fields of each object that it contains.

    `personal` has the path of each field that is marked as personal data, and the key of its subject or "".
    """

    root: Shape
    objects: dict[str, Fields] = {}
    encoding: Literal["json", "protobuf"] = "json"
    personal: dict[str, str] = {}

    def __post_init__(self) -> None:
        shapes = [self.root]
        for fields in self.objects.values():
            shapes += fields.values()

        while shapes:
            shape = shapes.pop()
            if shape.type == "object" and shape.name not in self.objects:
                raise ValueError(f"the object {shape.name!r} is not described")
            shapes += shape.items


class ActionContract(_Record, frozen=True):
    """An action's payloads, and the phases that its participant implements."""

    request: Payload
    result: Payload
    has_compensation: bool = False
    has_tcc: bool = False


class SagaContract(_Record, frozen=True):
    """One version of a saga.

    Attributes:
        results: The results of local and external steps, and of actions outside the system, by step.
        requests: The requests to actions outside the system, by step. Their participants describe the other actions.
    """

    steps: list[StepDescription]
    input: Payload
    results: dict[str, Payload] = {}
    requests: dict[str, Payload] = {}


class StoredEventContract(_Record, frozen=True):
    """The newest version of a stored event. Upcasters convert the older ones to it."""

    version: int
    payload: Payload


class TopicContract(_Record, frozen=True):
    """A topic's event types by name, and all that determines its streams."""

    publishers: tuple[str, ...]
    subscribers: tuple[str, ...]
    partitions: int
    events: dict[str, Payload]
    readers: tuple[str, ...] = ()


class HistoryContract(_Record, frozen=True):
    """The version of the mapping from stored events to a topic's messages, and the aggregates that it covers."""

    version: int
    aggregates: tuple[str, ...]


class ServiceContracts(_Record, frozen=True):
    """One service's contracts.

    Attributes:
        commands: The stored result of each command.
        timers: The request of each command that can be scheduled, which a timer stores.
        sagas: Each version of each saga, under a key such as `book-trip v1`.
        aggregates: Each aggregate's events, by stored name. Its snapshots are no contract, because a release ignores
            those that have other fields.
        external_subscribers: The name of each external subscriber's queue.
        projections: The stored names of the aggregates whose events each projection reads. A file from before
            version 0.1.0 has only the names of the projections.
        choreographies: Each choreography that the service tracks, with its steps and events in order.
        histories: The mapping of each topic whose history the service offers.
        followed_topics: The topic of each projection that follows another service's history.
    """

    actions: dict[str, ActionContract] = {}
    commands: dict[str, Payload] = {}
    timers: dict[str, Payload] = {}
    sagas: dict[str, SagaContract] = {}
    aggregates: dict[str, dict[str, StoredEventContract]] = {}
    external_subscribers: tuple[str, ...] = ()
    schedules: tuple[str, ...] = ()
    projections: dict[str, tuple[str, ...]] | tuple[str, ...] = {}
    choreographies: tuple[str, ...] = ()
    histories: dict[str, HistoryContract] = {}
    followed_topics: dict[str, str] = {}


class SystemContracts(_Record, frozen=True):
    """The contracts of all services, and the topics that they use."""

    format: int
    services: dict[str, ServiceContracts]
    topics: dict[str, TopicContract]
