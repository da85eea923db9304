"""What readers of orders get, and what they may ask: ports of the read side, in the readers' words.

Each has one adapter. They are here so that the application and the entrances know neither stores nor peers.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from enum import StrEnum
from typing import Protocol

import msgspec

from libs.eventsourcing.position import START_POSITION
from libs.eventsourcing.store import RecordedEvent
from libs.kernel.money import Money
from services.order.domain import Address, Order, PricedLine

OrderPredicate = Callable[[Order], bool]


class OrderView(msgspec.Struct, frozen=True):
    """An order as its readers see it: everything but the card."""

    order_id: str
    customer_id: str
    status: str
    reason: str
    coordination: str
    lines: tuple[PricedLine, ...]
    total: Money
    ship_to: Address
    placed_at: datetime
    updated_at: datetime
    version: int
    parked_reason: str = ""


def to_order_view(order: Order, parked_reason: str = "") -> OrderView:
    """What readers see of an order that was just folded from its events."""
    return OrderView(
        order_id=order.order_id,
        customer_id=order.customer_id,
        status=order.status.value,
        reason=order.reason,
        coordination=order.coordination,
        lines=order.lines,
        total=order.total,
        ship_to=order.ship_to,
        placed_at=order.placed_at,
        updated_at=order.updated_at,
        version=order.version,
        parked_reason=parked_reason,
    )


class OrderPage(msgspec.Struct, frozen=True):
    """One page of orders, and the key to ask for the next one with; empty at the end."""

    orders: Sequence[OrderView]
    next_before: str


class ProductView(msgspec.Struct, frozen=True):
    """A product as it is shown to who may order it. `available` None: that is not known.

    A stale one is as inventory said last, `age_seconds` ago, or never.
    """

    sku: str
    name: str
    price: Money
    available: int | None
    is_stale: bool = False
    age_seconds: float | None = None


class TimelineEntryKind(StrEnum):
    """Where a line of a timeline is known from."""

    EVENT = "event"  # the order's own events
    LOG = "log"  # its coordinator's log: what was tried, and what came of it
    MESSAGE = "message"  # what the order said and heard of a choreographed checkout
    EFFECT = "effect"  # the service's own record
    UNAVAILABLE = "unavailable"  # the service could not be asked: its part is missing
    PURGED = "purged"  # it was so long ago that this part is not kept any more


class TimelineEntry(msgspec.Struct, frozen=True):
    """`attempt` is 0 where nothing was tried."""

    at: datetime
    service: str
    description: str
    step: str = ""
    attempt: int = 0
    detail: str = ""
    kind: TimelineEntryKind = TimelineEntryKind.EVENT


class HoldInterval(msgspec.Struct, frozen=True):
    """What a service kept from others for the order; `until` is None while it still does."""

    description: str
    service: str
    since: datetime
    wait_until: datetime | None


class ParticipantHistory(msgspec.Struct, frozen=True):
    """One service's part of a timeline: what it did, or that it could not be asked."""

    entries: Sequence[TimelineEntry]
    holds: Sequence[HoldInterval] = ()


class OrderTimeline(msgspec.Struct, frozen=True):
    """`state` is that of the newest saga, else of the choreography, else the order's; an unfinished one waits.

    `trace_id` names the trace of the request that placed the order.
    """

    order_id: str
    trace_id: str
    coordination: str
    state: str
    waits_for: str
    waits_since: datetime | None
    entries: tuple[TimelineEntry, ...]
    holds: tuple[HoldInterval, ...]


class OrderQueries(Protocol):
    """Reads orders: from the view, or folded from their events when that is what was asked."""

    async def get(self, order_id: str, after: int = START_POSITION) -> tuple[OrderView, int]:
        """The order, at least as new as `after`, and the position that it covers. Raises NotFound, Invalid."""
        ...

    async def list_orders(
        self, customer_id: str, limit: int, before: str, after: int = START_POSITION
    ) -> tuple[OrderPage, int]:
        """Orders below `before`, newest first. Raises Invalid, and Unavailable if it cannot catch up with `after`."""
        ...

    async def get_events(self, order_id: str) -> Sequence[RecordedEvent]:
        """Every event of the order, oldest first. Raises NotFound."""
        ...

    async def load(self, order_id: str) -> Order | None:
        """The order as its events add up to now."""
        ...

    async def load_many(self, order_ids: Sequence[str]) -> Mapping[str, Order | None]:
        """Those of these orders that exist, each as its events add up to now; None where they cannot be read here."""
        ...

    async def get_as_of(
        self, order_id: str, *, version: int | None = None, time: datetime | None = None
    ) -> tuple[OrderView, int]:
        """The order as it was, after its first `version` events or at an instant, and the position that it covers.

        Raises NotFound before its time.
        """
        ...


class TimelineReader(Protocol):
    async def get(self, order_id: str) -> tuple[OrderTimeline, int]:
        """One order's story, oldest first, and the position that it covers. Raises NotFound."""
        ...


class AuditTrailReader(Protocol):
    async def fetch(self, order_id: str) -> Sequence[ParticipantHistory]:
        """What every participant did for the order; one that does not answer soon is an entry, not an error."""
        ...


class CatalogueLoader(Protocol):
    async def ensure_loaded(self, skus: Collection[str]) -> None:
        """Returns when each of these is in the catalogue or does not exist. Raises Unavailable when nobody can tell."""
        ...


class ProductAvailability(Protocol):
    async def get(self, sku: str) -> ProductView:
        """The product, stale while inventory is away. Raises NotFound, and Unavailable when nothing is known of it."""
        ...


class OrderSubscription(Protocol):
    async def wait_until(self, predicate: OrderPredicate, version: int) -> Order:
        """The order once `reached` holds for this version of it or a later one.

        Raises TimeoutError when this process waits for nothing any more.
        """
        ...


class OrderSubscriptions(Protocol):
    def subscribe(self, order_id: str, *, is_new: bool = False) -> AbstractContextManager[OrderSubscription]:
        """What becomes of an order; enter before the request whose outcome is waited for.

        `is_new`: that request places it, so no other process can know of it yet.
        """
        ...
