"""The state of a stream at the message broker, and the renumbering of a stream.

The broker is only a transport and may lose any of its data; the outbox is the source of truth (ADR 7). An event's
number is its position in its stream. The broker retains a contiguous range of each stream, so a gap means data loss.
"""

from collections.abc import Mapping
from dataclasses import dataclass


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
        queue_lags: For how many seconds events have waited since each group read them. See `queue_lag`.
        verification_requests: ID of each group's newest request to verify the stream, if it is still waiting.
    """

    writer: str
    first: int
    last: int
    count: int
    last_event_id: str
    group_offsets: Mapping[str, int]
    queue_lags: Mapping[str, int]
    verification_requests: Mapping[str, str]

    def is_intact(self, writer: str, after: int, upto: int) -> bool:
        """Return whether a broker stream belongs to the outbox `writer` and still has every event that it should.

        The stream must retain all events after number `after`, without a gap, and end at or before number `upto`.
        """
        return (
            self.writer == writer
            and self.first <= after + 1
            and after <= self.last <= upto
            and self.count == self.last - self.first + 1
        )
