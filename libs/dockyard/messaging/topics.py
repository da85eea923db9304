"""The declaration of a topic: its event types, and the services that publish and consume them.

A topic is partitioned into broker streams named `<topic>:<service>:<partition>`. Each stream has a single publishing
service. An event's subject (ordering key) selects the partition, so a service's events with the same topic and subject
stay in order.
"""

import re
import zlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from dockyard.payloads import Codec, codec_for

# Streams per topic and publisher. Each is numbered and read independently, so a gap in one does not block the others.
PARTITIONS = 4
# The name becomes part of stream names, in which ":" is the separator.
_NAME = re.compile(r"[a-z][a-z0-9._-]*")


class Topic:
    """A named channel of events, declared once in a module that its publishers and subscribers both import.

    An event stays in its publisher's outbox until every declared subscriber has read it, even a subscriber that has
    never run. Remove a retired service from ``subscribers``, or the outbox grows without limit.

    Example:
        ```python
        TRIPS = Topic("trips", events=[TripConfirmed], publishers=["trips"], subscribers=["hotels"])
        ```

    Args:
        name: Lower-case letters, digits, ``.``, ``_`` and ``-``, starting with a letter.
        events: The event types: protobuf messages, Pydantic models, dataclasses or msgspec structs. An event is
            identified by the full name of its protobuf message or by its class name, so do not rename a type that is
            in use. A subscriber skips the listed types that it has no handler for. An event of a type that is not
            listed waits for a release that lists it, and becomes a dead letter after ten minutes.
        publishers: The names of the services that may publish to the topic, or a mapping from each name to the event
            types that this service may publish. Subscribers ignore an event from any other publisher, so release them
            before a type gets a new one.
        subscribers: The names of the services that consume the topic. If there are none, events are purged as soon as
            they have been published.
        readers: The names of the services that may project the topic's history, from its first event on. The topic
            then has one publisher, which declares it with `Service.history`. Readers hold back no event in the outbox.

    Raises:
        ValueError: If the name is invalid, the topic or an event type has no publisher, or two event types have the
            same name.
    """

    def __init__(
        self,
        name: str,
        *,
        events: Collection[type],
        publishers: Collection[str] | Mapping[str, Collection[type]],
        subscribers: Collection[str],
        readers: Collection[str] = (),
    ) -> None:
        if not _NAME.fullmatch(name):
            raise ValueError(
                f"the topic name {name!r} is invalid; use lower-case letters, digits, '.', '_' and '-'"
            )
        if isinstance(publishers, str) or isinstance(subscribers, str) or not publishers:
            raise ValueError(
                f"topic {name!r} needs a non-empty list of publishers and a list of subscribers"
            )
        if isinstance(readers, str) or (readers and len(publishers) > 1):
            raise ValueError(
                f"topic {name!r} needs a list of readers and a single publisher, whose event store is its history"
            )

        self.name = name
        self.events = tuple(events)
        self.publishers = tuple(publishers)
        self.subscribers = tuple(subscribers)
        self.readers = tuple(readers)
        self.has_history = bool(readers)
        self.is_choreographed = False

        self._codecs: dict[type, Codec[Any]] = {
            event_type: codec_for(event_type) for event_type in events
        }
        self._codecs_by_name = {codec.name: codec for codec in self._codecs.values()}
        if len(self._codecs_by_name) < len(self.events):
            raise ValueError(f"topic {name!r} has two event types with the same name; rename one")

        self._types_by_publisher = publishers if isinstance(publishers, Mapping) else {}
        orphans = [cls.__name__ for cls in events if not self.publishers_of(cls)]
        if orphans:
            raise ValueError(
                f"no service may publish {', '.join(orphans)} to topic {name!r}; extend `publishers`"
            )

    def __repr__(self) -> str:
        return f"Topic({self.name!r})"

    def codec(self, event_type: type) -> Codec[Any]:
        """Return the codec that names and serializes one of the topic's event types.

        Raises:
            ValueError: If the topic does not declare the type.
        """
        if event_type not in self._codecs:
            raise ValueError(
                f"topic {self.name!r} does not declare {event_type.__name__}; add it to `events`"
            )
        return self._codecs[event_type]

    def find_codec(self, name: str) -> Codec[Any] | None:
        """Return the codec of the event type with a name, or None if the topic does not list it."""
        return self._codecs_by_name.get(name)

    def publishers_of(self, event_type: type) -> Sequence[str]:
        """Return the names of the services that may publish an event type."""
        return [name for name in self.publishers if not self.forbids(name, event_type)]

    def forbids(self, service: str, event_type: type) -> bool:
        """Return whether the topic lists each publisher's event types, and a service's list lacks this one."""
        if not self._types_by_publisher:
            return False
        return event_type not in self._types_by_publisher.get(service, ())

    def check_publisher(self, service: str, event_type: type) -> None:
        """Raise `ValueError` if the topic forbids a service to publish an event type."""
        if self.forbids(service, event_type):
            raise ValueError(
                f"service {service!r} cannot publish {event_type.__name__} to topic {self.name!r}; "
                "add the type to its entry in `publishers`"
            )

    def refuse_direct_publish(self) -> None:
        """Raise `ValueError` if a handler may not publish to the topic, because the framework derives its events."""
        self.refuse_if_choreographed()
        if self.has_history:
            raise ValueError(
                f"topic {self.name!r} has a history, whose readers would miss this event: record an event on an"
                " aggregate, and return its message from the function of `service.history`"
            )

    def refuse_if_choreographed(self) -> None:
        """Raise `ValueError` for a choreography's topic, whose events a plain handler could repeat or forge."""
        if self.is_choreographed:
            raise ValueError(
                f"only `service.join` and `service.track` may use the topic of the choreography {self.name}; to tell"
                " others of a step or an outcome, publish to another topic from its action or from a tracker's hook"
            )

    def consumer_group(self, subscriber: str) -> str:
        """Return the name of the consumer group in which a service's replicas read the topic: ``<service>-<topic>``.

        Metrics and dead letters carry this name.

        Raises:
            ValueError: If the service is not a declared subscriber.
        """
        if subscriber not in self.subscribers:
            raise ValueError(
                f"service {subscriber!r} is not a subscriber of topic {self.name!r}; add it to `subscribers`, "
                "so that the publishers retain events until it has read them"
            )
        return f"{subscriber}-{self.name}"


