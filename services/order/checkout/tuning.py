"""The options and the hook that tune the checkout's saga. Start a saga of your own without them."""

from collections.abc import Sequence
from typing import Any

from dockyard import SagaRun, Transaction
from order.service import orders

SAGA_OPTIONS: dict[str, Any] = {
    # The name of the saga's start in logs and traces.
    "first_step": "place-order",
    # In effect no limit, because admission control and `MAX_SAGAS_IN_FLIGHT` already limit the checkouts.
    "max_concurrency": 100_000,
    # For speed, the orders that are decided at the same time share a database transaction.
    "group_commit": True,
}


async def load_orders(tx: Transaction, runs: Sequence[SagaRun[Any]]) -> None:
    """Load, with one query, the orders of all checkouts that share a transaction."""
    await orders.prefetch(tx, [run.id for run in runs])
