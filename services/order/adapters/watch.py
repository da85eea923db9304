"""Callers of this process that wait for an order to come to something, in whichever process that happens."""

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress

from libs.kernel.errors import Unavailable
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.notices import Notices
from services.order.adapters.queries import OrderQueries
from services.order.domain import Order
from services.order.read_model import Reached

# An order that takes longer may be in the hands of another process, whose notice was lost.
LOOK_SECONDS = 1.0
# What processes of the order service tell each other of.
CHANNEL = "orders"
# More are not looked for at once.
ORDERS_MAX = 1000
# The last orders that were placed here: seconds of them at full load, and a question takes milliseconds to arrive.
UNASKED_MAX = 2000


class FollowedOrder:
    """One order since somebody began to follow it. What is heard late never hides what is known already."""

    def __init__(self) -> None:
        self._newest: Order | None = None
        self._is_over = False
        self._news = asyncio.Event()

    def tell(self, order: Order) -> None:
        if self._newest is None or self._newest.version < order.version:
            self._newest = order
            self._news.set()

    def end(self) -> None:
        self._is_over = True
        self._news.set()

    async def until(self, reached: Reached, version: int) -> Order:
        """The order once `reached` holds for this version of it or a later one. Raises TimeoutError after `end`."""
        while True:
            if self._newest and self._newest.version >= version and reached(self._newest):
                return self._newest
            if self._is_over:
                raise TimeoutError
            self._news.clear()
            await self._news.wait()


class OrderWatch:
    """Told of every order this process commits; wakes those who wait for it.

    Nobody waits any longer than `end_waits`: a TimeoutError tells them.
    """

    def __init__(self) -> None:
        self._followed: dict[str, list[FollowedOrder]] = {}
        # Is told of each order that a caller begins to follow, and whether it is new.
        self.on_follow: Callable[[str, bool], None] = lambda order_id, is_new: None
        self._is_over = False

    @property
    def order_ids(self) -> Collection[str]:
        """Those that somebody waits for."""
        return self._followed.keys()

    @contextmanager
    def follow(self, order_id: str, *, is_new: bool = False) -> Iterator[FollowedOrder]:
        """Enter before the request whose outcome is waited for."""
        self.on_follow(order_id, is_new)
        followed = FollowedOrder()
        if self._is_over:
            followed.end()
        self._followed.setdefault(order_id, []).append(followed)
        try:
            yield followed
        finally:
            others = self._followed[order_id]
            others.remove(followed)
            if not others:
                del self._followed[order_id]

    def end_waits(self) -> None:
        """This process stops: an order that has not come to its end by now will do so in another one."""
        self._is_over = True
        for followers in self._followed.values():
            for followed in followers:
                followed.end()

    def committed(self, order: Order) -> None:
        """The order as it is, or was, durable."""
        for followed in self._followed.get(order.order_id, ()):
            followed.tell(order)


class OtherProcesses:
    """Tells other processes, if there `are_any`, what this one made of orders, and hears the same of them.

    `matters` says whether an order does so here, and `heard` is told what became of it elsewhere. A notice is a hint:
    who hears one looks into the database, and now and then without any, for the `order_ids`. `run` until cancelled.

    Nearly every order is placed, run and waited for by one process. The end of such an order is told only if another
    process has named it, before that end or after it.
    """

    def __init__(
        self,
        queries: OrderQueries,
        database: Database,
        are_any: Callable[[], bool],
        matters: Callable[[str], bool],
        order_ids: Callable[[], Collection[str]],
        heard: Callable[[Order], None],
        clock: Clock,
    ) -> None:
        self._queries = queries
        self._are_any = are_any
        self._matters = matters
        self._order_ids = order_ids
        self._heard = heard
        self._clock = clock
        self._notices = Notices(database, CHANNEL, self._hinted, clock)
        self._hints: set[str] = set()
        self._is_hinted = asyncio.Event()
        # Orders that were placed here and that no other process has named, and whether their end was withheld.
        self._unasked: OrderedDict[str, bool] = OrderedDict()

    def follow(self, order_id: str, is_new: bool) -> None:
        """Asks the other processes for news of an order that a caller waits for here."""
        if is_new:
            self._unasked[order_id] = False
            if len(self._unasked) > UNASKED_MAX:
                self._unasked.popitem(last=False)
        elif order_id not in self._unasked and self._are_any():
            self._notices.tell([order_id])

    def tell(self, orders: Collection[Order]) -> None:
        """Of those that others may wait for, or run."""
        for order in orders:
            is_given_up = order.cancel_requested or order.withdrawn
            if order.decided and not is_given_up and order.order_id in self._unasked:
                self._unasked[order.order_id] = True
            elif (order.decided or is_given_up) and self._are_any():
                self._notices.tell([order.order_id])

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._notices.run())
            group.create_task(self._follow_hints())
            group.create_task(self._look_for_ever())

    def _hinted(self, order_ids: Collection[str]) -> None:
        self._notices.tell([order_id for order_id in order_ids if self._unasked.pop(order_id, False)])
        self._hints.update(filter(self._matters, order_ids))
        if self._hints:
            self._is_hinted.set()

    async def _follow_hints(self) -> None:
        while True:
            await self._is_hinted.wait()
            self._is_hinted.clear()
            hints, self._hints = self._hints, set()
            # What is not found out now is found out by looking.
            with suppress(Unavailable):
                for order in (await self._queries.folds(sorted(hints))).values():
                    if order is not None:
                        self._heard(order)

    async def _look_for_ever(self) -> None:
        before: Collection[str] = ()
        while True:
            await self._clock.sleep(LOOK_SECONDS)
            now = self._order_ids()
            # What is new will mostly be decided here before the next look.
            lasting = [order_id for order_id in before if order_id in now]
            # A database that is away is asked again at the next look.
            with suppress(Unavailable):
                for first in range(0, len(lasting), ORDERS_MAX):
                    for order in await self._queries.changed(lasting[first : first + ORDERS_MAX]):
                        self._heard(order)
            before = tuple(now)
