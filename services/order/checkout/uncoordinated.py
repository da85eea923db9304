"""The interface of a coordination mode that does not run as a saga."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from sqlalchemy import ColumnElement, SQLColumnExpression, null

from dockyard import Action, Coordinator, Topic, Transaction
from order.domain import Order
from shop.checkout import Checkout


class UncoordinatedMode(ABC):
    """A mode whose checkouts the coordinator does not drive.

    Attributes:
        actions: The actions of a checkout.
        topics: The topics whose events a checkout waits for.
    """

    actions: Sequence[Action[Any, Any]]
    topics: Sequence[Topic] = ()

    @abstractmethod
    def start(self, tx: Transaction, order_id: str, checkout: Checkout, sagas: Coordinator) -> None:
        """Start a checkout, if and when `tx` commits."""

    @abstractmethod
    async def abort(self, tx: Transaction, order_id: str, reason: str) -> None:
        """Make a pending order's checkout compensate its steps."""

    async def lock(self, tx: Transaction, order_id: str) -> None:  # noqa: B027  (optional)
        """Take the locks that `abort` needs before the order is loaded. The order may have another mode."""

    def check_cancellable(self, order: Order, now: datetime) -> None:  # noqa: B027  (optional)
        """Raise `ConflictError` if nothing would carry out the cancellation of an order of this mode."""

    def select_parked_reason(self, order_id: SQLColumnExpression[str]) -> ColumnElement[Any]:
        """Return a SQL expression for the reason why a checkout waits for an operator, which is null if it does not."""
        return null()
