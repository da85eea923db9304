"""Callers of this process that wait for an order to come to something, in whichever process that happens."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress

from libs.kernel.errors import UnavailableError
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.pg_notify import NotificationChannel
from services.order.adapters.queries import PostgresOrderQueries
from services.order.domain import Order
from services.order.read_model import OrderPredicate

# An order that takes longer may be in the hands of another process, whose notice was lost.
POLL_INTERVAL_SECONDS = 1.0
# What processes of the order service tell each other of.
NOTIFY_CHANNEL = "orders"
# More are not looked for at once.
POLL_BATCH_SIZE_MAX = 1000
# The last orders that were placed here: seconds of them at full load, and a question takes milliseconds to arrive.
LOCAL_ORDERS_MAX = 2000


class LocalOrderSubscription:
    """One order since somebody began to follow it. What is heard late never hides what is known already."""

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
        """The order once `reached` holds for this version of it or a later one. Raises TimeoutError after `end`."""
        while True:
            if self._latest and self._latest.version >= version and predicate(self._latest):
                return self._latest
            if self._is_closed:
                raise TimeoutError
            self._updated.clear()
            await self._updated.wait()


class OrderSubscriptionRegistry:
    """Told of every order this process commits; wakes those who wait for it.

    Nobody waits any longer than `close_all`: a TimeoutError tells them.
    """

    def __init__(self) -> None:
        self._subscriptions: dict[str, list[LocalOrderSubscription]] = {}
        # Is told of each order that a caller begins to follow, and whether it is new.
        self.on_subscribe: Callable[[str, bool], None] = lambda order_id, is_new: None
        self._is_closed = False

    @property
    def order_ids(self) -> Collection[str]:
        """Those that somebody waits for."""
        return self._subscriptions.keys()

    @contextmanager
    def subscribe(self, order_id: str, *, is_new: bool = False) -> Iterator[LocalOrderSubscription]:
        """Enter before the request whose outcome is waited for."""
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
        """This process stops: an order that has not come to its end by now will do so in another one."""
        self._is_closed = True
        for subscriptions in self._subscriptions.values():
            for subscription in subscriptions:
                subscription.close()

    def publish(self, order: Order) -> None:
        """The order as it is, or was, durable."""
        for subscription in self._subscriptions.get(order.order_id, ()):
            subscription.update(order)


class ReplicaNotifier:
    """Tells other processes, if there `has_other_replicas`, what this one made of orders, and hears the same of them.

    `matters` says whether an order does so here, and `heard` is told what became of it elsewhere. A notice is a hint:
    who hears one looks into the database, and now and then without any, for the `order_ids`. `run` until cancelled.

    Nearly every order is placed, run and waited for by one process. The end of such an order is told only if another
    process has named it, before that end or after it.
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
        self._channel = NotificationChannel(database, NOTIFY_CHANNEL, self._on_notification, clock)
        self._notified_ids: set[str] = set()
        self._notified = asyncio.Event()
        # Orders that were placed here and that no other process has named, and whether their end was withheld.
        self._local_orders: OrderedDict[str, bool] = OrderedDict()

    def request_updates(self, order_id: str, is_new: bool) -> None:
        """Asks the other processes for news of an order that a caller waits for here."""
        if is_new:
            self._local_orders[order_id] = False
            if len(self._local_orders) > LOCAL_ORDERS_MAX:
                self._local_orders.popitem(last=False)
        elif order_id not in self._local_orders and self._has_other_replicas():
            self._channel.notify([order_id])

    def notify(self, orders: Collection[Order]) -> None:
        """Of those that others may wait for, or run."""
        for order in orders:
            is_aborted = order.cancel_requested or order.withdrawn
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
            # What is not found out now is found out by looking.
            with suppress(UnavailableError):
                for order in (await self._queries.load_many(sorted(order_ids))).values():
                    if order is not None:
                        self._on_remote_update(order)

    async def _poll_forever(self) -> None:
        previous_ids: Collection[str] = ()
        while True:
            await self._clock.sleep(POLL_INTERVAL_SECONDS)
            current_ids = self._get_tracked_ids()
            # What is new will mostly be decided here before the next look.
            pending_ids = [order_id for order_id in previous_ids if order_id in current_ids]
            # A database that is away is asked again at the next look.
            with suppress(UnavailableError):
                for offset in range(0, len(pending_ids), POLL_BATCH_SIZE_MAX):
                    for order in await self._queries.load_decided_or_aborted(
                        pending_ids[offset : offset + POLL_BATCH_SIZE_MAX]
                    ):
                        self._on_remote_update(order)
            previous_ids = tuple(current_ids)
