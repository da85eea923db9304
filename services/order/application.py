"""What REST and gRPC do alike: take a request in, wait for it as long as its caller wants to, answer."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import msgspec
from msgspec.structs import replace
from opentelemetry import trace
from opentelemetry.context import get_current

from libs.kernel.errors import (
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    RequestInProgressError,
    UnavailableError,
)
from libs.resilience.admission import AdmissionController
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock, IdGenerator
from libs.runtime.envelope_encryption import Encryptor
from libs.telemetry import names
from libs.telemetry.tracing import current_traceparent, record_error
from services.order.domain import NAIVE, Address, Order, OrderLine, OrderStatus, PlaceOrder, validate_place_order
from services.order.handlers import OrderCommand, OrderWriteResult, PlaceOrderRequest, RequestCancel
from services.order.read_model import (
    CatalogueLoader,
    OrderPredicate,
    OrderQueries,
    OrderSubscription,
    OrderSubscriptions,
)

# A caller whose wait is over gets what is known where the database stands still.
RELOAD_TIMEOUT_SECONDS = 1.0


class RequestOptions(msgspec.Struct, frozen=True):
    """Who asks: the idempotency key, a digest of everything asked, and how long its caller waits, from its arrival."""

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
    """Takes orders and requests to cancel them; orders that nobody would finish only where that is allowed.

    A card's token ends here: behind the application it is sealed, and payment alone can read it.
    """

    def __init__(  # noqa: PLR0913, PLR0917  (one for each part of the service)
        self,
        place_batcher: Batcher[PlaceOrderRequest, OrderWriteResult],
        command_batcher: Batcher[OrderCommand, OrderWriteResult],
        queries: OrderQueries,
        catalogue: CatalogueLoader,
        subscriptions: OrderSubscriptions,
        clock: Clock,
        ids: IdGenerator,
        encryptor: Encryptor,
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
        # What is being worked on, by operation and key, with the digest of what was asked.
        self._in_progress: dict[tuple[str, str], bytes] = {}

    async def place(self, order_input: PlaceOrderInput, options: RequestOptions) -> OrderWriteResult:
        """Accept an order durably, and return it as it is when the request's wait is over.

        Raises:
            Overloaded: Admission control rejected the request. Nothing was stored.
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
                "`dockyard up --allow-naive` or the setting ALLOW_NAIVE allows them",
                code="naive-not-allowed",
            )
        deadline = self._clock.monotonic() + options.wait_seconds
        await self._catalogue.ensure_loaded([line.sku for line in command.lines])
        request = PlaceOrderRequest(command, options.key, options.fingerprint, current_traceparent(), get_current())
        with self._subscriptions.subscribe(command.order_id, is_new=True) as subscription:
            result = await self._run_exclusive("place", options, lambda: self._admit_and_store(request))
            if result.order.status is OrderStatus.REJECTED and not result.replayed:
                # No checkout starts, so there is no step to mark.
                record_error(trace.get_current_span(), RejectedError(result.order.reason, code=result.order.reason))
            if options.wait_seconds:
                result = await self._wait_for_result(result, deadline, subscription, _is_decided)
        _set_span_attributes(result.order)
        return result

    async def _admit_and_store(self, request: PlaceOrderRequest) -> OrderWriteResult:
        """Store the order under a slot, which it holds until it is decided. A retry or a failure frees it at once."""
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

    async def cancel(self, order_id: str, reason: str, options: RequestOptions) -> OrderWriteResult:
        """Notes that the customer wants the order taken back; waits until it is, or until that was refused."""
        deadline = self._clock.monotonic() + options.wait_seconds
        now = self._clock.now()
        command = RequestCancel(
            order_id, reason, options.key, options.fingerprint, now, current_traceparent(), get_current()
        )
        with self._subscriptions.subscribe(order_id) as subscription:
            result = await self._run_exclusive("cancel", options, lambda: self._command_batcher.submit(command))
            if options.wait_seconds:
                result = await self._wait_for_result(result, deadline, subscription, _is_cancellation_resolved)
        _set_span_attributes(result.order)
        return result

    async def _run_exclusive(
        self, operation: str, options: RequestOptions, work: Callable[[], Awaitable[OrderWriteResult]]
    ) -> OrderWriteResult:
        """Refuses a second request under a key whose first is still being worked on, and says if it is another one."""
        scoped_key = (operation, options.key)
        if (fingerprint := self._in_progress.get(scoped_key)) is not None:
            if fingerprint != options.fingerprint:
                raise IdempotencyKeyReusedError("this Idempotency-Key is in use for another request")
            raise RequestInProgressError(
                "the first request with this Idempotency-Key is still being worked on; ask again"
            )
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
        # The order is an earlier request's: follow that one, after looking whether it got there already.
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
        """The order as soon as it has got there; else as it is when the wait is over."""
        try:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                return replace(result, order=await subscription.wait_until(predicate, result.order.version))
        except TimeoutError:
            return await self._reload(result)

    async def _reload(self, result: OrderWriteResult) -> OrderWriteResult:
        """The order as it is now, for another process may have taken it on; or as known already if that takes long."""
        try:
            async with asyncio.timeout(RELOAD_TIMEOUT_SECONDS):
                order = await self._queries.load(result.order.order_id)
        except (UnavailableError, TimeoutError):
            return result
        return replace(result, order=order) if order else result


def _set_span_attributes(order: Order) -> None:
    """Add the order to the request's server span, so that a trace can be found by order id, mode or status."""
    trace.get_current_span().set_attributes(
        {names.ORDER_ID: order.order_id, names.COORDINATION: order.coordination, names.ORDER_STATUS: order.status.value}
    )


def _is_decided(order: Order) -> bool:
    return order.is_decided


def _is_cancellation_resolved(order: Order) -> bool:
    return (order.is_decided and not order.cancel_requested) or order.status.value == "cancelled"
