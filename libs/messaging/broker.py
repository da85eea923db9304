"""What messaging needs of a broker; it is transport, never truth, and may lose everything or any part.

An event's number is its place in its stream. A broker keeps a stretch of each stream, and never one with a hole unless
it lost something. `tests/conformance/test_broker.py` is what another engine has to pass.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from libs.messaging.event import Delivery, OutgoingEvent


@dataclass(frozen=True, slots=True)
class StreamInfo:
    """What a broker keeps of one stream: `count` events from `first` to `last`, the newest it was ever given.

    `first` is `last + 1` where it keeps none. `newest` is the id of the last event, or "" if that is gone. `read` is
    how far each group said it has read.
    """

    writer: str
    first: int
    last: int
    count: int
    last_event_id: str
    group_offsets: Mapping[str, int]

    def is_intact(self, writer: str, after: int, upto: int) -> bool:
        """Whether it is this writer's, goes no further than `upto`, and lacks nothing behind `after`."""
        return (
            self.writer == writer
            and self.first <= after + 1 <= self.last + 1 <= upto + 1
            and self.count == self.last - self.first + 1
        )


class Publisher(Protocol):
    """Everything here raises Unavailable when the broker does not answer, or refuses; it may then have been done."""

    async def describe_streams(self, streams: Sequence[str]) -> Mapping[str, StreamInfo]:
        """What is there of each of these streams; one of which nothing is known is missing."""
        ...

    async def reset_stream(self, stream: str, writer: str, after: int) -> None:
        """Forgets the stream and what was said of it: it is this writer's now, and its next event is `after + 1`."""
        ...

    async def publish(self, batches: Mapping[str, tuple[int, Sequence[OutgoingEvent]]]) -> Mapping[str, int]:
        """Adds to each stream the events that come `after` a number, all of them or none; where each stream ends now.

        Nothing is added to a stream that ends elsewhere. One that is not there ends at -1.
        """
        ...

    async def trim(self, offsets: Mapping[str, int]) -> None:
        """Everybody has read this far: it need not be kept, and nobody will be given it again."""
        ...


class Subscriber(Protocol):
    """Everything here raises Unavailable when the broker does not answer, or refuses."""

    async def read(self, after: Mapping[str, int], count: int, timeout_seconds: float) -> Sequence[Delivery]:
        """What comes after these numbers, in order, at most `count` of each stream; waits `seconds` for the first.

        There may be holes: the broker may have lost something.
        """
        ...

    async def commit_offsets(self, group: str, offsets: Mapping[str, int]) -> Mapping[str, int]:
        """Says how far the group has read each stream for good; answers up to where each stream is forgotten."""
        ...
