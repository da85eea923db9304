"""What the order service's handlers need from the world, in their own words.

Each has one adapter, on PostgreSQL. They are here so that rules can be read without SQL, and SQL without
the rules.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import datetime
from typing import Any, Protocol

import msgspec
from opentelemetry.context import Context

from libs.kernel.money import Money
from libs.participant.barrier import Barrier
from libs.saga.log import LogAppend
from services.order.choreography import ChoreographyStage
from services.order.domain import Order, OrderEvent
from services.order.saga import CancellationInput, CheckoutInput


class OrderAppend(msgspec.Struct, frozen=True):
    """Events that follow `version` events already in the order's stream, and the order they make."""

    after: Order
    version: int
    events: tuple[OrderEvent, ...]
    traceparent: str = ""


class SagaStart(msgspec.Struct, frozen=True):
    """A saga to run once the transaction that decided on it has committed."""

    saga_id: str
    saga: str
    input: CheckoutInput | CancellationInput
    traceparent: str
    trace_context: Context | None = None


class ChoreographyStart(msgspec.Struct, frozen=True):
    """A choreographed checkout that begins with this transaction; nobody runs it, somebody watches its deadline."""

    order_id: str
    traceparent: str
    at: datetime


class ChoreographyTransition(msgspec.Struct, frozen=True):
    """Where its order's own event took a choreographed checkout; an `event` that the others are told of, or none."""

    order_id: str
    stage: ChoreographyStage
    event: str = ""


class ObservedEvent(msgspec.Struct, frozen=True):
    """An event that shows that a choreographed checkout moves, and what it says in a word."""

    order_id: str
    event: str
    detail: str


class StalledCheckout(msgspec.Struct, frozen=True):
    """A choreographed checkout that stood still for too long."""

    order_id: str
    stage: ChoreographyStage
    last_event: str
    traceparent: str


class Price(Protocol):
    @property
    def minor_units(self) -> int: ...
    @property
    def currency(self) -> str: ...


class ListedProduct(Protocol):
    """A product as inventory tells of it. `revision` counts its changes."""

    @property
    def sku(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def price(self) -> Price: ...
    @property
    def revision(self) -> int: ...


class OrderRepository(Protocol):
    """The event streams of orders."""

    async def load(self, order_ids: Collection[str]) -> Mapping[str, Order]:
        """Each existing order as its events add up to now."""
        ...

    async def find_unreadable(self, order_ids: Collection[str]) -> Collection[str]:
        """Those of these orders whose events this process does not know."""
        ...

    async def append(self, appends: Sequence[OrderAppend]) -> Sequence[Order | None]:
        """Adds events, and tells the world through the outbox: the orders as stored, None where another was faster."""
        ...


class CatalogueRepository(Protocol):
    """The local copy of inventory's products."""

    async def get_prices(self, skus: Collection[str]) -> Mapping[str, Money]:
        """The price of each product that is known."""
        ...

    async def upsert(self, products: Collection[ListedProduct]) -> None:
        """Writes down products, each at most once; of each the newest revision stays."""
        ...


class SagaRepository(Protocol):
    async def append_log(self, log_appends: Sequence[LogAppend]) -> None:
        """Add lines to the saga log. Raises LogConflictError if another coordinator has taken over a saga."""
        ...

    async def start(self, starts: Sequence[SagaStart]) -> None:
        """Records the sagas in this transaction and runs them after its commit."""
        ...


class ChoreographyRepository(Protocol):
    async def start(self, starts: Sequence[ChoreographyStart]) -> None:
        """Notes them, so that one that stalls is found."""
        ...

    async def lock(self, order_ids: Collection[str]) -> None:
        """From here on nobody else changes these orders, until this transaction has ended."""
        ...

    async def update_stages(self, transitions: Sequence[ChoreographyTransition]) -> None:
        """Notes where they are now, with a new deadline."""
        ...

    async def record_events(self, events: Sequence[ObservedEvent]) -> None:
        """Notes what was heard, one event of an order at most; locks what it is about."""
        ...

    async def lock_stalled(self, limit: int) -> Sequence[StalledCheckout]:
        """Locks those whose deadline has passed, longest ago first."""
        ...

    async def park(self, reasons: Sequence[tuple[str, str]]) -> None:
        """Leaves each of these orders' checkouts to an operator, for this reason."""
        ...


class UnitOfWork(Protocol):
    """One transaction: everything done through it commits together or not at all."""

    @property
    def orders(self) -> OrderRepository: ...
    @property
    def catalogue(self) -> CatalogueRepository: ...
    @property
    def sagas(self) -> SagaRepository: ...
    @property
    def choreographies(self) -> ChoreographyRepository: ...
    @property
    def barrier(self) -> Barrier: ...


class UnitOfWorkFactory(Protocol):
    def open(self) -> AbstractAsyncContextManager[UnitOfWork]:
        """Begins a transaction; leaving without an error commits it, and tells whoever acts on what it did."""
        ...

    def join(self, connection: Any) -> UnitOfWork:
        """The tables of a transaction that somebody else began and commits; then `tell` is to be called."""
        ...

    def notify_committed(self, uow: Any) -> None:
        """Tells whoever acts on it what a transaction that was joined has done; to be called once it is committed."""
        ...

    async def has_stalled_checkouts(self) -> bool:
        """Whether the deadline of a choreographed checkout has passed. Raises Unavailable."""
        ...
