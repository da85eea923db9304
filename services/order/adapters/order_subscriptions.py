"""Subscriptions that let a request wait for a change to an order, whichever replica commits it."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress

from dockyard.db.database import Database
from dockyard.db.pg_notify import PgNotifyChannel
from dockyard.errors import UnavailableError
from dockyard.runtime.clock import Clock
from order.adapters.queries import PostgresOrderQueries
from order.domain import Order
from order.read_ports import OrderPredicate

# Polling is the fallback for a lost notification from another replica.
POLL_INTERVAL_SECONDS = 1.0
# The PostgreSQL NOTIFY channel that the replicas share. Notifications carry order ids.
NOTIFY_CHANNEL = "orders"
# Maximum number of order ids in one polling query.
POLL_BATCH_SIZE_MAX = 1000
# How many recently placed orders a replica tracks. That covers seconds at full load, and another replica's request for
# updates arrives within milliseconds.
LOCAL_ORDERS_MAX = 2000


class LocalOrderSubscription:
    """One request's subscription to an order. Holds the newest version seen and ignores older updates."""

    def __init__(self) -> None:
        self._latest: Order | None = None
        self._is_closed = False
        self._updated = asyncio.Event()

    def update(self, order: Order) -> None:
        if self._latest is None or self._latest.version < order.version:
            self._latest = order
            self._updated.set()

    def close(self) -> None:
        self._is_closed = True
        self._updated.set()

    async def wait_until(self, predicate: OrderPredicate, version: int) -> Order:
        """Wait until the order has at least `version` and satisfies `predicate`, and return it.

        Raises:
            TimeoutError: If the subscription is closed first.
        """
        while True:
            if self._latest and self._latest.version >= version and predicate(self._latest):
                return self._latest
            if self._is_closed:
                raise TimeoutError
            self._updated.clear()
            await self._updated.wait()


class OrderSubscriptionRegistry:
    """Registry of this replica's order subscriptions, which wakes waiting requests when an order changes.

    After `close_all`, waiting raises `TimeoutError`.
    """

    def __init__(self) -> None:
        self._subscriptions: dict[str, list[LocalOrderSubscription]] = {}
        # Called with the order id and `is_new` for each new subscription.
        self.on_subscribe: Callable[[str, bool], None] = lambda order_id, is_new: None
        self._is_closed = False

    @property
    def order_ids(self) -> Collection[str]:
        """The ids of the orders that have at least one subscription."""
        return self._subscriptions.keys()

    @contextmanager
    def subscribe(self, order_id: str, *, is_new: bool = False) -> Iterator[LocalOrderSubscription]:
        """Return a context manager that subscribes to an order's updates.

        To miss no update, enter it before submitting the command that changes the order.
        """
        self.on_subscribe(order_id, is_new)
        subscription = LocalOrderSubscription()
        if self._is_closed:
            subscription.close()
        self._subscriptions.setdefault(order_id, []).append(subscription)
        try:
            yield subscription
        finally:
            remaining = self._subscriptions[order_id]
            remaining.remove(subscription)
            if not remaining:
                del self._subscriptions[order_id]

    def close_all(self) -> None:
        """Close all current and future order subscriptions at shutdown, so that waiting requests return.

        Another replica finishes the pending orders.
        """
        self._is_closed = True
        for subscriptions in self._subscriptions.values():
            for subscription in subscriptions:
                subscription.close()

    def publish(self, order: Order) -> None:
        """Deliver a committed version of an order to the requests on this replica that are waiting for it."""
        for subscription in self._subscriptions.get(order.order_id, ()):
            subscription.update(order)


class CrossReplicaOrderNotifier:
    """Exchange of order updates between replicas through PostgreSQL LISTEN/NOTIFY.

    A notification is only a hint that carries an order id. If `is_tracked` accepts the id, the receiver loads the order
    and passes it to `on_remote_update`. Because notifications can be lost, `run` also polls the orders from
    `get_tracked_ids`.

    Nearly every order is placed, processed and awaited on one replica. The decision on such an order is published only
    if another replica requests updates for it, before or after the decision.
    """

    def __init__(
        self,
        queries: PostgresOrderQueries,
        database: Database,
        has_other_replicas: Callable[[], bool],
        is_tracked: Callable[[str], bool],
        get_tracked_ids: Callable[[], Collection[str]],
        on_remote_update: Callable[[Order], None],
        clock: Clock,
    ) -> None:
        self._queries = queries
        self._has_other_replicas = has_other_replicas
        self._is_tracked = is_tracked
        self._get_tracked_ids = get_tracked_ids
        self._on_remote_update = on_remote_update
        self._clock = clock
        self._channel = PgNotifyChannel(database, NOTIFY_CHANNEL, self._on_notification, clock)
        self._notified_ids: set[str] = set()
        self._notified = asyncio.Event()
        # Orders placed here for which no other replica has requested updates. True if a notification was withheld.
        self._local_orders: OrderedDict[str, bool] = OrderedDict()

    def request_updates(self, order_id: str, is_new: bool) -> None:
        """Request updates on an order from the other replicas, unless the order was placed on this replica."""
        if is_new:
            self._local_orders[order_id] = False
            if len(self._local_orders) > LOCAL_ORDERS_MAX:
                self._local_orders.popitem(last=False)
        elif order_id not in self._local_orders and self._has_other_replicas():
            self._channel.notify([order_id])

    def notify(self, orders: Collection[Order]) -> None:
        """Notify the other replicas of decided or aborted orders that they may be waiting for or processing.

        The decision on an order that was placed on this replica is withheld until another replica requests updates for
        it.
        """
        for order in orders:
            is_aborted = order.cancel_requested or order.abort_code
            if order.is_decided and not is_aborted and order.order_id in self._local_orders:
                self._local_orders[order.order_id] = True
            elif (order.is_decided or is_aborted) and self._has_other_replicas():
                self._channel.notify([order.order_id])

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._channel.run())
            group.create_task(self._process_notifications())
            group.create_task(self._poll_forever())

    def _on_notification(self, order_ids: Collection[str]) -> None:
        self._channel.notify([order_id for order_id in order_ids if self._local_orders.pop(order_id, False)])
        self._notified_ids.update(filter(self._is_tracked, order_ids))
        if self._notified_ids:
            self._notified.set()

    async def _process_notifications(self) -> None:
        while True:
            await self._notified.wait()
            self._notified.clear()
            order_ids, self._notified_ids = self._notified_ids, set()
            # On failure, polling delivers the update later.
            with suppress(UnavailableError):
                for order in (await self._queries.load_many(sorted(order_ids))).values():
                    if order is not None:
                        self._on_remote_update(order)

    async def _poll_forever(self) -> None:
        previous_ids: Collection[str] = ()
        while True:
            await self._clock.sleep(POLL_INTERVAL_SECONDS)
            current_ids = self._get_tracked_ids()
            # Poll only orders that were already tracked last time. Most newer ones will be decided on this replica.
            pending_ids = [order_id for order_id in previous_ids if order_id in current_ids]
            # If the database is unavailable, the next poll retries.
            with suppress(UnavailableError):
                for offset in range(0, len(pending_ids), POLL_BATCH_SIZE_MAX):
                    for order in await self._queries.load_decided_or_aborted(
                        pending_ids[offset : offset + POLL_BATCH_SIZE_MAX]
                    ):
                        self._on_remote_update(order)
            previous_ids = tuple(current_ids)
