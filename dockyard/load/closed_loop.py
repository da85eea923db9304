"""Closed-loop load: so many customers, each placing the next order when the last one has ended."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import msgspec

from dockyard.load.http_client import HttpConnection, HttpResponse, encode_post
from dockyard.load.order_generator import CoordinationMode, GeneratedOrder, build_unknown_product_order
from libs.kernel.errors import DockyardError, InDoubtError, InvalidRequestError, UnavailableError
from libs.runtime.clock import Clock, IdGenerator

# An order that has not ended by then is asked for again under the same key.
PREFER_WAIT_SECONDS = 20
ATTEMPTS_MAX = 60
RETRY_DELAY_SECONDS = 0.25
NAIVE_NOT_ALLOWED = "naive-not-allowed"
SUCCESS_STATUSES = frozenset({200, 201, 202})
# Statuses that say "later": too many requests, still running, unavailable, timed out on the way.
RETRYABLE_STATUSES = frozenset({409, 429, 502, 503, 504})


class OrderTimeoutError(DockyardError):
    """The order is still pending, and its customer's patience has ended."""

    def __init__(self, order_id: str, seconds: float) -> None:
        super().__init__(f"{order_id} is still pending after {seconds:.0f} s", code="no-end")


class OrderResponseBody(msgspec.Struct, frozen=True):
    """As much of an order's representation, or of a problem, as the load looks at."""

    order_id: str = ""
    status: str | int = ""
    reason: str = ""
    code: str = ""


@dataclass(frozen=True, slots=True)
class FinishedOrder:
    """One order from its first request to its end."""

    order: GeneratedOrder
    order_id: str
    status: str
    reason: str
    latency_seconds: float
    attempts: int


@dataclass(slots=True)
class LoadResults:
    """What came of the orders so far."""

    finished: list[FinishedOrder] = field(default_factory=list)
    failed: list[tuple[GeneratedOrder, str]] = field(default_factory=list)

    def count_outcomes(self) -> Counter[str]:
        """How many orders ended how: "confirmed", "rejected: card-declined", …"""
        return Counter(
            f"{result.status}: {result.reason}" if result.reason else result.status for result in self.finished
        )

    def latency_ms(self, quantile: float) -> float:
        """The latency below which this share of the orders ended, in milliseconds; 0 when there are none."""
        latencies = sorted(result.latency_seconds for result in self.finished)
        return round(latencies[min(int(len(latencies) * quantile), len(latencies) - 1)] * 1000, 1) if latencies else 0.0


async def place_over_http(
    connection: HttpConnection, host: str, order: GeneratedOrder, clock: Clock, *, traced: bool = False
) -> FinishedOrder:
    """Places an order and waits for its end, asking again under the same key for as long as that makes sense."""
    body = msgspec.json.encode(order.body)
    request = encode_post(host, "/v1/orders", body, key=order.key, wait_seconds=get_wait_seconds(order), traced=traced)
    started_at = clock.monotonic()
    for attempt in range(1, ATTEMPTS_MAX + 1):
        try:
            response = await connection.send(request, PREFER_WAIT_SECONDS + 5)
        except (UnavailableError, InDoubtError):
            await asyncio.sleep(RETRY_DELAY_SECONDS)
            continue
        parsed = _parse_body(response)
        elapsed = clock.monotonic() - started_at
        if response.status in SUCCESS_STATUSES and parsed.status != "pending":
            return FinishedOrder(order, parsed.order_id, str(parsed.status), parsed.reason, elapsed, attempt)
        if response.status not in SUCCESS_STATUSES | RETRYABLE_STATUSES:
            raise DockyardError(f"HTTP {response.status} {parsed.code}", code=parsed.code)
        if response.status in SUCCESS_STATUSES and has_timed_out(order, elapsed):
            raise OrderTimeoutError(parsed.order_id, elapsed)
        if response.status in RETRYABLE_STATUSES:
            await asyncio.sleep(RETRY_DELAY_SECONDS)
    raise InDoubtError(f"no end after {ATTEMPTS_MAX} tries")


async def check_coordination_allowed(host: str, port: int, coordination: str, clock: Clock) -> None:
    """Raises Invalid when the platform does not take orders of this style. Only the naive one can be refused.

    The order that is placed to find out is for nothing that exists: it is rejected before anybody is called.
    """
    if coordination != CoordinationMode.NAIVE:
        return
    probe = build_unknown_product_order(IdGenerator(clock).new("probe"), coordination)
    connection = HttpConnection(host, port)
    try:
        await place_over_http(connection, host, probe, clock)
    except DockyardError as error:
        if error.code != NAIVE_NOT_ALLOWED:
            raise
        raise InvalidRequestError(
            "this platform refuses naive orders, because they lose money: "
            "allow them with `dockyard up --allow-naive`, or stop it and start a new one with --home",
            code=NAIVE_NOT_ALLOWED,
        ) from error
    finally:
        connection.close()


def get_wait_seconds(order: GeneratedOrder) -> int:
    """How long one request may wait for the order's end."""
    return min(PREFER_WAIT_SECONDS, int(order.timeout_seconds))


def has_timed_out(order: GeneratedOrder, elapsed_seconds: float) -> bool:
    """Whether the customer stops asking after so long; an answer that comes a moment early is not asked for again."""
    return elapsed_seconds + RETRY_DELAY_SECONDS >= order.timeout_seconds


def _parse_body(response: HttpResponse) -> OrderResponseBody:
    try:
        return msgspec.json.decode(response.body, type=OrderResponseBody)
    except msgspec.DecodeError:
        return OrderResponseBody()


async def run_closed_loop(
    addresses: Sequence[tuple[str, int]],
    orders: Iterator[GeneratedOrder],
    concurrency: int,
    deadline: float,
    clock: Clock,
    results: LoadResults,
    *,
    traced: bool = False,
) -> None:
    """Keeps `concurrency` orders under way until the clock's monotonic time `until`, then lets the last ones end.

    The customers are spread over the `entrances`: hosts and ports.
    """

    async def run_client(host: str, port: int) -> None:
        connection = HttpConnection(host, port)
        try:
            while clock.monotonic() < deadline:
                order = next(orders)
                try:
                    results.finished.append(await place_over_http(connection, host, order, clock, traced=traced))
                except DockyardError as error:
                    results.failed.append((order, error.message))
        finally:
            connection.close()

    async with asyncio.TaskGroup() as group:
        for index in range(concurrency):
            group.create_task(run_client(*addresses[index % len(addresses)]))
