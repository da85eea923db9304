"""Types and ports of the order service's read side (CQRS).

Each port has one adapter. The ports keep the application service and the APIs independent of the database and of other
services. See docs/patterns.md.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from datetime import datetime
from enum import StrEnum
from typing import Protocol

import msgspec

from dockyard.eventsourcing.position import START_POSITION
from dockyard.eventsourcing.store import StoredEvent
from order.domain import Address, Order, PricedLine
from shop.money import Money

OrderPredicate = Callable[[Order], bool]


class OrderView(msgspec.Struct, frozen=True):
    """An order as the API returns it, without the card token."""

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
    """Convert an order aggregate to the representation that the API returns."""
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
    """A page of orders. `next_before` is the cursor of the next page, or "" on the last page."""

    orders: Sequence[OrderView]
    next_before: str


class ProductAvailabilityView(msgspec.Struct, frozen=True):
    """A product with its price and available stock, as shown to customers.

    Attributes:
        available: The number of units that can be ordered, or None if unknown.
        is_stale: True if the data comes from the cache because inventory is unavailable.
        age_seconds: The age of the cached stock level. None if the data is fresh or no stock level is cached.
    """

    sku: str
    name: str
    price: Money
    available: int | None
    is_stale: bool = False
    age_seconds: float | None = None


class TimelineEntryKind(StrEnum):
    """Enum of the sources of an entry in an order's timeline, such as the order's events or the saga log."""

    EVENT = "event"  # The order's event stream.
    LOG = "log"  # The saga log: attempts and their results.
    MESSAGE = "message"  # An event published or consumed in a choreographed checkout.
    EFFECT = "effect"  # A participant's audit trail.
    UNAVAILABLE = "unavailable"  # Placeholder: the participant's audit trail could not be fetched.
    PURGED = "purged"  # Placeholder: the records were deleted after their retention period.


class TimelineEntry(msgspec.Struct, frozen=True):
    """One entry in an order's timeline. `attempt` is 0 unless the entry describes an attempt at a saga step."""

    at: datetime
    service: str
    description: str
    step: str = ""
    attempt: int = 0
    detail: str = ""
    kind: TimelineEntryKind = TimelineEntryKind.EVENT


class HoldInterval(msgspec.Struct, frozen=True):
    """A period in which a participant held a resource for an order. Its end is None while it is still held."""

    description: str
    service: str
    since: datetime
    until: datetime | None


class ParticipantTimeline(msgspec.Struct, frozen=True):
    """One participant's part of an order's timeline: what it did, and when it held resources for the order.

    A placeholder entry stands for records that are unavailable or purged.
    """

    entries: Sequence[TimelineEntry]
    holds: Sequence[HoldInterval] = ()


class OrderTimeline(msgspec.Struct, frozen=True):
    """The chronological record of an order across all services, with its current progress.

    Attributes:
        trace_id: The trace of the request that placed the order.
        state: The state of the newest saga, or of the choreography. Derived from the order if there is neither.
        waits_for: A description of what an unfinished transaction is waiting for, or "".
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
    """Queries that read orders from the read model or rebuild them from the event store."""

    async def get(self, order_id: str, after: int = START_POSITION) -> tuple[OrderView, int]:
        """Return an order that is at least as new as event store position `after`, and the position it reflects.

        Raises:
            NotFoundError: If the order does not exist.
            InvalidRequestError: If `after` is not a valid position.
        """
        ...

    async def list_orders(
        self, customer_id: str, limit: int, before: str, after: int = START_POSITION
    ) -> tuple[OrderPage, int]:
        """Return a page of orders with ids less than `before`, newest first, and the read model's position.

        An empty `customer_id` selects all customers, and an empty `before` selects the first page.

        Raises:
            InvalidRequestError: If `after` is not a valid position.
            UnavailableError: If the read model does not reach position `after` in time.
        """
        ...

    async def get_events(self, order_id: str) -> Sequence[StoredEvent]:
        """Return all stored events of an order, oldest first, or raise `NotFoundError`."""
        ...

    async def load(self, order_id: str) -> Order | None:
        """Rebuild an order from its events, or return None if it does not exist."""
        ...

    async def load_many(self, order_ids: Sequence[str]) -> Mapping[str, Order | None]:
        """Rebuild orders from their events, by id. Unknown ids are omitted and unreadable orders map to None."""
        ...

    async def get_as_of(
        self, order_id: str, *, version: int | None = None, time: datetime | None = None
    ) -> tuple[OrderView, int]:
        """Return an order as it was at a past version or time, and the position of the last event applied.

        Raises:
            NotFoundError: If the order did not exist at that point.
        """
        ...


class TimelineReader(Protocol):
    async def get(self, order_id: str) -> tuple[OrderTimeline, int]:
        """Return an order's timeline across all services and its last event's position, or raise `NotFoundError`."""
        ...


class AuditTrailReader(Protocol):
    async def fetch(self, order_id: str) -> Sequence[ParticipantTimeline]:
        """Fetch each participant's history for an order. A failure or timeout yields a placeholder entry."""
        ...


class CatalogueLoader(Protocol):
    async def ensure_loaded(self, skus: Collection[str]) -> None:
        """Fetch from inventory any products in `skus` that are missing from the local catalogue, and store them.

        SKUs that inventory does not know are ignored.

        Raises:
            UnavailableError: If a product is missing and inventory does not respond.
        """
        ...


class ProductAvailabilityReader(Protocol):
    async def get(self, sku: str) -> ProductAvailabilityView:
        """Return a product with its available stock, from the cache if inventory is unavailable.

        Raises:
            NotFoundError: If inventory has no such product.
            UnavailableError: If inventory is unavailable and the product is not cached.
        """
        ...


class OrderSubscription(Protocol):
    async def wait_until(self, predicate: OrderPredicate, version: int) -> Order:
        """Wait until the order has at least `version` and satisfies `predicate`, and return it.

        Raises:
            TimeoutError: If the replica is shutting down.
        """
        ...


class OrderSubscriptionSource(Protocol):
    def subscribe(self, order_id: str, *, is_new: bool = False) -> AbstractContextManager[OrderSubscription]:
        """Return a context manager that subscribes to an order's updates.

        To miss no update, enter it before submitting the command that changes the order. Set `is_new` if that command
        places the order, so that no other replica can have updates for it yet.
        """
        ...
