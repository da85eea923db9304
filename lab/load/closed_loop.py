"""A closed-loop load generator, in which each client places its next order when the previous one has finished."""

import asyncio
import itertools
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from functools import partial

import msgspec

from dockyard.clock import Clock, IdGenerator
from dockyard.errors import DockyardError, InDoubtError, InvalidRequestError, UnavailableError
from lab.load.http_client import ACCESS_ERRORS, HttpConnection, HttpResponse, encode_post
from lab.load.order_generator import (
    UNKNOWN_SKU,
    GeneratedOrder,
    OrderFailureScenario,
    build_probe_body,
)
from shop.coordination_modes import CoordinationMode

# If the order is still pending after this wait, the client repeats the request with the same idempotency key.
PREFER_WAIT_SECONDS = 20
# How long a client retries without a successful response. A restart can take a minute on a busy machine.
MAX_OUTAGE_SECONDS = 120.0
RETRY_DELAY_SECONDS = 0.25
MODE_NOT_ALLOWED = "coordination-not-allowed"
# The value of the order service's setting `COORDINATION_MODES` that turns on every mode, including the naive one.
ALL_MODES = ",".join(CoordinationMode)
TOO_MANY_FAILED_ORDERS = "too-many-failed-orders"
SUCCESS_STATUSES = frozenset({200, 201, 202})
# Request still in progress, rate limited, bad gateway, unavailable and gateway timeout.
RETRYABLE_STATUSES = frozenset({409, 429, 502, 503, 504})


class OrderTimeoutError(DockyardError):
    """Exception raised when an order is unfinished at the end of the load client's timeout."""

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


OrderClient = Callable[[GeneratedOrder], Awaitable[FinishedOrderResult]]
"""A simulated client: a function that places one order and waits for its final status."""


@dataclass(slots=True)
class LoadResults:
    """The results of a load test so far.

    Attributes:
        failed: The error of each order that did not finish, including those that timed out.
        last_finished_at: The monotonic time at which the most recent order finished.
    """

    finished: list[FinishedOrderResult] = field(default_factory=list)
    failed: list[DockyardError] = field(default_factory=list)
    last_finished_at: float = 0.0

    @property
    def count(self) -> int:
        return len(self.finished) + len(self.failed)

    @property
    def timed_out(self) -> int:
        return sum(isinstance(error, OrderTimeoutError) for error in self.failed)

    def count_outcomes(self) -> Counter[str]:
        """Count the finished orders by status and reason, such as "confirmed" or "rejected: card-declined"."""
        return Counter(
            f"{result.status}: {result.reason}" if result.reason else result.status
            for result in self.finished
        )

    def latency_ms(self, fraction: float) -> float:
        """Return a quantile (0 to 1) of the finished orders' latency in milliseconds, or 0 if there are none."""
        latencies = [result.latency_seconds for result in self.finished]
        return round(1000 * quantile(latencies, fraction), 1)


def quantile(values: Sequence[float], fraction: float) -> float:
    """Return a quantile of the values by the nearest-rank method, or 0 if there are no values."""
    if not values:
        return 0.0

    ordered = sorted(values)
    rank = max(math.ceil(fraction * len(ordered)), 1)
    return ordered[rank - 1]


def encode_order(
    host: str, order: GeneratedOrder, wait_seconds: int = 0, *, traced: bool = False
) -> bytes:
    """Encode the HTTP request that places an order."""
    body = msgspec.json.encode(order.body)
    return encode_post(
        host,
        "/v1/orders",
        body,
        key=order.key,
        token=order.token,
        wait_seconds=wait_seconds,
        traced=traced,
    )


async def send_until_finished(
    send: Callable[[], Awaitable[OrderResponseBody | None]], order: GeneratedOrder, clock: Clock
) -> FinishedOrderResult:
    """Repeat an order's request, with the same idempotency key, until the order has a final status.

    `send` makes one attempt, and returns None after an error that can be retried.

    Raises:
        OrderTimeoutError: If the order is still pending when its timeout has (almost) expired.
        InDoubtError: If no attempt succeeds for `MAX_OUTAGE_SECONDS`.
    """
    started_at = responded_at = clock.monotonic()
    attempts = 0
    while clock.monotonic() - responded_at < MAX_OUTAGE_SECONDS:
        attempts += 1
        response = await send()
        if response is None:
            await asyncio.sleep(RETRY_DELAY_SECONDS)
            continue

        responded_at = clock.monotonic()
        elapsed = responded_at - started_at
        if response.status != "pending":
            return FinishedOrderResult(
                order, response.order_id, str(response.status), response.reason, elapsed, attempts
            )
        if elapsed + RETRY_DELAY_SECONDS >= order.timeout_seconds:
            raise OrderTimeoutError(response.order_id, elapsed)

    raise InDoubtError(
        f"the order service did not accept the order within {MAX_OUTAGE_SECONDS:.0f} s"
    )


