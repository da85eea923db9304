"""The limits on each customer's unfinished and failed orders, which hold stock without paying for it. See ADR 30.

A customer's row lists the orders that were unfinished when it was last written. The next transaction that locks the row
looks up their latest events in the event store. Deciding an order therefore needs neither a write nor this lock.
"""

from bisect import insort
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

import msgspec
from sqlalchemy import text

from dockyard import ConflictError, OverloadedError, Transaction
from dockyard.db import Connection
from order.domain import Order
from order.service import service

# How long a failure counts. An order that has waited for 3-D Secure has held its stock for minutes, not milliseconds.
FAILURE_WINDOW = timedelta(hours=1)
WAITED_FAILURE_WINDOW = timedelta(hours=24)
UNFINISHED_RETRY_AFTER_SECONDS = 1.0
# The events after which an order needs no more work, unless its customer cancels it.
FINISHING_EVENTS = frozenset(
    {"OrderConfirmed", "OrderShipped", "CancelRejected", "OrderRejected", "OrderCancelled"}
)
# Every other rejection counts. These occur before an order holds anything, in an outage, or by an operator's decision.
UNCOUNTED_REASONS = frozenset(
    {
        "out-of-stock",
        "unknown-product",
        "unavailable",
        "checkout-timed-out",
        "compensated-by-operator",
        "force-closed",
    }
)

# Creates or locks rows, in id order to prevent deadlocks, and returns the latest event of each listed order. After a
# wait for a lock, the row is newer than the snapshot of the events. An order then has no event from its listed version
# on, and counts as unfinished. The subquery hides the number of ids from the planner, so that it keeps its plan.
LOCK_CUSTOMERS = text(
    """
    WITH locked AS (
        INSERT INTO customers (customer_id)
        SELECT id FROM unnest((SELECT CAST(:customer_ids AS text[]))) AS id ORDER BY id COLLATE "C"
        ON CONFLICT (customer_id) DO UPDATE SET open_orders = customers.open_orders
        RETURNING *
    )
    SELECT customer_id, erasure_id, failure_expiries, order_id, listed.version::int, type, recorded_at,
           data->>'reason' AS reason, has_waited, is_tcc
      FROM locked
      LEFT JOIN LATERAL jsonb_each_text(open_orders) AS listed (order_id, version) ON true
      LEFT JOIN LATERAL (
           SELECT type, recorded_at, data FROM dockyard.events
            WHERE stream_id = order_id AND stream_type = 'Order' AND events.version >= listed.version::int
            ORDER BY events.version DESC LIMIT 1) AS latest ON true
      LEFT JOIN LATERAL (
           SELECT bool_or(type = 'PaymentConfirmationRequested') AS has_waited,
                  bool_or(data->>'coordination' = 'tcc') AS is_tcc
             FROM dockyard.events WHERE stream_id = order_id AND stream_type = 'Order'
              AND latest.type IN ('OrderRejected', 'OrderCancelled')) AS failed ON true
    """
)

SAVE_CUSTOMERS = text(
    """
    INSERT INTO customers (customer_id, open_orders, failure_expiries)
    SELECT * FROM json_to_recordset(CAST(CAST(:customers AS text) AS json))
               AS saved (customer_id text, open_orders jsonb, failure_expiries timestamptz[])
    ON CONFLICT (customer_id) DO UPDATE
       SET open_orders = excluded.open_orders, failure_expiries = excluded.failure_expiries
    """
)


class CustomerLimitError(ConflictError):
    """A wrapper for the refusal of an order over a limit.

    Raising the `OverloadedError` itself would roll back all orders that share the transaction.
    """

    def __init__(self, refusal: OverloadedError) -> None:
        super().__init__(
            refusal.message, code=refusal.code, retry_after_seconds=refusal.retry_after_seconds
        )
        self.refusal = refusal


