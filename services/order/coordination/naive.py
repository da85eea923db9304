"""Calls in a row, as the well-known demonstrations coordinate a checkout: no log, no retry, no undo.

It is the control that must fail. A refusal rejects the order and leaves what was done before it: the money stays
taken. An error, or the end of the process, leaves the order pending for ever. Nothing here may be made better.
"""

import asyncio
from collections.abc import Mapping, Sequence

from libs.kernel.errors import DockyardError, InDoubtError, OverloadedError, RejectedError, UnavailableError
from libs.resilience.deadline import Deadline
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.saga.step_invoker import CommandContext, SagaParticipant
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import current_traceparent
from services.order.domain import NAIVE, Order
from services.order.handlers import CloseUnconfirmedOrder, ConfirmOrder, OrderCommand, OrderWriteResult
from services.order.saga import CHECKOUT, REMOTE_ACTIONS, CheckoutInput, to_checkout_input

# The same effects as everybody's, at once and in this order.
STEPS = tuple(CHECKOUT.step(effect.name) for effect in REMOTE_ACTIONS)
# Orders that wait for their turn, for each one under way; beyond it they are forgotten, as everything here may be.
QUEUE_SIZE_FACTOR = 4

log = get_logger(__name__)


class NaiveCheckoutRunner:
    """Runs each order once, `in_flight_max` at a time; what it does not manage, nobody does."""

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
        """Runs naive orders that were just placed; for one there is no room for, nobody ever calls anybody."""
        for order in orders:
            try:
                self._batcher.offer(order)
            except (OverloadedError, UnavailableError) as error:
                _log_abandoned(order, error)

    async def drain(self) -> None:
        """Takes nothing new and returns when what was taken is over."""
        await self._batcher.drain()

    async def _run_batch(self, orders: Sequence[Order]) -> Sequence[DockyardError | None]:
        return [await self._try_checkout(order) for order in orders]

    async def _try_checkout(self, order: Order) -> DockyardError | None:
        """None when the order was decided; otherwise what made us give it up."""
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

    async def _call_participants(self, checkout: CheckoutInput) -> None:
        """Raises the first refusal or error: whoever would be next is not called."""
        for step in STEPS:
            command = step.do(checkout, {})
            deadline = Deadline.after(step.timeout_seconds, self._clock.monotonic())
            context = CommandContext(checkout.order_id, step.name, "do", 1, deadline)
            try:
                async with asyncio.timeout(step.timeout_seconds):
                    await self._participants[command.participant].execute(command, context)
            except TimeoutError:
                raise InDoubtError(f"{command.participant} did not answer in time", code="timeout") from None


def _log_abandoned(order: Order, error: BaseException) -> None:
    extra = {"order_id": order.order_id, "coordination": NAIVE, "error": str(error)}
    log.warning("a checkout was given up, its order stays pending", extra=extra)
