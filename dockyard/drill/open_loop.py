"""Open-loop load: customers come when they come, whether the ones before them were served or not.

A closed loop waits with the next order for the answer to the last one, and so asks least of a platform when it is
slowest ("coordinated omission", Tene 2013). Here each customer has a moment, and latency counts from there.
"""

import asyncio
import math
import resource
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from dockyard.compare.intervals import quantile
from dockyard.load.drive import Reply
from dockyard.load.http import Connection, post
from dockyard.load.orders import Drawn
from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime.clock import Clock

# More callers than that do not get through to the platform: the machines before it have no more connections.
CONNECTIONS_MAX = 4000
REFUSALS = frozenset({429, 503})
# Longer than any answer takes that says how an order is when the wait is over.
ANSWER_SECONDS = 5.0
# An order that has not ended by then is no use to its customer.
IN_TIME_SECONDS = 5.0
# The share of customers who have to be served before all is well.
WELL = 0.95
RECOVERED_AFTER = "recovered after, s"
# Customers of one such moment come together. The load shares its cores with the platform: to wake up for each of 600
# a second by itself took a fifth of one.
MOMENTS_PER_SECOND = 100


def room_for_connections() -> None:
    """Lets this process, and those that it starts, have a descriptor for each of them, as far as the machine allows."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(most, 3 * CONNECTIONS_MAX), most))


class Outcome(StrEnum):
    FINISHED = "finished"
    PENDING = "pending"
    REJECTED = "rejected"
    FAILED = "failed"


# Hidden from the garbage collector: to look at thousands of them takes it so long that it would show as latency.
class Sent(msgspec.Struct, frozen=True, gc=False):
    """One customer: when he came, in seconds since the load began, and how long he stayed."""

    at: float
    seconds: float
    outcome: Outcome

    @property
    def is_served(self) -> bool:
        return self.outcome is Outcome.FINISHED and self.seconds <= IN_TIME_SECONDS

    def later(self, seconds: float) -> "Sent":
        """The same, where another load went before."""
        return replace(self, at=self.at + seconds)


@dataclass(frozen=True, slots=True)
class Manners:
    """How long customers look at the screen, how often they order, each time anew, and how soon after the last time."""

    patience_seconds: int = 10
    tries_max: int = 1
    again_seconds: float = 1.0


class OpenLoop:
    """Places orders on one platform; its connections stay open from one load to the next."""

    def __init__(
        self, address: tuple[str, int], orders: Iterator[Drawn], clock: Clock, manners: Manners | None = None
    ) -> None:
        self._address = address
        self._orders = orders
        self._clock = clock
        self._manners = manners or Manners()
        self._idle: list[Connection] = []
        self._open = 0

    async def load(self, per_second: float, seconds: float) -> Sequence[Sent]:
        """So many customers a second, evenly; returns when each was served or has left."""
        began = self._clock.monotonic()
        sent: list[Sent] = []
        async with asyncio.TaskGroup() as group:
            for number in range(math.ceil(per_second * seconds)):
                at = math.floor(number * MOMENTS_PER_SECOND / per_second) / MOMENTS_PER_SECOND
                if (early := began + at - self._clock.monotonic()) > 0:
                    await self._clock.sleep(early)
                group.create_task(self._customer(began, at, sent))
        return sorted(sent, key=lambda one: one.at)

    async def _customer(self, began: float, at: float, sent: list[Sent]) -> None:
        outcome = await self._order(next(self._orders))
        for _ in range(self._manners.tries_max - 1):
            if outcome is Outcome.FINISHED:
                break
            await self._clock.sleep(self._manners.again_seconds)
            outcome = await self._order(next(self._orders))
        sent.append(Sent(at, self._clock.monotonic() - began - at, outcome))

    async def _order(self, drawn: Drawn) -> Outcome:
        if not self._idle and self._open == CONNECTIONS_MAX:
            return Outcome.FAILED
        connection = self._idle.pop() if self._idle else self._connect()
        patience = self._manners.patience_seconds
        body = msgspec.json.encode(drawn.body)
        request = post(self._address[0], "/v1/orders", body, key=drawn.key, wait_seconds=patience)
        try:
            answer = await connection.send(request, patience + ANSWER_SECONDS)
        except (Unavailable, InDoubt):
            return Outcome.FAILED
        finally:
            self._idle.append(connection)
        if answer.status in REFUSALS:
            return Outcome.REJECTED
        if answer.status >= 400:
            return Outcome.FAILED
        pending = msgspec.json.decode(answer.body, type=Reply).status == "pending"
        return Outcome.PENDING if pending else Outcome.FINISHED

    def _connect(self) -> Connection:
        self._open += 1
        return Connection(*self._address)

    def close(self) -> None:
        for connection in self._idle:
            connection.close()


def counted(sent: Sequence[Sent]) -> dict[str, int]:
    """How many customers had each outcome."""
    return {outcome: count for outcome in Outcome if (count := sum(one.outcome is outcome for one in sent))}


def served_by_second(sent: Sequence[Sent]) -> tuple[int, ...]:
    """How many of those who came in each second were served in time."""
    served = [0] * _seconds(sent)
    for one in sent:
        served[int(one.at)] += one.is_served
    return tuple(served)


def unserved_percent(sent: Sequence[Sent]) -> float:
    """Return the percentage of customers that were not served in time."""
    return round(100 * sum(not one.is_served for one in sent) / len(sent), 1)


def well_after(sent: Sequence[Sent]) -> int | None:
    """The first second from which on nearly everybody is served in time; None when there is none."""
    came = [0] * _seconds(sent)
    for one in sent:
        came[int(one.at)] += 1
    well = [served >= WELL * everybody for served, everybody in zip(served_by_second(sent), came, strict=True)]
    first = next((len(well) - number for number, yes in enumerate(reversed(well)) if not yes), 0)
    return first if first < len(well) else None


def p99_ms(sent: Sequence[Sent], *outcomes: Outcome) -> float:
    """Of those with one of these outcomes."""
    return round(1000 * quantile([one.seconds for one in sent if one.outcome in outcomes], 0.99), 1)


def _seconds(sent: Sequence[Sent]) -> int:
    return int(max((one.at for one in sent), default=0.0)) + 1