@dataclass(slots=True)
class Customer:
    """A locked row of `customers`.

    Attributes:
        erasure_id: Set while the customer is being erased.
        open_orders: By id, the version from which each unfinished order is followed.
        failure_expiries: For each failed or cancelled order, when it stops counting, in ascending order.
    """

    customer_id: str
    erasure_id: str | None = None
    open_orders: dict[str, int] = field(default_factory=dict)
    failure_expiries: list[datetime] = field(default_factory=list)

    def check_limits(self, now: datetime) -> None:
        """Raise `CustomerLimitError` if the customer may not place another order now."""
        max_unfinished = service.settings.max_unfinished_orders
        max_failed = service.settings.max_failed_orders_per_hour
        self.failure_expiries = [time for time in self.failure_expiries if time > now]

        if len(self.failure_expiries) >= max_failed:
            allowed_at = self.failure_expiries[-max_failed]
            refusal = OverloadedError(
                f"{max_failed} of your orders have failed or were cancelled recently",
                code="too-many-failed-orders",
                retry_after_seconds=(allowed_at - now).total_seconds(),
            )
            raise CustomerLimitError(refusal)

        # Each unfinished order may still fail.
        failures_left = max_failed - len(self.failure_expiries)
        if len(self.open_orders) >= min(max_unfinished, failures_left):
            refusal = OverloadedError(
                f"you have {len(self.open_orders)} unfinished orders; confirm their payments, or wait until one ends",
                code="too-many-unfinished-orders",
                retry_after_seconds=UNFINISHED_RETRY_AFTER_SECONDS,
            )
            raise CustomerLimitError(refusal)

    def add_unfinished(self, tx: Transaction, order: Order) -> None:
        """Count an order whose checkout or cancellation starts in this transaction."""
        self.open_orders[order.id] = order.version
        tx.defer(_save, self)

    def add_failure(self, at: datetime, window: timedelta) -> None:
        """Count a failed or cancelled order.

        A cancellation is never refused, so it can exceed the limit. Its window then starts when an earlier one ends.
        """
        max_failed = service.settings.max_failed_orders_per_hour
        expiries = self.failure_expiries

        starts_at = max(at, expiries[-max_failed]) if len(expiries) >= max_failed else at
        insort(expiries, starts_at + window)


async def admit_order(tx: Transaction, order: Order) -> None:
    """Count a new order against its customer's limits.

    Raises:
        ConflictError: If the customer is being erased, or has reached a limit (`CustomerLimitError`).
    """
    customer = await lock_customer(tx, order.customer_id)
    if customer.erasure_id:
        raise ConflictError(
            "your data is being erased; order again afterwards", code="erasure-in-progress"
        )

    customer.check_limits(tx.now)
    if not order.is_decided:
        customer.add_unfinished(tx, order)


async def lock_customers(tx: Transaction, customer_ids: Collection[str]) -> None:
    """Lock customers until the transaction ends, with one statement for all that it has not locked yet."""
    locked = _get_locked(tx)
    missing = list(set(customer_ids) - locked.keys())
    if not missing:
        return

    rows = await tx.connection.execute(LOCK_CUSTOMERS, {"customer_ids": missing})
    for row in rows:
        customer_id = row["customer_id"]
        if customer_id not in locked:
            locked[customer_id] = Customer(
                customer_id, row["erasure_id"], failure_expiries=row["failure_expiries"]
            )
        _count_order(locked[customer_id], row)


async def lock_customer(tx: Transaction, customer_id: str) -> Customer:
    """Lock a customer, and return the object that all invocations of the transaction's group share."""
    await lock_customers(tx, [customer_id])
    return _get_locked(tx)[customer_id]


def is_too_large_to_wait(order: Order) -> bool:
    """Return whether an order has too many units of a product to hold them while it waits for 3-D Secure."""
    return any(line.quantity > service.settings.max_waiting_quantity for line in order.lines)


def _get_locked(tx: Transaction) -> dict[str, Customer]:
    locked: dict[str, Customer] = tx.cache.setdefault(Customer, {})
    return locked


def _count_order(customer: Customer, row: Any) -> None:
    if row["order_id"] is None:
        return

    # TCC tries the card even if there is no stock, so any rejection counts.
    is_counted = row["is_tcc"] or row["reason"] not in UNCOUNTED_REASONS
    if row["type"] not in FINISHING_EVENTS:
        customer.open_orders[row["order_id"]] = row["version"]
    elif row["has_waited"]:
        customer.add_failure(row["recorded_at"], WAITED_FAILURE_WINDOW)
    elif row["type"] == "OrderCancelled" or (row["type"] == "OrderRejected" and is_counted):
        customer.add_failure(row["recorded_at"], FAILURE_WINDOW)


async def _save(connection: Connection, changed: Sequence[Customer]) -> None:
    by_id = {customer.customer_id: customer for customer in changed}
    encoded = msgspec.json.encode(list(by_id.values()))
    await connection.execute(SAVE_CUSTOMERS, {"customers": encoded.decode()})
