"""An open-loop load generator, which sends orders at a fixed rate regardless of how fast they complete.

A closed loop waits for each response before it sends the next request, so it reduces the load exactly when the platform
is slow ("coordinated omission", Tene 2013). Here, latency is measured from each customer's scheduled arrival time.
"""

import asyncio
import math
import resource
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from dockyard.clock import Clock
from dockyard.errors import InDoubtError, UnavailableError
from lab.load.closed_loop import OrderResponseBody, encode_order, quantile
from lab.load.http_client import HttpConnection
from lab.load.order_generator import GeneratedOrder

# Simulates the connection limit of a load balancer. Requests beyond it fail without being sent.
MAX_CONNECTIONS = 4000
REFUSAL_STATUSES = frozenset({429, 503})
# Added to the `Prefer: wait` time, so that a "pending" response arrives before the client times out.
RESPONSE_GRACE_SECONDS = 5.0
# An order that takes longer than this does not count as served.
MAX_SERVED_LATENCY_SECONDS = 5.0
# The share of customers that must be served in time for the platform to count as recovered.
MIN_RECOVERED_SHARE = 0.95
RECOVERY_TIME_METRIC = "recovered after, s"
# Arrivals are grouped into ticks to save CPU, which the generator shares with the platform. Waking up separately for
# 600 arrivals per second used a fifth of a core.
TICKS_PER_SECOND = 100


def raise_open_file_limit() -> None:
    """Set the open file limit of this process and its children high enough for the load's connections.

    The hard limit is not exceeded.
    """
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 3 * MAX_CONNECTIONS), hard_limit))


class RequestOutcome(StrEnum):
    FINISHED = "finished"
    PENDING = "pending"
    REJECTED = "rejected"
    FAILED = "failed"


# Not tracked by the garbage collector: scanning thousands of samples would cause pauses that count as latency.
class RequestSample(msgspec.Struct, frozen=True, gc=False):
    """A load test sample of one simulated customer: arrival time, latency including retries, and outcome.

    The arrival time is in seconds since the load started.
    """

    offset_seconds: float
    latency_seconds: float
    outcome: RequestOutcome

    @property
    def is_served(self) -> bool:
        return (
            self.outcome is RequestOutcome.FINISHED
            and self.latency_seconds <= MAX_SERVED_LATENCY_SECONDS
        )

    def shift(self, seconds: float) -> RequestSample:
        """Return a copy of a load test sample that arrives `seconds` later, to append one load phase to another."""
        return replace(self, offset_seconds=self.offset_seconds + seconds)


@dataclass(frozen=True, slots=True)
class ClientRetryProfile:
    """The timeout and retry behaviour of simulated customers. Each retry places a new order."""

    timeout_seconds: int = 10
    max_attempts: int = 1
    retry_delay_seconds: float = 1.0


