"""The application service for placing and cancelling orders, shared by the REST and gRPC APIs."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import msgspec
from msgspec.structs import replace
from opentelemetry import trace
from opentelemetry.context import get_current

from dockyard.errors import (
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    RequestInProgressError,
    UnavailableError,
)
from dockyard.resilience.admission import AdmissionController
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock, IdGenerator
from dockyard.runtime.envelope_encryption import EnvelopeEncryptor
from dockyard.telemetry.tracing import current_traceparent, record_error
from order.domain import NAIVE, Address, Order, OrderLine, OrderStatus, PlaceOrder, validate_place_order
from order.handlers import OrderCommand, OrderWriteResult, PlaceOrderRequest, RequestOrderCancellation
from order.read_ports import (
    CatalogueLoader,
    OrderPredicate,
    OrderQueries,
    OrderSubscription,
    OrderSubscriptionSource,
)
from shop import span_attributes

# Limits the final read after a wait. If the database is slower, the client gets the last known state of the order.
RELOAD_TIMEOUT_SECONDS = 1.0


class WriteRequestOptions(msgspec.Struct, frozen=True):
    """The idempotency key, content hash and wait time of a write request.

    `wait_seconds` is how long the client wants to wait for the final result, counted from the request's arrival.
    """

    key: str
    fingerprint: bytes
    wait_seconds: float = 0.0


class PlaceOrderInput(msgspec.Struct, frozen=True):
    customer_id: str
    lines: Sequence[OrderLine]
    card_token: str
    ship_to: Address
    coordination: str


class OrderApplicationService:
    """Application service that places and cancels orders, and optionally waits for the result.

    The card token is encrypted here, and only the payment service can decrypt it. Naive orders are rejected unless
    `allow_naive` is set.
    """

    def __init__(  # noqa: PLR0913, PLR0917  (one argument per dependency)
        self,
        place_batcher: Batcher[PlaceOrderRequest, OrderWriteResult],
        command_batcher: Batcher[OrderCommand, OrderWriteResult],
        queries: OrderQueries,
        catalogue: CatalogueLoader,
        subscriptions: OrderSubscriptionSource,
        clock: Clock,
        ids: IdGenerator,
        encryptor: EnvelopeEncryptor,
        admission: AdmissionController,
        *,
        allow_naive: bool = False,
    ) -> None:
        self._place_batcher = place_batcher
        place_batcher.on_dropped = lambda dropped: admission.release(dropped.command.order_id)
        self._command_batcher = command_batcher
        self._queries = queries
        self._catalogue = catalogue
        self._subscriptions = subscriptions
        self._clock = clock
        self._ids = ids
        self._encryptor = encryptor
        self._admission = admission
        self._allow_naive = allow_naive
        # Fingerprints of the requests in flight, by operation and idempotency key.
        self._in_progress: dict[tuple[str, str], bytes] = {}

    async def place(self, order_input: PlaceOrderInput, options: WriteRequestOptions) -> OrderWriteResult:
        """Store a new order, wait up to `options.wait_seconds` for its checkout to end, and return its latest state.

        A retry with the same idempotency key returns the original order.

        Raises:
            InvalidRequestError: If the order is invalid, or uses the naive mode while that is disabled.
            OverloadedError: If admission control rejects the request. Nothing was stored.
        """
        self._admission.check()
        order_id = self._ids.new("ord")
        command = validate_place_order(
            PlaceOrder(
                order_id=order_id,
                customer_id=order_input.customer_id,
                lines=tuple(order_input.lines),
                card=self._encryptor.encrypt(order_input.card_token, order_id),
                ship_to=order_input.ship_to,
                coordination=order_input.coordination,
                at=self._clock.now(),
            )
        )
        if command.coordination == NAIVE and not self._allow_naive:
            raise InvalidRequestError(
                "naive checkouts lose money and are not allowed here: "
                "`dockyard up --set order.allow_naive=true` or the setting ALLOW_NAIVE allows them",
                code="naive-not-allowed",
            )
        deadline = self._clock.monotonic() + options.wait_seconds
        await self._catalogue.ensure_loaded([line.sku for line in command.lines])
        request = PlaceOrderRequest(command, options.key, options.fingerprint, current_traceparent(), get_current())
        with self._subscriptions.subscribe(command.order_id, is_new=True) as subscription:
            result = await self._run_exclusive("place", options, lambda: self._admit_and_store(request))
            if result.order.status is OrderStatus.REJECTED and not result.replayed:
                # No checkout starts, so no step span would show the rejection.
                record_error(trace.get_current_span(), RejectedError(result.order.reason, code=result.order.reason))
            if options.wait_seconds:
                result = await self._wait_for_result(result, deadline, subscription, _is_decided)
        _set_span_attributes(result.order)
        return result

    async def _admit_and_store(self, request: PlaceOrderRequest) -> OrderWriteResult:
        """Acquire a slot under the concurrency limit for orders (admission control), and store a new order.

        The order holds the slot until its checkout ends. A duplicate request or a definite failure releases the slot at
        once.
        """
        order_id, holds_slot = request.command.order_id, False
        await self._admission.acquire(order_id)
        try:
            result = await self._place_batcher.submit(request)
            holds_slot = not result.replayed
            return result
        except (InDoubtError, asyncio.CancelledError):
            # The order may still be stored. If it is not, the batcher frees the slot, or the slot expires.
            holds_slot = True
            raise
        finally:
            if not holds_slot:
                self._admission.release(order_id)

    async def cancel(self, order_id: str, reason: str, options: WriteRequestOptions) -> OrderWriteResult:
        """Record a request to cancel an order, and wait up to `options.wait_seconds` for its outcome."""
        deadline = self._clock.monotonic() + options.wait_seconds
        now = self._clock.now()
        command = RequestOrderCancellation(
            order_id, reason, options.key, options.fingerprint, now, current_traceparent(), get_current()
        )
        with self._subscriptions.subscribe(order_id) as subscription:
            result = await self._run_exclusive("cancel", options, lambda: self._command_batcher.submit(command))
            if options.wait_seconds:
                result = await self._wait_for_result(result, deadline, subscription, _is_cancellation_resolved)
        _set_span_attributes(result.order)
        return result

    async def _run_exclusive(
        self, operation: str, options: WriteRequestOptions, work: Callable[[], Awaitable[OrderWriteResult]]
    ) -> OrderWriteResult:
        """Run `work` unless a request with the same idempotency key is in flight on this replica.

        Raises:
            RequestInProgressError: If the same request is in flight.
            IdempotencyKeyReusedError: If a different request with this key is in flight.
        """
        scoped_key = (operation, options.key)
        if (fingerprint := self._in_progress.get(scoped_key)) is not None:
            if fingerprint != options.fingerprint:
                raise IdempotencyKeyReusedError("this Idempotency-Key is in use for another request")
            raise RequestInProgressError("a request with this Idempotency-Key is still in progress; retry later")
        self._in_progress[scoped_key] = options.fingerprint
        try:
            return await work()
        finally:
            del self._in_progress[scoped_key]

    async def _wait_for_result(
        self, result: OrderWriteResult, deadline: float, subscription: OrderSubscription, predicate: OrderPredicate
    ) -> OrderWriteResult:
        if predicate(result.order):
            return result
        if not result.replayed:
            return await self._wait_or_reload(result, subscription, predicate, deadline)
        # A replay returns the order of the original request. Subscribe to it, then reload so that no update is missed.
        with self._subscriptions.subscribe(result.order.order_id) as original_subscription:
            current = await self._reload(result)
            return (
                current
                if predicate(current.order)
                else await self._wait_or_reload(current, original_subscription, predicate, deadline)
            )

    async def _wait_or_reload(
        self, result: OrderWriteResult, subscription: OrderSubscription, predicate: OrderPredicate, deadline: float
    ) -> OrderWriteResult:
        """Wait until the order satisfies `predicate`, or return its current state when the deadline passes."""
        try:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                return replace(result, order=await subscription.wait_until(predicate, result.order.version))
        except TimeoutError:
            return await self._reload(result)

    async def _reload(self, result: OrderWriteResult) -> OrderWriteResult:
        """Reload the order, which another replica may have changed. Keep the known state if the read fails."""
        try:
            async with asyncio.timeout(RELOAD_TIMEOUT_SECONDS):
                order = await self._queries.load(result.order.order_id)
        except (UnavailableError, TimeoutError):
            return result
        return replace(result, order=order) if order else result


def _set_span_attributes(order: Order) -> None:
    """Add the order to the request's server span, so that a trace can be found by order id, mode or status."""
    trace.get_current_span().set_attributes(
        {
            span_attributes.ORDER_ID: order.order_id,
            span_attributes.COORDINATION: order.coordination,
            span_attributes.ORDER_STATUS: order.status.value,
        }
    )


def _is_decided(order: Order) -> bool:
    return order.is_decided


def _is_cancellation_resolved(order: Order) -> bool:
    return (order.is_decided and not order.cancel_requested) or order.status.value == "cancelled"
