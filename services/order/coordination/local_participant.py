"""The order service as a participant in its own sagas: it confirms, rejects and cancels orders."""

from dockyard.errors import NotFoundError
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock
from dockyard.saga.definition import SagaCommand
from dockyard.saga.step_invoker import CommandContext
from dockyard.telemetry.tracing import current_traceparent
from order.handlers import (
    CloseUnconfirmedOrder,
    ConfirmOrder,
    MarkOrderCancelled,
    OrderCommand,
    OrderWriteResult,
    RejectOrderCancellation,
)

StepResult = dict[str, str]


class LocalOrderParticipant:
    """In-process saga participant that executes the order service's own steps, such as confirming an order."""

    def __init__(self, command_batcher: Batcher[OrderCommand, OrderWriteResult], clock: Clock) -> None:
        self._command_batcher = command_batcher
        self._clock = clock

    async def execute(self, command: SagaCommand, context: CommandContext) -> StepResult:
        order_command = self.to_order_command(command, context, current_traceparent())
        if order_command is not None:
            await self._command_batcher.submit(order_command)
        return {}

    def to_order_command(self, command: SagaCommand, context: CommandContext, traceparent: str) -> OrderCommand | None:
        """Convert a saga command to an order command, or return None if the step needs no write."""
        order_id, now = command.transaction_id, self._clock.now()
        match command.name:
            case "accept-order":
                # Done in the commit that started the saga.
                return None
            case "confirm-order":
                return ConfirmOrder(order_id, now, traceparent)
            case "reject-order":
                return CloseUnconfirmedOrder(order_id, context.undo_code, context.undo_message, now, traceparent)
            case "mark-cancelled":
                return MarkOrderCancelled(order_id, now, traceparent)
            case "reject-cancel":
                return RejectOrderCancellation(order_id, context.undo_code, now, traceparent)
            case unknown:
                raise NotFoundError(f"the order service has no command {unknown}")