def stream_for(topic: str, source: str, subject: str) -> str:
    """Return the name of the broker stream for an event, from its topic, publisher and hashed ordering key.

    `source` is a service name, or a CloudEvents source path that ends in one.
    """
    _, _, publisher = source.rpartition("/")
    partition = zlib.crc32(subject.encode()) % PARTITIONS
    return _stream_name(topic, publisher, partition)


def topic_of(stream: str) -> str:
    """Return the topic part of a broker stream name."""
    return stream.partition(":")[0]


def publisher_of(stream: str) -> str:
    """Return the name of the service that publishes a broker stream."""
    return stream.split(":")[1]


def published_streams(publisher: str, topics: Iterable[Topic]) -> Mapping[str, Sequence[str]]:
    """Map each broker stream that a service publishes among `topics` to the consumer groups that read that stream."""
    return {
        stream: [topic.consumer_group(subscriber) for subscriber in topic.subscribers]
        for topic in topics
        if publisher in topic.publishers
        for stream in _partition_streams(topic, publisher)
    }


def subscribed_streams(topic: Topic) -> Sequence[str]:
    """Return the names of all broker streams that a subscriber of the topic reads."""
    return [
        stream for publisher in topic.publishers for stream in _partition_streams(topic, publisher)
    ]


def _partition_streams(topic: Topic, publisher: str) -> Sequence[str]:
    return [_stream_name(topic.name, publisher, partition) for partition in range(PARTITIONS)]


def _stream_name(topic: str, publisher: str, partition: int) -> str:
    return f"{topic}:{publisher}:{partition}"
