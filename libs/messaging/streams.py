"""Streams: each has one writer, and carries in order what it says on one topic about some of the subjects."""

import zlib
from collections.abc import Mapping, Sequence

from libs.messaging.topics import TOPICS, published_topics, subscribed_topics

# Streams of one writer and topic. They are counted and read each by itself, so what is lost of one holds up no other.
PARTITIONS = 4


def stream_for(topic: str, source: str, subject: str) -> str:
    """The stream that carries everything this source says on the topic about this subject.

    `source` is a service, or the path that its events name as theirs.
    """
    service = source.rpartition("/")[2]
    assert service in TOPICS[topic].sources, f"{service} does not publish {topic}: see libs/messaging/topics.py"
    return _stream_name(topic, service, zlib.crc32(subject.encode()) % PARTITIONS)


def topic_of(stream: str) -> str:
    return stream.partition(":")[0]


def published_streams(source: str) -> Mapping[str, Sequence[str]]:
    """Every stream that this service writes, with the groups that must have read it."""
    streams = {
        stream: TOPICS[topic].consumer_groups
        for topic in published_topics(source)
        for stream in _partition_streams(topic, source)
    }
    assert streams, f"{source} publishes nothing: see libs/messaging/topics.py"
    return streams


def subscribed_streams(group: str) -> Sequence[str]:
    """Every stream that this group reads."""
    streams = [
        stream
        for topic in subscribed_topics(group)
        for source in TOPICS[topic].sources
        for stream in _partition_streams(topic, source)
    ]
    assert streams, f"{group} reads nothing: see libs/messaging/topics.py"
    return streams


def _partition_streams(topic: str, source: str) -> Sequence[str]:
    return [_stream_name(topic, source, partition) for partition in range(PARTITIONS)]


def _stream_name(topic: str, source: str, partition: int) -> str:
    return f"{topic}:{source}:{partition}"
