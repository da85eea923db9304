"""What became of an order, for participants that hold something of it: the order's own events are the decision log.

Confirmed is what was confirmed. What is not known was never placed: cancel (presumed abort). What nobody decided is
withdrawn now, in a commit of its own; from then on the order refuses to be confirmed, whoever runs its checkout and
however far that is. The withdrawal and the confirmation are events in the same place of one stream: one of them wins,
and only what is committed is answered.
"""

from collections.abc import Mapping, Sequence

from libs.kernel.errors import Conflict, DockyardError, InDoubt, Unavailable
from libs.participant.decision_log import Decide, cancel_durably
from libs.participant.outcomes import Outcome
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import current_traceparent
from services.order.domain import Order, Status
from services.order.handlers import OrderCommand, Withdraw, Written
from services.order.read_model import Queries

LEASE_ENDED = "hold-expired"

log = get_logger(__name__)


class OrderCoordinator:
    """The order service's `DecisionLog`, which also answers participants' inquiries."""

    def __init__(
        self, queries: Queries, changing: Batcher[OrderCommand, Written], clock: Clock, decide: Decide = cancel_durably
    ) -> None:
        self._queries = queries
        self._changing = changing
        self._clock = clock
        self._decide = decide

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[Outcome]:
        """Return one outcome per transaction, in order. Undecided transactions are cancelled.

        Raises:
            Unavailable: The orders cannot be read.
        """
        outcomes = dict(await self.outcomes(transaction_ids))
        if undecided := [one for one, outcome in outcomes.items() if outcome is Outcome.UNDECIDED]:
            outcomes |= await self._decide(self, undecided)
        return [outcomes[transaction_id] or Outcome.UNDECIDED for transaction_id in transaction_ids]

    async def outcomes(self, transaction_ids: Sequence[str]) -> Mapping[str, Outcome | None]:
        """Return the committed outcome of each order, or None if this version cannot read its events."""
        orders = await self._queries.folds(transaction_ids)
        return {
            order_id: _outcome(orders[order_id]) if order_id in orders else Outcome.CANCEL
            for order_id in transaction_ids
        }

    async def cancel(self, transaction_id: str) -> None:
        """Try to withdraw an order. Its events show afterwards whether a confirmation came first."""
        message = "a participant waited too long for the decision"
        withdrawal = Withdraw(transaction_id, LEASE_ENDED, message, self._clock.now(), current_traceparent())
        try:
            await self._changing.submit(withdrawal)
        except (Conflict, Unavailable, InDoubt) as error:
            _left(transaction_id, error)
        else:
            log.warning("an undecided order was withdrawn", extra={"order_id": transaction_id, "code": LEASE_ENDED})


def _left(order_id: str, error: DockyardError) -> None:
    log.info("an order was not withdrawn", extra={"order_id": order_id, "error": error.message})


def _outcome(order: Order | None) -> Outcome | None:
    if order is None:
        return None
    match order.status:
        case Status.CONFIRMED | Status.SHIPPED:
            # Also when it is being cancelled: that takes back what was confirmed, from everybody.
            return Outcome.CONFIRM
        case Status.REJECTED | Status.CANCELLED:
            return Outcome.CANCEL
        case Status.PENDING:
            return Outcome.CANCEL if order.withdrawn or order.cancel_requested else Outcome.UNDECIDED
