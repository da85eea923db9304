"""The generation of an AsyncAPI 3 document from the topics that a system's services declare."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

lazy from google.protobuf.message import Message

from dockyard_cli.local.inspection import InspectionResult, inspect_services
from dockyard_cli.system import System, SystemFileError
from dockyard_cli.topic_members import describe_unknown_members
lazy from dockyard import Service, Topic
lazy from dockyard.messaging.redis_streams import STREAM_PREFIX
lazy from dockyard.messaging.topics import PARTITIONS
lazy from dockyard_cli.asyncapi.schemas import Schema, describe_payload, to_key
lazy from dockyard_cli.local.inspector import import_or_exit

ENVELOPE = {
    "specversion": "The version of CloudEvents: 1.0.",
    "id": "The unique id of the event.",
    "type": "The name of the message.",
    "source": "The publisher, as /services/NAME.",
    "subject": "The key. A publisher's events with the same key arrive in order.",
    "time": "When the event occurred.",
    "traceparent": "The W3C trace context of the transaction that published the event.",
    "ttl": "For how many milliseconds the event may start a step of a choreography. 0 means no limit.",
}
ENVELOPE_TRAIT = {
    "headers": {
        "type": "object",
        "description": "The CloudEvents attributes. They are fields of the stream entry, like the payload, `data`.",
        "properties": {
            name: {"type": "string", "description": text} for name, text in ENVELOPE.items()
        },
    }
}


@dataclass
class ServiceEvents:
    """One service's part of the document, with each kind of object by its key."""

    channels: dict[str, Any] = field(default_factory=dict)
    operations: dict[str, Any] = field(default_factory=dict)
    schemas: dict[str, Schema] = field(default_factory=dict)


def describe_system(system: System) -> dict[str, Any]:
    """Return the AsyncAPI document of a system.

    Each service is imported in a process of its own, as when it runs: two services may register the same metric.

    Raises:
        SystemFileError: If a package declares no service, two services disagree about a topic, or a topic has a
            publisher or subscriber that is not a service of the system.
    """
    problem = "the events of {service} cannot be described"
    parts = inspect_services(system, __name__, InspectionResult[ServiceEvents], {}, problem)
    document = build_document(system.name, parts.values())

    for topic, channel in document["channels"].items():
        _refuse_unknown_members(system, topic, channel)

    return document


def _refuse_unknown_members(system: System, topic: str, channel: dict[str, Any]) -> None:
    roles = {
        "publisher": channel["parameters"]["publisher"]["enum"],
        "subscriber": channel["x-subscribers"],
    }
    if unknown := next(describe_unknown_members(system, roles), None):
        problem, remedy = unknown
        raise SystemFileError(f"topic {topic}: {problem}; {remedy}")


def inspect(system: System, name: str, _argument: str) -> ServiceEvents:
    """Describe a service, in its own process of `inspect_services`."""
    return describe_service(import_or_exit(system, name))


def describe_service(service: Service[Any]) -> ServiceEvents:
    """Describe the topics that a service uses, and what it sends to and receives from each."""
    part = ServiceEvents()
    uses: list[tuple[str, Topic, Sequence[type]]] = [
        ("send", topic, topic.events) for topic in service.registry.published_topics
    ]
    uses += [
        ("receive", topic, event_types)
        for topic, event_types in service.registry.subscribed_events.items()
    ]

    for action, topic, event_types in uses:
        part.channels[topic.name] = _describe_channel(topic, part.schemas)

        channel = f"#/channels/{topic.name}"
        verb = "publishes to" if action == "send" else "consumes"
        message_keys = [to_key(topic.codec(event).name) for event in event_types]
        part.operations[f"{service.name}.{action}.{topic.name}"] = {
            "action": action,
            "summary": f"{service.name} {verb} {topic.name}",
            "tags": [{"name": service.name}],
            "channel": {"$ref": channel},
            "messages": [{"$ref": f"{channel}/messages/{key}"} for key in message_keys],
        }

    return part


def _describe_channel(topic: Topic, schemas: dict[str, Schema]) -> dict[str, Any]:
    messages = {}
    for event_type in topic.events:
        name = topic.codec(event_type).name
        is_protobuf = issubclass(event_type, Message)
        messages[to_key(name)] = {
            "name": name,
            "contentType": "application/protobuf" if is_protobuf else "application/json",
            "traits": [{"$ref": "#/components/messageTraits/envelope"}],
            "payload": describe_payload(event_type, to_key(f"{topic.name}.{name}"), schemas),
        }

    return {
        "address": STREAM_PREFIX.format("{namespace}") + topic.name + ":{publisher}:{partition}",
        "parameters": {
            "namespace": {"description": "The setting REDIS_NAMESPACE."},
            "publisher": {
                "description": "The service that publishes to the stream.",
                "enum": list(topic.publishers),
            },
            "partition": {
                "description": "A hash of the key.",
                "enum": [str(number) for number in range(PARTITIONS)],
            },
        },
        "messages": messages,
        "x-subscribers": list(topic.subscribers),
    }


def build_document(name: str, parts: Iterable[ServiceEvents]) -> dict[str, Any]:
    """Merge the services' parts. Raises `SystemFileError` if two of them describe a topic or payload differently."""
    merged = ServiceEvents()
    for part in parts:
        _merge(merged.channels, part.channels, "topic")
        _merge(merged.schemas, part.schemas, "payload")
        merged.operations |= part.operations

    return {
        "asyncapi": "3.0.0",
        "info": {
            "title": f"Events of {name}",
            "version": "1",
            "description": (
                "Each channel is a topic in Redis Streams, and each operation is tagged with its service. The schema "
                "of a binary protobuf payload describes its JSON form, and gives each field's number and type.\n\n"
                "The channels are private to the services of this system. Other programs must not write or read "
                "their streams, and exchange events with the system through Kafka or webhooks instead."
            ),
        },
        "channels": dict(sorted(merged.channels.items())),
        "operations": dict(sorted(merged.operations.items())),
        "components": {
            "messageTraits": {"envelope": ENVELOPE_TRAIT},
            "schemas": dict(sorted(merged.schemas.items())),
        },
    }


def _merge(merged: dict[str, Any], part: dict[str, Any], kind: str) -> None:
    for key, value in part.items():
        if merged.setdefault(key, value) != value:
            raise SystemFileError(
                f"two services declare the {kind} {key} differently; declare it once and import it"
            )
