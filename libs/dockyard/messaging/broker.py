"""The publisher and subscriber interfaces that a message broker adapter implements.

The broker is only a transport and may lose any of its data; the outbox is the source of truth (ADR 7). An event's
number is its position in its stream. The broker retains a contiguous range of each stream, so a gap means data loss. A
new adapter must pass `tests/conformance/test_broker.py`.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from dockyard.messaging.event_envelopes import DeliveredEvent, OutgoingEvent


@dataclass(frozen=True, slots=True)
class NumberShift:
    """A renumbering of a stream that keeps the order: `by` was added to the numbers up to `upto`."""

    upto: int
    by: int


NO_SHIFT = NumberShift(0, 0)


@dataclass(frozen=True, slots=True)
class BrokerStreamInfo:
    """A snapshot of one stream at the message broker: its retained events and its consumer group offsets.

    Attributes:
        writer: ID of the outbox that publishes to the stream.
        first: Number of the oldest retained event, or `last + 1` if the stream is empty.
        last: Number of the newest event ever published, even if it is no longer retained.
        count: Number of retained events.
        last_event_id: ID of the event numbered `last`, even if it has been trimmed, or "" if it is lost.
        group_offsets: The offset that each consumer group has committed. A faulty group may report any number.
        verification_requests: ID of each group's newest request to verify the stream, if it is still waiting.
    """

    writer: str
    first: int
    last: int
    count: int
    last_event_id: str
    group_offsets: Mapping[str, int]
    verification_requests: Mapping[str, str]

    def is_intact(self, writer: str, after: int, upto: int) -> bool:
        """Return whether a broker stream belongs to the outbox `writer` and still has every event that it should.

        The stream must retain all events after number `after`, without a gap, and end at or before number `upto`.
        """
        return (
            self.writer == writer
            and self.first <= after + 1 <= self.last + 1 <= upto + 1
            and self.count == self.last - self.first + 1
        )


class BrokerPublisher(Protocol):
    """The message broker operations that the outbox relay uses to publish events.

    Every method raises `UnavailableError` if the broker is unreachable or refuses the operation. The operation may
    still have taken effect.
    """

    async def describe_streams(self, groups_by_stream: Mapping[str, Sequence[str]]) -> Mapping[str, BrokerStreamInfo]:
        """Return a snapshot of each of the given broker streams and groups, omitting streams that do not exist."""
        ...

    async def reset_stream(self, stream: str, writer: str, after: int, shift: NumberShift = NO_SHIFT) -> None:
        """Replace a broker stream and its consumer offsets with an empty stream owned by the outbox `writer`.

        The next event published to the stream has the number `after + 1`. Consumers can look up `shift`.
        """
        ...

    async def publish(self, batches: Mapping[str, tuple[int, Sequence[OutgoingEvent]]]) -> Mapping[str, int]:
        """Append a batch of events to each broker stream whose last event has the expected sequence number.

        Args:
            batches: Maps each stream to its expected last number and the events that follow it. A batch is appended
                completely or not at all.

        Returns:
            The last number of each stream after the call, or -1 for a stream that does not exist.
        """
        ...

    async def confirm_verification(self, requests: Mapping[str, Mapping[str, str]]) -> None:
        """Record that each stream agreed with its outbox after its groups made the requests with these IDs."""
        ...

    async def trim(self, offsets: Mapping[str, int]) -> None:
        """Delete all of each stream's events up to an offset that all consumer groups have passed."""
        ...


class BrokerSubscriber(Protocol):
    """The message broker operations that a consumer uses to read events and commit offsets.

    Every method raises `UnavailableError` if the broker is unreachable or refuses the operation.
    """

    async def read(self, after: Mapping[str, int], count: int, timeout_seconds: float) -> Sequence[DeliveredEvent]:
        """Read from the broker up to `count` events per stream, starting after each stream's offset in `after`.

        Waits up to `timeout_seconds` for the first event. Each stream's events are in order, but have gaps if the
        broker has lost data.
        """
        ...

    async def commit_offsets(self, group: str, offsets: Mapping[str, int]) -> Mapping[str, int]:
        """Report a consumer group's offsets to the broker, and return up to where each stream may have been deleted.

        The offsets must already be durable in the consumer's database.
        """
        ...

    async def find_shift(self, stream: str) -> NumberShift:
        """Return the shift that was passed to the stream's last reset."""
        ...

    async def request_verification(self, group: str, streams: Collection[str]) -> None:
        """Ask the relays of existing streams to compare them with their outboxes. This replaces earlier requests."""
        ...

    async def find_unverified(self, group: str, streams: Collection[str]) -> set[str]:
        """Return those of `streams` that have been neither confirmed nor reset since the group's newest request."""
        ...
