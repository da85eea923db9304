"""The report of streams that have events which a consumer cannot read, as lag and in the log.

A publisher's relay normally fills a gap, or verifies a stream, within seconds. The publisher also reports the
consumer's lag. If the relay is down, or another program writes to the stream, only the consumer can tell.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from dockyard.clock import Clock
from dockyard.messaging.topics import publisher_of
from dockyard.process import lag_registry
from dockyard.telemetry.logs import get_logger

# Several times the interval at which a relay compares its streams with its outbox.
WARN_AFTER_SECONDS = 10.0
GAP = "its next event is missing"
UNVERIFIED = "its publisher has not verified its events"
REMEDY = (
    "check that the publisher is running and can reach Redis. Only a Dockyard service can write to a stream:"
    " receive another program's events from Kafka, or with a webhook"
)

log = get_logger(__name__)


@dataclass(slots=True)
class _Stall:
    offset: int
    since: float
    is_logged: bool = False


class StalledStreams:
    """One replica's record of the streams in which its consumer group cannot advance."""

    def __init__(self, group: str, clock: Clock) -> None:
        self._group = group
        self._clock = clock
        self._stalls: dict[str, _Stall] = {}
        lag_registry.register(f"stalled streams of {group}", self._measure_lag)

    def update(
        self, offsets: Mapping[str, int], *, gaps: Collection[str], unverified: Collection[str]
    ) -> None:
        """Record which streams a read from `offsets` could not continue, and warn once of each stall that lasts."""
        reasons = dict.fromkeys(gaps, GAP) | dict.fromkeys(unverified, UNVERIFIED)
        for stream, stall in list(self._stalls.items()):
            if stream not in reasons or offsets[stream] != stall.offset:
                del self._stalls[stream]

        now = self._clock.monotonic()
        for stream, reason in reasons.items():
            stall = self._stalls.setdefault(stream, _Stall(offsets[stream], now))
            if now - stall.since >= WARN_AFTER_SECONDS and not stall.is_logged:
                stall.is_logged = True
                self._warn(stream, stall.offset, reason)

    def _warn(self, stream: str, offset: int, reason: str) -> None:
        extra = {
            "group": self._group,
            "stream": stream,
            "publisher": publisher_of(stream),
            "offset": offset,
            "reason": reason,
            "remedy": REMEDY,
        }
        log.warning("consumer cannot read a stalled stream", extra=extra)

    def _measure_lag(self) -> float:
        now = self._clock.monotonic()
        # The metrics may be read from another thread, so iterate over a copy.
        return max((now - stall.since for stall in list(self._stalls.values())), default=0.0)
