"""Open-loop load: customers come when they come, whether the ones before them were served or not.

A closed loop waits with the next order for the answer to the last one, and so asks least of a platform when it is
slowest ("coordinated omission", Tene 2013). Here each customer has a moment, and latency counts from there.
"""

import asyncio
import math
import resource
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from dockyard.compare.consistency_windows import quantile
from dockyard.load.closed_loop import OrderResponseBody
from dockyard.load.http_client import HttpConnection, encode_post
from dockyard.load.order_generator import GeneratedOrder
from libs.kernel.errors import InDoubtError, UnavailableError
from libs.runtime.clock import Clock

# More callers than that do not get through to the platform: the machines before it have no more connections.
CONNECTIONS_MAX = 4000
REJECTION_STATUSES = frozenset({429, 503})
# Longer than any answer takes that says how an order is when the wait is over.
RESPONSE_GRACE_SECONDS = 5.0
# An order that has not ended by then is no use to its customer.
SERVED_LATENCY_SECONDS_MAX = 5.0
# The share of customers who have to be served before all is well.
RECOVERED_SHARE_MIN = 0.95
RECOVERY_TIME_METRIC = "recovered after, s"
# Customers of one such moment come together. The load shares its cores with the platform: to wake up for each of 600
# a second by itself took a fifth of one.
TICKS_PER_SECOND = 100


def raise_open_file_limit() -> None:
    """Lets this process, and those that it starts, have a descriptor for each of them, as far as the machine allows."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard_limit, 3 * CONNECTIONS_MAX), hard_limit))


class RequestOutcome(StrEnum):
    FINISHED = "finished"
    PENDING = "pending"
    REJECTED = "rejected"
    FAILED = "failed"


# Hidden from the garbage collector: to look at thousands of them takes it so long that it would show as latency.
class RequestSample(msgspec.Struct, frozen=True, gc=False):
    """One customer: when he came, in seconds since the load began, and how long he stayed."""

    offset_seconds: float
    latency_seconds: float
    outcome: RequestOutcome

    @property
    def is_served(self) -> bool:
        return self.outcome is RequestOutcome.FINISHED and self.latency_seconds <= SERVED_LATENCY_SECONDS_MAX

    def shift(self, seconds: float) -> "RequestSample":
        """The same, where another load went before."""
        return replace(self, offset_seconds=self.offset_seconds + seconds)


@dataclass(frozen=True, slots=True)
class ClientProfile:
    """How long customers look at the screen, how often they order, each time anew, and how soon after the last time."""

    timeout_seconds: int = 10
    attempts_max: int = 1
    retry_delay_seconds: float = 1.0


class OpenLoopGenerator:
    """Places orders on one platform; its connections stay open from one load to the next."""

    def __init__(
        self,
        address: tuple[str, int],
        orders: Iterator[GeneratedOrder],
        clock: Clock,
        profile: ClientProfile | None = None,
    ) -> None:
        self._address = address
        self._orders = orders
        self._clock = clock
        self._profile = profile or ClientProfile()
        self._idle_connections: list[HttpConnection] = []
        self._connection_count = 0

    async def run(self, orders_per_s: float, seconds: float) -> Sequence[RequestSample]:
        """So many customers a second, evenly; returns when each was served or has left."""
        started_at = self._clock.monotonic()
        samples: list[RequestSample] = []
        async with asyncio.TaskGroup() as group:
            for index in range(math.ceil(orders_per_s * seconds)):
                offset_seconds = math.floor(index * TICKS_PER_SECOND / orders_per_s) / TICKS_PER_SECOND
                if (delay_seconds := started_at + offset_seconds - self._clock.monotonic()) > 0:
                    await self._clock.sleep(delay_seconds)
                group.create_task(self._run_client(started_at, offset_seconds, samples))
        return sorted(samples, key=lambda sample: sample.offset_seconds)

    async def _run_client(self, started_at: float, offset_seconds: float, samples: list[RequestSample]) -> None:
        outcome = await self._place_order(next(self._orders))
        for _ in range(self._profile.attempts_max - 1):
            if outcome is RequestOutcome.FINISHED:
                break
            await self._clock.sleep(self._profile.retry_delay_seconds)
            outcome = await self._place_order(next(self._orders))
        samples.append(RequestSample(offset_seconds, self._clock.monotonic() - started_at - offset_seconds, outcome))

    async def _place_order(self, order: GeneratedOrder) -> RequestOutcome:
        if not self._idle_connections and self._connection_count == CONNECTIONS_MAX:
            return RequestOutcome.FAILED
        connection = self._idle_connections.pop() if self._idle_connections else self._connect()
        timeout_seconds = self._profile.timeout_seconds
        body = msgspec.json.encode(order.body)
        request = encode_post(self._address[0], "/v1/orders", body, key=order.key, wait_seconds=timeout_seconds)
        try:
            response = await connection.send(request, timeout_seconds + RESPONSE_GRACE_SECONDS)
        except (UnavailableError, InDoubtError):
            return RequestOutcome.FAILED
        finally:
            self._idle_connections.append(connection)
        if response.status in REJECTION_STATUSES:
            return RequestOutcome.REJECTED
        if response.status >= 400:
            return RequestOutcome.FAILED
        is_pending = msgspec.json.decode(response.body, type=OrderResponseBody).status == "pending"
        return RequestOutcome.PENDING if is_pending else RequestOutcome.FINISHED

    def _connect(self) -> HttpConnection:
        self._connection_count += 1
        return HttpConnection(*self._address)

    def close(self) -> None:
        for connection in self._idle_connections:
            connection.close()


def count_outcomes(samples: Sequence[RequestSample]) -> dict[str, int]:
    """How many customers had each outcome."""
    return {
        outcome: count for outcome in RequestOutcome if (count := sum(sample.outcome is outcome for sample in samples))
    }


def count_served_by_second(samples: Sequence[RequestSample]) -> tuple[int, ...]:
    """How many of those who came in each second were served in time."""
    served = [0] * _duration_seconds(samples)
    for sample in samples:
        served[int(sample.offset_seconds)] += sample.is_served
    return tuple(served)


def unserved_percent(samples: Sequence[RequestSample]) -> float:
    """Return the percentage of customers that were not served in time."""
    return round(100 * sum(not sample.is_served for sample in samples) / len(samples), 1)


def find_recovery_second(samples: Sequence[RequestSample]) -> int | None:
    """The first second from which on nearly everybody is served in time; None when there is none."""
    arrivals = [0] * _duration_seconds(samples)
    for sample in samples:
        arrivals[int(sample.offset_seconds)] += 1
    healthy = [
        served >= RECOVERED_SHARE_MIN * arrived
        for served, arrived in zip(count_served_by_second(samples), arrivals, strict=True)
    ]
    first = next((len(healthy) - index for index, is_healthy in enumerate(reversed(healthy)) if not is_healthy), 0)
    return first if first < len(healthy) else None


def p99_ms(samples: Sequence[RequestSample], *outcomes: RequestOutcome) -> float:
    """Of those with one of these outcomes."""
    return round(1000 * quantile([sample.latency_seconds for sample in samples if sample.outcome in outcomes], 0.99), 1)


def _duration_seconds(samples: Sequence[RequestSample]) -> int:
    return int(max((sample.offset_seconds for sample in samples), default=0.0)) + 1