class OpenLoopLoadGenerator:
    """A load generator that places orders at a fixed rate and reuses its connections between phases.

    Its orders are excluded from tracing, unless `traced` is set.
    """

    def __init__(
        self,
        address: tuple[str, int],
        orders: Iterator[GeneratedOrder],
        clock: Clock,
        profile: ClientRetryProfile | None = None,
        *,
        traced: bool = False,
    ) -> None:
        self._orders = orders
        self._clock = clock
        self._profile = profile or ClientRetryProfile()
        self._traced = traced
        # A connection opens on first use, and the most recently used one is taken first.
        self._idle_connections = [HttpConnection(*address) for _ in range(MAX_CONNECTIONS)]

    async def run(self, orders_per_s: float, seconds: float) -> Sequence[RequestSample]:
        """Start simulated customers that place orders at a constant rate for `seconds`, and wait for all of them.

        Returns each customer's arrival time, latency and outcome. A 401 or 403 is not an outcome: it ends the test.
        """
        started_at = self._clock.monotonic()
        samples: list[RequestSample] = []
        async with asyncio.TaskGroup() as group:
            for index in range(math.ceil(orders_per_s * seconds)):
                tick = math.floor(index * TICKS_PER_SECOND / orders_per_s)
                offset_seconds = tick / TICKS_PER_SECOND
                delay_seconds = started_at + offset_seconds - self._clock.monotonic()
                if delay_seconds > 0:
                    await self._clock.sleep(delay_seconds)
                group.create_task(self._run_client(started_at, offset_seconds, samples))

        return sorted(samples, key=lambda sample: sample.offset_seconds)

    def close(self) -> None:
        for connection in self._idle_connections:
            connection.close()

    async def _run_client(
        self, started_at: float, offset_seconds: float, samples: list[RequestSample]
    ) -> None:
        outcome = await self._place_order(next(self._orders))
        for _ in range(self._profile.max_attempts - 1):
            if outcome is RequestOutcome.FINISHED:
                break
            await self._clock.sleep(self._profile.retry_delay_seconds)
            outcome = await self._place_order(next(self._orders))

        latency_seconds = self._clock.monotonic() - started_at - offset_seconds
        samples.append(RequestSample(offset_seconds, latency_seconds, outcome))

    async def _place_order(self, order: GeneratedOrder) -> RequestOutcome:
        if not self._idle_connections:
            return RequestOutcome.FAILED

        connection = self._idle_connections.pop()
        timeout_seconds = self._profile.timeout_seconds
        request = encode_order(connection.host, order, timeout_seconds, traced=self._traced)
        try:
            response = await connection.send(request, timeout_seconds + RESPONSE_GRACE_SECONDS)
        except UnavailableError, InDoubtError:
            return RequestOutcome.FAILED
        finally:
            self._idle_connections.append(connection)

        if response.status in REFUSAL_STATUSES:
            return RequestOutcome.REJECTED
        if response.status >= 400:
            return RequestOutcome.FAILED

        is_pending = msgspec.json.decode(response.body, type=OrderResponseBody).status == "pending"
        return RequestOutcome.PENDING if is_pending else RequestOutcome.FINISHED


def count_outcomes(samples: Sequence[RequestSample]) -> dict[str, int]:
    """Count a load test's requests by outcome (finished, pending, rejected or failed), omitting zero counts."""
    counts = Counter(sample.outcome for sample in samples)
    return {outcome: counts[outcome] for outcome in RequestOutcome if counts[outcome]}


def count_served_by_second(samples: Sequence[RequestSample]) -> tuple[int, ...]:
    """Count the simulated customers whose order finished in time, for each second of arrival in a load test."""
    last_arrival = max((sample.offset_seconds for sample in samples), default=0.0)
    served = [0] * (int(last_arrival) + 1)
    for sample in samples:
        if sample.is_served:
            served[int(sample.offset_seconds)] += 1
    return tuple(served)


def unserved_percent(samples: Sequence[RequestSample]) -> float:
    """Return the percentage of a load test's simulated customers whose order did not finish in time."""
    return round(100 * sum(not sample.is_served for sample in samples) / len(samples), 1)


def find_recovery_second(samples: Sequence[RequestSample]) -> int | None:
    """Return the second at which the platform recovered in a load test, or None if it never did.

    From that second on, at least 95% of the orders that arrive in each second finish in time.
    """
    arrivals = Counter(int(sample.offset_seconds) for sample in samples)
    served = count_served_by_second(samples)
    unhealthy = [
        second for second, count in arrivals.items() if served[second] < MIN_RECOVERED_SHARE * count
    ]
    first = max(unhealthy, default=-1) + 1
    return first if first < len(served) else None


def p99_ms(samples: Sequence[RequestSample], *outcomes: RequestOutcome) -> float:
    """Return the 99th percentile latency, in milliseconds, of the load test requests that ended in `outcomes`."""
    latencies = [sample.latency_seconds for sample in samples if sample.outcome in outcomes]
    return round(1000 * quantile(latencies, 0.99), 1)