async def place_over_http(
    connection: HttpConnection, order: GeneratedOrder, clock: Clock, *, traced: bool = False
) -> FinishedOrderResult:
    """Place an order over HTTP and wait for its final status.

    Raises:
        DockyardError: If the response is an error that cannot be retried, or as `send_until_finished` does.
    """
    request = encode_order(connection.host, order, get_wait_seconds(order), traced=traced)
    return await send_until_finished(partial(_send_order, connection, request), order, clock)


async def _send_order(connection: HttpConnection, request: bytes) -> OrderResponseBody | None:
    try:
        response = await connection.send(request, PREFER_WAIT_SECONDS + 5)
    except UnavailableError, InDoubtError:
        return None

    parsed = _parse_body(response)
    if response.status in SUCCESS_STATUSES:
        return parsed
    if parsed.code == TOO_MANY_FAILED_ORDERS:
        raise InvalidRequestError(
            "the simulated customers have used up their failed orders for this hour: "
            "raise the limit with `dockyard up --set order.max_failed_orders_per_hour=100000`",
            code=TOO_MANY_FAILED_ORDERS,
        )
    if response.status in RETRYABLE_STATUSES:
        return None
    raise DockyardError(f"HTTP {response.status} {parsed.code}", code=parsed.code)


async def check_coordination_allowed(
    host: str, port: int, coordination: str, token: str, clock: Clock
) -> None:
    """Check that the platform accepts orders in a coordination mode before a load test starts.

    Only the uncoordinated (naive) mode can be disabled. The check orders an unknown product, which is rejected before
    any other service is called.

    Raises:
        InvalidRequestError: If the mode is naive and the platform does not allow it.
    """
    if coordination != CoordinationMode.NAIVE:
        return

    body = build_probe_body(UNKNOWN_SKU) | {"coordination": coordination}
    key = IdGenerator(clock).new("probe")
    probe = GeneratedOrder(key, OrderFailureScenario.UNKNOWN_ITEM, body, token)

    try:
        with closing(HttpConnection(host, port)) as connection:
            await place_over_http(connection, probe, clock)
    except DockyardError as error:
        if error.code != MODE_NOT_ALLOWED:
            raise
        raise InvalidRequestError(
            "this platform rejects naive orders, because they lose money: "
            f"allow them with `dockyard up --set order.coordination_modes={ALL_MODES}`,"
            " or omit --home to use a temporary platform",
            code=MODE_NOT_ALLOWED,
        ) from error


def get_wait_seconds(order: GeneratedOrder) -> int:
    """Return the number of seconds for which one request asks the server to wait for the order to finish."""
    return min(PREFER_WAIT_SECONDS, int(order.timeout_seconds))


def _parse_body(response: HttpResponse) -> OrderResponseBody:
    try:
        return msgspec.json.decode(response.body, type=OrderResponseBody)
    except msgspec.DecodeError:
        return OrderResponseBody()


@contextmanager
def open_http_clients(
    addresses: Sequence[tuple[str, int]], count: int, clock: Clock, *, traced: bool = False
) -> Iterator[list[OrderClient]]:
    """Yield `count` clients with one connection each, spread evenly over `addresses`, which are (host, port) pairs."""
    targets = itertools.islice(itertools.cycle(addresses), count)
    connections = [HttpConnection(*address) for address in targets]
    try:
        yield [
            partial(place_over_http, connection, clock=clock, traced=traced)
            for connection in connections
        ]
    finally:
        for connection in connections:
            connection.close()


async def run_closed_loop(
    clients: Iterable[OrderClient],
    orders: Iterable[GeneratedOrder],
    clock: Clock,
    results: LoadResults,
    *,
    timeout_seconds: float | None = None,
    on_result: Callable[[], None] = lambda: None,
) -> None:
    """Let each client place one order after another, until there are no more. A 401 or 403 ends the test.

    Each outcome is added to `results` as soon as it is known, and then `on_result` is called. `timeout_seconds` limits
    the time for one order, including its retries.
    """
    remaining = iter(orders)

    async def run_client(place: OrderClient) -> None:
        for order in remaining:
            try:
                async with asyncio.timeout(timeout_seconds):
                    results.finished.append(await place(order))
                results.last_finished_at = clock.monotonic()
            except TimeoutError:
                results.failed.append(OrderTimeoutError(order.key, timeout_seconds or 0))
            except ACCESS_ERRORS:
                raise
            except DockyardError as error:
                results.failed.append(error)
            on_result()

    async with asyncio.TaskGroup() as group:
        for client in clients:
            group.create_task(run_client(client))
