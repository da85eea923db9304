"""The partitioning of topics into broker streams named `<topic>:<service>:<partition>`.

Each stream has a single publishing service. An event's subject (ordering key) selects the partition, so a service's
events with the same topic and subject stay in order.
"""

import zlib
from collections.abc import Iterable, Mapping, Sequence

from dockyard.messaging.topics import Topic

# Streams per topic and publisher. Each is numbered and read independently, so a gap in one does not block the others.
PARTITIONS = 4


def stream_for(topic: str, source: str, subject: str) -> str:
    """Return the name of the broker stream for an event, from its topic, publisher and hashed ordering key.

    `source` is a service name, or a CloudEvents source path that ends in one.
    """
    return _stream_name(topic, source.rpartition("/")[2], zlib.crc32(subject.encode()) % PARTITIONS)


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
    return [stream for publisher in topic.publishers for stream in _partition_streams(topic, publisher)]


def _partition_streams(topic: Topic, publisher: str) -> Sequence[str]:
    return [_stream_name(topic.name, publisher, partition) for partition in range(PARTITIONS)]


def _stream_name(topic: str, publisher: str, partition: int) -> str:
    return f"{topic}:{publisher}:{partition}"
