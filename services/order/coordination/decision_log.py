"""The decision log, which tells a participant whether to confirm or cancel what it reserved or prepared for an order.

The order's events are the log. A confirmed order resolves to confirm, and an unknown order to cancel (presumed abort).
An undecided order is first aborted in a separate commit, after which no replica can confirm it. The abort and the
confirmation compete for the same version of the order's event stream, so only one succeeds. Only committed outcomes are
returned. See docs/coordination.md.
"""

from collections.abc import Mapping, Sequence

from dockyard.errors import ConflictError, DockyardError, InDoubtError, UnavailableError
from dockyard.participant.decision_log import DecisionPolicy, cancel_durably
from dockyard.participant.transaction_outcome import TransactionOutcome
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import current_traceparent
from order.domain import Order, OrderStatus
from order.handlers import AbortCheckout, OrderCommand, OrderWriteResult
from order.read_ports import OrderQueries

HOLD_EXPIRED = "hold-expired"

log = get_logger(__name__)


class OrderDecisionLog:
    """Decision log that tells participants, from an order's events, to confirm or cancel an in-doubt transaction."""

    def __init__(
        self,
        queries: OrderQueries,
        command_batcher: Batcher[OrderCommand, OrderWriteResult],
        clock: Clock,
        decide: DecisionPolicy = cancel_durably,
    ) -> None:
        self._queries = queries
        self._command_batcher = command_batcher
        self._clock = clock
        self._decide = decide

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        """Return confirm, cancel or undecided for each transaction id, after trying to abort undecided orders.

        An outcome stays `UNDECIDED` if the abort fails or the order's events cannot be decoded.

        Raises:
            UnavailableError: If the orders cannot be read.
        """
        outcomes = dict(await self.get_outcomes(transaction_ids))
        if undecided := [order_id for order_id, outcome in outcomes.items() if outcome is TransactionOutcome.UNDECIDED]:
            outcomes |= await self._decide(self, undecided)
        return [outcomes[transaction_id] or TransactionOutcome.UNDECIDED for transaction_id in transaction_ids]

    async def get_outcomes(self, transaction_ids: Sequence[str]) -> Mapping[str, TransactionOutcome | None]:
        """Return each order's outcome by id: `CONFIRM`, `CANCEL`, or `UNDECIDED` while its checkout is running.

        An unknown order maps to `CANCEL` (presumed abort). An order whose stored events cannot be decoded maps to None.
        """
        orders = await self._queries.load_many(transaction_ids)
        return {
            order_id: _get_outcome(orders[order_id]) if order_id in orders else TransactionOutcome.CANCEL
            for order_id in transaction_ids
        }

    async def cancel(self, transaction_id: str) -> None:
        """Try to abort an order's checkout. Read the order afterwards to see whether a confirmation came first."""
        message = "a participant waited too long for the decision"
        command = AbortCheckout(transaction_id, HOLD_EXPIRED, message, self._clock.now(), current_traceparent())
        try:
            await self._command_batcher.submit(command)
        except (ConflictError, UnavailableError, InDoubtError) as error:
            _log_abort_failure(transaction_id, error)
        else:
            log.warning(
                "decision log: undecided order aborted", extra={"order_id": transaction_id, "code": HOLD_EXPIRED}
            )


def _log_abort_failure(order_id: str, error: DockyardError) -> None:
    log.info("decision log: could not abort an order", extra={"order_id": order_id, "error": error.message})


def _get_outcome(order: Order | None) -> TransactionOutcome | None:
    if order is None:
        return None
    match order.status:
        case OrderStatus.CONFIRMED | OrderStatus.SHIPPED:
            # Also during a cancellation, whose saga compensates the confirmed effects at every participant.
            return TransactionOutcome.CONFIRM
        case OrderStatus.REJECTED | OrderStatus.CANCELLED:
            return TransactionOutcome.CANCEL
        case OrderStatus.PENDING:
            return (
                TransactionOutcome.CANCEL
                if order.abort_code or order.cancel_requested
                else TransactionOutcome.UNDECIDED
            )
