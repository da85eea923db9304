"""The naive checkout: sequential calls to the participants without a log, retries or compensation.

This mode is deliberately unsafe and is the baseline for comparisons; do not improve it. A rejection rejects the order
but leaves earlier effects in place, including the charge. An error or a crash leaves the order pending forever. See
docs/coordination.md.
"""

import asyncio
from collections.abc import Mapping, Sequence

from dockyard.errors import DockyardError, InDoubtError, OverloadedError, RejectedError, UnavailableError
from dockyard.resilience.deadline import Deadline
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock
from dockyard.saga.step_invoker import CommandContext, SagaParticipant
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import current_traceparent
from order.domain import NAIVE, Order
from order.handlers import CloseUnconfirmedOrder, ConfirmOrder, OrderCommand, OrderWriteResult
from order.saga import CHECKOUT, REMOTE_ACTIONS, CheckoutSagaInput, to_checkout_input

# The remote steps of the orchestrated checkout, in the same order.
STEPS = tuple(CHECKOUT.step(effect.name) for effect in REMOTE_ACTIONS)
# Queue capacity as a multiple of the in-flight limit. Orders beyond it are dropped and stay pending.
QUEUE_SIZE_FACTOR = 4

log = get_logger(__name__)


class NaiveCheckoutRunner:
    """Runner of naive checkouts, which call each participant once, without retries, compensation or recovery.

    At most `in_flight_max` checkouts run at a time.
    """

    def __init__(
        self,
        participants: Mapping[str, SagaParticipant],
        command_batcher: Batcher[OrderCommand, OrderWriteResult],
        clock: Clock,
        in_flight_max: int,
    ) -> None:
        self._participants = participants
        self._command_batcher = command_batcher
        self._clock = clock
        self._batcher: Batcher[Order, None] = Batcher(
            "naive checkouts",
            self._run_batch,
            batch_size_max=1,
            queue_size_max=QUEUE_SIZE_FACTOR * in_flight_max,
            in_flight_max=in_flight_max,
            on_error=_log_abandoned,
        )

    def start(self, orders: Sequence[Order]) -> None:
        """Queue the checkouts of newly placed naive orders. If the queue is full, the order stays pending."""
        for order in orders:
            try:
                self._batcher.offer(order)
            except (OverloadedError, UnavailableError) as error:
                _log_abandoned(order, error)

    async def drain(self) -> None:
        """Stop accepting naive checkouts at shutdown, and wait for the accepted ones to finish."""
        await self._batcher.drain()

    async def _run_batch(self, orders: Sequence[Order]) -> Sequence[DockyardError | None]:
        return [await self._try_checkout(order) for order in orders]

    async def _try_checkout(self, order: Order) -> DockyardError | None:
        """Run one naive checkout, and return the error that stopped it, or None if it confirmed or closed the order."""
        try:
            await self._run_checkout(order)
        except DockyardError as error:
            return error
        return None

    async def _run_checkout(self, order: Order) -> None:
        try:
            await self._call_participants(to_checkout_input(order))
            await self._command_batcher.submit(ConfirmOrder(order.order_id, self._clock.now(), current_traceparent()))
        except RejectedError as error:
            rejection = CloseUnconfirmedOrder(
                order.order_id, error.code, error.message, self._clock.now(), current_traceparent()
            )
            await self._command_batcher.submit(rejection)

    async def _call_participants(self, checkout: CheckoutSagaInput) -> None:
        """Call inventory, payment and shipping in turn for a naive checkout, and raise at the first failure."""
        for step in STEPS:
            command = step.do("", checkout, {})
            deadline = Deadline.after(step.timeout_seconds, self._clock.monotonic())
            context = CommandContext(checkout.order_id, step.name, "do", 1, deadline)
            try:
                async with asyncio.timeout(step.timeout_seconds):
                    await self._participants[command.participant].execute(command, context)
            except TimeoutError:
                raise InDoubtError(f"{command.participant} did not respond in time", code="timeout") from None


def _log_abandoned(order: Order, error: BaseException) -> None:
    extra = {"order_id": order.order_id, "coordination": NAIVE, "error": str(error)}
    log.warning("naive checkout abandoned; the order stays pending", extra=extra)
