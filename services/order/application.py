"""What REST and gRPC do alike: take a request in, wait for it as long as its caller wants to, answer."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import msgspec
from msgspec.structs import replace
from opentelemetry import trace
from opentelemetry.context import get_current

from libs.kernel.errors import InDoubt, Invalid, Mismatch, Refused, StillRunning, Unavailable
from libs.resilience.admission import AdmissionController
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock, Ids
from libs.runtime.sealing import Sealer
from libs.telemetry import names
from libs.telemetry.tracing import current_traceparent, record_error
from services.order.domain import NAIVE, Address, Line, Order, PlaceOrder, Status, checked
from services.order.handlers import OrderCommand, Placing, RequestCancel, Written
from services.order.read_model import Followed, Products, Queries, Reached, Watch

# A caller whose wait is over gets what is known where the database stands still.
LOOK_SECONDS_MAX = 1.0


class Request(msgspec.Struct, frozen=True):
    """Who asks: the idempotency key, a digest of everything asked, and how long its caller waits, from its arrival."""

    key: str
    fingerprint: bytes
    wait_seconds: float = 0.0


class Wanted(msgspec.Struct, frozen=True):
    customer_id: str
    lines: Sequence[Line]
    card_token: str
    ship_to: Address
    coordination: str


class Application:
    """Takes orders and requests to cancel them; orders that nobody would finish only where that is allowed.

    A card's token ends here: behind the application it is sealed, and payment alone can read it.
    """

    def __init__(  # noqa: PLR0913, PLR0917  (one for each part of the service)
        self,
        placing: Batcher[Placing, Written],
        changing: Batcher[OrderCommand, Written],
        queries: Queries,
        products: Products,
        watch: Watch,
        clock: Clock,
        ids: Ids,
        sealer: Sealer,
        admission: AdmissionController,
        *,
        allow_naive: bool = False,
    ) -> None:
        self._placing = placing
        placing.on_dropped = lambda one: admission.release(one.command.order_id)
        self._changing = changing
        self._queries = queries
        self._products = products
        self._watch = watch
        self._clock = clock
        self._ids = ids
        self._sealer = sealer
        self._admission = admission
        self._allow_naive = allow_naive
        # What is being worked on, by operation and key, with the digest of what was asked.
        self._running: dict[tuple[str, str], bytes] = {}

    async def place(self, wanted: Wanted, request: Request) -> Written:
        """Accept an order durably, and return it as it is when the request's wait is over.

        Raises:
            Overloaded: Admission control rejected the request. Nothing was stored.
        """
        self._admission.check()
        order_id = self._ids.new("ord")
        command = checked(
            PlaceOrder(
                order_id=order_id,
                customer_id=wanted.customer_id,
                lines=tuple(wanted.lines),
                card=self._sealer.seal(wanted.card_token, order_id),
                ship_to=wanted.ship_to,
                coordination=wanted.coordination,
                at=self._clock.now(),
            )
        )
        if command.coordination == NAIVE and not self._allow_naive:
            raise Invalid(
                "naive checkouts lose money and are not allowed here: "
                "`dockyard up --allow-naive` or the setting ALLOW_NAIVE allows them",
                code="naive-not-allowed",
            )
        until = self._clock.monotonic() + request.wait_seconds
        await self._products.complete([line.sku for line in command.lines])
        placing = Placing(command, request.key, request.fingerprint, current_traceparent(), get_current())
        with self._watch.follow(command.order_id, is_new=True) as followed:
            written = await self._once("place", request, lambda: self._admit_and_store(placing))
            if written.order.status is Status.REJECTED and not written.replayed:
                # No checkout starts, so there is no step to mark.
                record_error(trace.get_current_span(), Refused(written.order.reason, code=written.order.reason))
            if request.wait_seconds:
                written = await self._waited(written, until, followed, _decided)
        _describe_in_trace(written.order)
        return written

    async def _admit_and_store(self, placing: Placing) -> Written:
        """Store the order under a slot, which it holds until it is decided. A retry or a failure frees it at once."""
        order_id, keeps_slot = placing.command.order_id, False
        await self._admission.acquire(order_id)
        try:
            written = await self._placing.submit(placing)
            keeps_slot = not written.replayed
            return written
        except (InDoubt, asyncio.CancelledError):
            # The order may still be stored. If it is not, the batcher frees the slot, or the slot expires.
            keeps_slot = True
            raise
        finally:
            if not keeps_slot:
                self._admission.release(order_id)

    async def cancel(self, order_id: str, reason: str, request: Request) -> Written:
        """Notes that the customer wants the order taken back; waits until it is, or until that was refused."""
        until = self._clock.monotonic() + request.wait_seconds
        now = self._clock.now()
        change = RequestCancel(
            order_id, reason, request.key, request.fingerprint, now, current_traceparent(), get_current()
        )
        with self._watch.follow(order_id) as followed:
            written = await self._once("cancel", request, lambda: self._changing.submit(change))
            if request.wait_seconds:
                written = await self._waited(written, until, followed, _settled)
        _describe_in_trace(written.order)
        return written

    async def _once(self, operation: str, request: Request, work: Callable[[], Awaitable[Written]]) -> Written:
        """Refuses a second request under a key whose first is still being worked on, and says if it is another one."""
        name = (operation, request.key)
        if (asked := self._running.get(name)) is not None:
            if asked != request.fingerprint:
                raise Mismatch("this Idempotency-Key is in use for another request")
            raise StillRunning("the first request with this Idempotency-Key is still being worked on; ask again")
        self._running[name] = request.fingerprint
        try:
            return await work()
        finally:
            del self._running[name]

    async def _waited(self, written: Written, until: float, followed: Followed, reached: Reached) -> Written:
        if reached(written.order):
            return written
        if not written.replayed:
            return await self._outcome(written, followed, reached, until)
        # The order is an earlier request's: follow that one, after looking whether it got there already.
        with self._watch.follow(written.order.order_id) as earlier:
            current = await self._current(written)
            return current if reached(current.order) else await self._outcome(current, earlier, reached, until)

    async def _outcome(self, written: Written, followed: Followed, reached: Reached, until: float) -> Written:
        """The order as soon as it has got there; else as it is when the wait is over."""
        try:
            async with asyncio.timeout(until - self._clock.monotonic()):
                return replace(written, order=await followed.until(reached, written.order.version))
        except TimeoutError:
            return await self._current(written)

    async def _current(self, written: Written) -> Written:
        """The order as it is now, for another process may have taken it on; or as known already if that takes long."""
        try:
            async with asyncio.timeout(LOOK_SECONDS_MAX):
                order = await self._queries.fold(written.order.order_id)
        except (Unavailable, TimeoutError):
            return written
        return replace(written, order=order) if order else written


def _describe_in_trace(order: Order) -> None:
    """Add the order to the request's server span, so that a trace can be found by order id, mode or status."""
    trace.get_current_span().set_attributes(
        {names.ORDER_ID: order.order_id, names.COORDINATION: order.coordination, names.ORDER_STATUS: order.status.value}
    )


def _decided(order: Order) -> bool:
    return order.decided


def _settled(order: Order) -> bool:
    return (order.decided and not order.cancel_requested) or order.status.value == "cancelled"
