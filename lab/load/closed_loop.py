"""A closed-loop load generator, in which each client places its next order when the previous one has finished."""

import asyncio
import itertools
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

import msgspec

from dockyard.errors import DockyardError, InDoubtError, InvalidRequestError, UnavailableError
from dockyard.runtime import Clock, IdGenerator
from lab.load.http_client import ACCESS_ERRORS, HttpConnection, HttpResponse, encode_post
from lab.load.order_generator import GeneratedOrder, build_unknown_product_order
from shop.coordination_modes import CoordinationMode

# If the order is still pending after this wait, the client repeats the request with the same idempotency key.
PREFER_WAIT_SECONDS = 20
# How long a client retries without a successful response. A restart can take a minute on a busy machine.
OUTAGE_SECONDS_MAX = 120.0
RETRY_DELAY_SECONDS = 0.25
NAIVE_NOT_ALLOWED = "naive-not-allowed"
SUCCESS_STATUSES = frozenset({200, 201, 202})
# Request still in progress, rate limited, bad gateway, unavailable and gateway timeout.
RETRYABLE_STATUSES = frozenset({409, 429, 502, 503, 504})


class OrderTimeoutError(DockyardError):
    """Exception raised when an order is still pending at the end of the load client's timeout."""

    def __init__(self, order_id: str, seconds: float) -> None:
        super().__init__(f"{order_id} is still pending after {seconds:.0f} s", code="order-timeout")


class OrderResponseBody(msgspec.Struct, frozen=True):
    """The parsed body of an order response or problem details response, with the fields the load generator needs."""

    order_id: str = ""
    status: str | int = ""
    reason: str = ""
    code: str = ""


@dataclass(frozen=True, slots=True)
class FinishedOrderResult:
    """The load test result of one order that reached a final status, with its latency and number of attempts."""

    order: GeneratedOrder
    order_id: str
    status: str
    reason: str
    latency_seconds: float
    attempts: int


@dataclass(slots=True)
class LoadResults:
    """The results of a load run so far: the finished orders, and the failed ones with their error messages."""

    finished: list[FinishedOrderResult] = field(default_factory=list)
    failed: list[tuple[GeneratedOrder, str]] = field(default_factory=list)

    def count_outcomes(self) -> Counter[str]:
        """Count the finished orders by status and reason, such as "confirmed" or "rejected: card-declined"."""
        return Counter(
            f"{result.status}: {result.reason}" if result.reason else result.status for result in self.finished
        )

    def latency_ms(self, quantile: float) -> float:
        """Return a quantile (0 to 1) of the finished orders' latency in milliseconds, or 0 if there are none."""
        latencies = sorted(result.latency_seconds for result in self.finished)
        return round(latencies[min(int(len(latencies) * quantile), len(latencies) - 1)] * 1000, 1) if latencies else 0.0


class RetryWindow:
    """The period in which a client retries an order. It restarts with each successful response."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._opened_at = clock.monotonic()

    def attempts(self) -> Iterator[int]:
        """Yield attempt numbers from 1, until `OUTAGE_SECONDS_MAX` have passed since the window (re)started."""
        return itertools.takewhile(
            lambda _: self._clock.monotonic() - self._opened_at < OUTAGE_SECONDS_MAX, itertools.count(1)
        )

    def restart(self) -> None:
        self._opened_at = self._clock.monotonic()


def outage_error() -> InDoubtError:
    return InDoubtError(f"the order service did not accept the order within {OUTAGE_SECONDS_MAX:.0f} s")


async def place_over_http(
    connection: HttpConnection, host: str, order: GeneratedOrder, clock: Clock, *, traced: bool = False
) -> FinishedOrderResult:
    """Place an order over HTTP and wait for its final status, retrying with the same idempotency key.

    Raises:
        OrderTimeoutError: If the order is still pending after its timeout.
        InDoubtError: If no attempt succeeds for `OUTAGE_SECONDS_MAX`.
        DockyardError: If the response is an error that cannot be retried.
    """
    body = msgspec.json.encode(order.body)
    request = encode_post(
        host, "/v1/orders", body, key=order.key, token=order.token, wait_seconds=get_wait_seconds(order), traced=traced
    )
    started_at, window = clock.monotonic(), RetryWindow(clock)
    for attempt in window.attempts():
        try:
            response = await connection.send(request, PREFER_WAIT_SECONDS + 5)
        except (UnavailableError, InDoubtError):
            await asyncio.sleep(RETRY_DELAY_SECONDS)
            continue
        parsed = _parse_body(response)
        elapsed = clock.monotonic() - started_at
        if response.status in SUCCESS_STATUSES and parsed.status != "pending":
            return FinishedOrderResult(order, parsed.order_id, str(parsed.status), parsed.reason, elapsed, attempt)
        if response.status not in SUCCESS_STATUSES | RETRYABLE_STATUSES:
            raise DockyardError(f"HTTP {response.status} {parsed.code}", code=parsed.code)
        if response.status in RETRYABLE_STATUSES:
            await asyncio.sleep(RETRY_DELAY_SECONDS)
        elif has_timed_out(order, elapsed):
            raise OrderTimeoutError(parsed.order_id, elapsed)
        else:
            window.restart()
    raise outage_error()


async def check_coordination_allowed(host: str, port: int, coordination: str, token: str, clock: Clock) -> None:
    """Check that the platform accepts orders in a coordination mode before a load test starts.

    Only the uncoordinated (naive) mode can be disabled. The check orders an unknown product, which is rejected before
    any other service is called.

    Raises:
        InvalidRequestError: If the mode is naive and the platform does not allow it.
    """
    if coordination != CoordinationMode.NAIVE:
        return
    probe = build_unknown_product_order(IdGenerator(clock).new("probe"), coordination, token)
    connection = HttpConnection(host, port)
    try:
        await place_over_http(connection, host, probe, clock)
    except DockyardError as error:
        if error.code != NAIVE_NOT_ALLOWED:
            raise
        raise InvalidRequestError(
            "this platform rejects naive orders, because they lose money: "
            "allow them with `dockyard up --set order.allow_naive=true`, or stop it and start a new one with --home",
            code=NAIVE_NOT_ALLOWED,
        ) from error
    finally:
        connection.close()


def get_wait_seconds(order: GeneratedOrder) -> int:
    """Return the number of seconds for which one request asks the server to wait for the order to finish."""
    return min(PREFER_WAIT_SECONDS, int(order.timeout_seconds))


def has_timed_out(order: GeneratedOrder, elapsed_seconds: float) -> bool:
    """Return whether the client should stop polling a pending order, because its timeout has (almost) expired."""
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
    """Keep `concurrency` orders in flight until the monotonic `deadline`, then wait for the last ones to finish.

    The clients are spread evenly over `addresses`, which are (host, port) pairs. A 401 or 403 ends the run.
    """

    async def run_client(host: str, port: int) -> None:
        connection = HttpConnection(host, port)
        try:
            while clock.monotonic() < deadline:
                order = next(orders)
                try:
                    results.finished.append(await place_over_http(connection, host, order, clock, traced=traced))
                except ACCESS_ERRORS:
                    raise
                except DockyardError as error:
                    results.failed.append((order, error.message))
        finally:
            connection.close()

    async with asyncio.TaskGroup() as group:
        for index in range(concurrency):
            group.create_task(run_client(*addresses[index % len(addresses)]))
