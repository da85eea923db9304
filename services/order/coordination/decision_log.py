"""What became of an order, for participants that hold something of it: the order's own events are the decision log.

Confirmed is what was confirmed. What is not known was never placed: cancel (presumed abort). What nobody decided is
withdrawn now, in a commit of its own; from then on the order refuses to be confirmed, whoever runs its checkout and
however far that is. The withdrawal and the confirmation are events in the same place of one stream: one of them wins,
and only what is committed is answered.
"""

from collections.abc import Mapping, Sequence

from libs.kernel.errors import ConflictError, DockyardError, InDoubtError, UnavailableError
from libs.participant.decision_log import DecisionPolicy, cancel_durably
from libs.participant.outcomes import Outcome
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import current_traceparent
from services.order.domain import Order, OrderStatus
from services.order.handlers import AbortCheckout, OrderCommand, OrderWriteResult
from services.order.read_model import OrderQueries

RESERVATION_EXPIRED = "hold-expired"

log = get_logger(__name__)


class OrderDecisionLog:
    """The order service's `DecisionLog`, which also answers participants' inquiries."""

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

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[Outcome]:
        """Return one outcome per transaction, in order. Undecided transactions are cancelled.

        Raises:
            Unavailable: The orders cannot be read.
        """
        outcomes = dict(await self.get_outcomes(transaction_ids))
        if undecided := [order_id for order_id, outcome in outcomes.items() if outcome is Outcome.UNDECIDED]:
            outcomes |= await self._decide(self, undecided)
        return [outcomes[transaction_id] or Outcome.UNDECIDED for transaction_id in transaction_ids]

    async def get_outcomes(self, transaction_ids: Sequence[str]) -> Mapping[str, Outcome | None]:
        """Return the committed outcome of each order, or None if this version cannot read its events."""
        orders = await self._queries.load_many(transaction_ids)
        return {
            order_id: _get_outcome(orders[order_id]) if order_id in orders else Outcome.CANCEL
            for order_id in transaction_ids
        }

    async def cancel(self, transaction_id: str) -> None:
        """Try to withdraw an order. Its events show afterwards whether a confirmation came first."""
        message = "a participant waited too long for the decision"
        command = AbortCheckout(transaction_id, RESERVATION_EXPIRED, message, self._clock.now(), current_traceparent())
        try:
            await self._command_batcher.submit(command)
        except (ConflictError, UnavailableError, InDoubtError) as error:
            _log_abort_failure(transaction_id, error)
        else:
            log.warning(
                "an undecided order was withdrawn", extra={"order_id": transaction_id, "code": RESERVATION_EXPIRED}
            )


def _log_abort_failure(order_id: str, error: DockyardError) -> None:
    log.info("an order was not withdrawn", extra={"order_id": order_id, "error": error.message})


def _get_outcome(order: Order | None) -> Outcome | None:
    if order is None:
        return None
    match order.status:
        case OrderStatus.CONFIRMED | OrderStatus.SHIPPED:
            # Also when it is being cancelled: that takes back what was confirmed, from everybody.
            return Outcome.CONFIRM
        case OrderStatus.REJECTED | OrderStatus.CANCELLED:
            return Outcome.CANCEL
        case OrderStatus.PENDING:
            return Outcome.CANCEL if order.withdrawn or order.cancel_requested else Outcome.UNDECIDED
