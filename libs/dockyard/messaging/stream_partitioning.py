"""The partitioning of topics into broker streams named `<topic>:<service>:<partition>`.

Each stream has a single publishing service. An event's subject (ordering key) selects the partition, so a service's
events with the same topic and subject stay in order.
"""

import zlib
from collections.abc import Mapping, Sequence

from dockyard.messaging.topics import TOPICS, published_topics, subscribed_topics

# Streams per topic and publisher. Each is numbered and read independently, so a gap in one does not block the others.
PARTITIONS = 4


def stream_for(topic: str, source: str, subject: str) -> str:
    """Return the name of the broker stream for an event, from its topic, publisher and hashed ordering key.

    `source` is a service name, or a CloudEvents source path that ends in one.
    """
    service = source.rpartition("/")[2]
    assert service in TOPICS[topic].sources, f"{service} does not publish {topic}"
    return _stream_name(topic, service, zlib.crc32(subject.encode()) % PARTITIONS)


def topic_of(stream: str) -> str:
    """Return the topic part of a broker stream name."""
    return stream.partition(":")[0]


def published_streams(source: str) -> Mapping[str, Sequence[str]]:
    """Map each broker stream that a service publishes to the consumer groups that read that stream."""
    streams = {
        stream: TOPICS[topic].consumer_groups
        for topic in published_topics(source)
        for stream in _partition_streams(topic, source)
    }
    assert streams, f"{source} publishes nothing"
    return streams


def subscribed_streams(group: str) -> Sequence[str]:
    """Return the names of all broker streams that a consumer group reads."""
    streams = [
        stream
        for topic in subscribed_topics(group)
        for source in TOPICS[topic].sources
        for stream in _partition_streams(topic, source)
    ]
    assert streams, f"{group} reads nothing"
    return streams


def _partition_streams(topic: str, source: str) -> Sequence[str]:
    return [_stream_name(topic, source, partition) for partition in range(PARTITIONS)]


def _stream_name(topic: str, source: str, partition: int) -> str:
    return f"{topic}:{source}:{partition}"
