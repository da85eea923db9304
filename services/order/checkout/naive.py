"""The naive checkout: sequential calls to the participants without a log, retries or compensation.

This mode is deliberately unsafe and is the baseline for comparisons; do not improve it. A rejection rejects the order
but leaves earlier effects in place, including the charge. An error or a crash leaves the order pending forever. See
docs/explanation/coordination.md.
"""

import asyncio
import logging
from collections.abc import Sequence
from contextvars import Context
from dataclasses import dataclass
from datetime import datetime
from functools import partial

from opentelemetry.context import attach
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from dockyard import ConflictError, Coordinator, RejectedError, ServiceContext, Transaction
from dockyard.http import document_error
from order.checkout.naive_admin import ABANDONED_AFTER, NAIVE
from order.checkout.orchestrated import CHECKOUT
from order.checkout.uncoordinated import UncoordinatedMode
from order.domain import Order
from order.service import orders, service
from shop.checkout import Checkout
from shop.payment.v1.payment_pb2 import ChargeCard

log = logging.getLogger(__name__)

# The queue holds this many times the number of checkouts that may run at once.
QUEUE_SIZE_FACTOR = 4

document_error(
    "abandoned",
    "The order's checkout stopped without a decision, and will not resume.",
    ConflictError,
)


@dataclass(frozen=True, slots=True)
class NaiveCheckout:
    order_id: str
    input: Checkout
    traceparent: str
    # Only for its connections to the participants.
    sagas: Coordinator


@dataclass(frozen=True, slots=True)
class Outcome:
    order_id: str
    rejection: RejectedError | None = None


class NaiveMode(UncoordinatedMode):
    actions = CHECKOUT.actions

    def start(self, tx: Transaction, order_id: str, checkout: Checkout, sagas: Coordinator) -> None:
        """Queue an order's checkout in memory once `tx` commits. If the queue is full, the order stays pending."""
        queued = NaiveCheckout(order_id, checkout, tx.traceparent, sagas)
        tx.after_commit(lambda: queue().add(queued))

    async def abort(self, tx: Transaction, order_id: str, reason: str) -> None:
        """Do nothing, because this mode has no compensation."""

    def check_cancellable(self, order: Order, now: datetime) -> None:
        if not order.is_decided and now - order.updated_at > ABANDONED_AFTER:
            raise ConflictError(
                "this naive checkout was abandoned and cannot be cancelled", code="abandoned"
            )


class CheckoutQueue:
    """This process's naive checkouts. A limited number are in flight at a time, and a shutdown waits for all."""

    def __init__(self, context: ServiceContext) -> None:
        max_in_flight = context.settings.max_sagas_in_flight
        self._slots = asyncio.Semaphore(max_in_flight)
        self._tasks: set[asyncio.Task[None]] = set()
        self._max_tasks = (1 + QUEUE_SIZE_FACTOR) * max_in_flight
        context.on_drain(self.drain)

    def add(self, checkout: NaiveCheckout) -> None:
        if len(self._tasks) >= self._max_tasks:
            _log_abandoned(checkout, "the queue is full")
            return

        # The checkout outlives its request, so it must not inherit the request's deadline.
        task = asyncio.get_running_loop().create_task(self._run(checkout), context=Context())
        self._tasks.add(task)
        task.add_done_callback(partial(self._finish, checkout))

    async def drain(self) -> None:
        while self._tasks:
            await asyncio.wait(self._tasks)

    async def _run(self, checkout: NaiveCheckout) -> None:
        carrier = {"traceparent": checkout.traceparent}
        attach(TraceContextTextMapPropagator().extract(carrier))

        async with self._slots:
            await _call_participants(checkout.sagas, checkout.order_id, checkout.input)

    def _finish(self, checkout: NaiveCheckout, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            return

        if error := task.exception():
            _log_abandoned(checkout, str(error))


queue = service.resource(CheckoutQueue)


async def _call_participants(sagas: Coordinator, order_id: str, checkout: Checkout) -> None:
    try:
        for action, request in CHECKOUT.build_requests(order_id, checkout):
            if isinstance(request, ChargeCard):
                request.cannot_wait = True
            await sagas.call(action, order_id, request)
        await finish_naive_checkout(Outcome(order_id), key=None)
    except RejectedError as error:
        await finish_naive_checkout(Outcome(order_id, error), key=None)


def _log_abandoned(checkout: NaiveCheckout, error: str) -> None:
    extra = {"order_id": checkout.order_id, "coordination": NAIVE, "error": error}
    log.warning("naive checkout abandoned; the order stays pending", extra=extra)


@service.command(group_commit=True)
async def finish_naive_checkout(tx: Transaction, outcome: Outcome) -> None:
    order = await tx.load(Order, outcome.order_id)
    if outcome.rejection is None:
        order.confirm(tx.now)
    else:
        order.close_unconfirmed(outcome.rejection.code, outcome.rejection.message, tx.now)


@finish_naive_checkout.prefetch
async def load_orders(tx: Transaction, outcomes: Sequence[Outcome]) -> None:
    await orders.prefetch(tx, [outcome.order_id for outcome in outcomes])
