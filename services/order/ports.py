"""Ports of the order service's write side: the repositories and the unit of work.

Each port has one adapter, for PostgreSQL. The ports keep the business rules and the SQL in separate modules.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import datetime
from typing import Any, Protocol

import msgspec
from opentelemetry.context import Context

from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.saga.log import LogAppendRequest
from order.choreography import ChoreographyStage
from order.domain import Order, OrderEvent
from order.saga import CancellationSagaInput, CheckoutSagaInput
from shop.money import Money


class OrderStreamAppend(msgspec.Struct, frozen=True):
    """Events to append to one order's history in the event store.

    `version` is the order's expected current version, which detects concurrent writes. `after` is the order with the
    events applied.
    """

    after: Order
    version: int
    events: tuple[OrderEvent, ...]
    traceparent: str = ""


class NewSaga(msgspec.Struct, frozen=True):
    """A saga to store in the current database transaction and to run after the commit."""

    saga_id: str
    saga: str
    input: CheckoutSagaInput | CancellationSagaInput
    traceparent: str
    trace_context: Context | None = None


class NewChoreography(msgspec.Struct, frozen=True):
    """A new choreographed checkout to register, so that its deadline is monitored."""

    order_id: str
    traceparent: str
    at: datetime


class ChoreographyTransition(msgspec.Struct, frozen=True):
    """A stage change of a choreographed checkout. `event` names the checkout event that it publishes, if any."""

    order_id: str
    stage: ChoreographyStage
    event: str = ""


class ConsumedCheckoutEvent(msgspec.Struct, frozen=True):
    """A consumed event of a choreographed checkout, with a short detail such as an error code or payment id."""

    order_id: str
    event: str
    detail: str


class StalledCheckout(msgspec.Struct, frozen=True):
    """A choreographed checkout that made no progress before its deadline."""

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
    """A product as published by the inventory service. `revision` increases with each change."""

    @property
    def sku(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def price(self) -> Price: ...
    @property
    def revision(self) -> int: ...


class OrderRepository(Protocol):
    """Repository that stores each order as a stream of events."""

    async def load(self, order_ids: Collection[str]) -> Mapping[str, Order]:
        """Rebuild orders from their events and return them by id. Unknown ids are omitted."""
        ...

    async def find_unreadable(self, order_ids: Collection[str]) -> Collection[str]:
        """Return those of `order_ids` whose stored order events this replica cannot decode."""
        ...

    async def append(self, appends: Sequence[OrderStreamAppend]) -> Sequence[Order | None]:
        """Append events to the orders' histories in the event store, and add their integration events to the outbox.

        Returns the stored order for each append, or None if it had a version conflict.
        """
        ...


class CatalogueRepository(Protocol):
    """Repository for the local copy of inventory's product catalogue."""

    async def get_prices(self, skus: Collection[str]) -> Mapping[str, Money]:
        """Return product prices by SKU. Unknown SKUs are omitted."""
        ...

    async def upsert(self, products: Collection[ListedProduct]) -> None:
        """Insert or update products, keeping the newest revision of each. Each SKU may appear only once."""
        ...


class SagaRepository(Protocol):
    async def append_log(self, log_appends: Sequence[LogAppendRequest]) -> None:
        """Append entries to saga logs. Raises `LogConflictError` if another replica has taken over a saga."""
        ...

    async def start(self, starts: Sequence[NewSaga]) -> None:
        """Store new sagas in the current transaction. They start running after the commit."""
        ...


class ChoreographyRepository(Protocol):
    async def start(self, starts: Sequence[NewChoreography]) -> None:
        """Register new choreographed checkouts with a deadline, so that a stall is detected."""
        ...

    async def lock(self, order_ids: Collection[str]) -> None:
        """Lock the rows that track the orders' choreographed checkouts until the database transaction ends."""
        ...

    async def update_stages(self, transitions: Sequence[ChoreographyTransition]) -> None:
        """Store the new stages of choreographed checkouts and reset their deadlines."""
        ...

    async def record_events(self, events: Sequence[ConsumedCheckoutEvent]) -> None:
        """Lock choreographed checkouts, log the event consumed for each (at most one) and reset their deadlines."""
        ...

    async def lock_stalled(self, limit: int) -> Sequence[StalledCheckout]:
        """Lock and return up to `limit` choreographed checkouts whose deadline has passed, most overdue first."""
        ...

    async def park(self, reasons: Sequence[tuple[str, str]]) -> None:
        """Mark choreographed checkouts as parked (waiting for an operator), given as (order id, reason) pairs."""
        ...


class UnitOfWork(Protocol):
    """The repositories of one database transaction, whose writes commit or roll back together."""

    @property
    def orders(self) -> OrderRepository: ...
    @property
    def catalogue(self) -> CatalogueRepository: ...
    @property
    def sagas(self) -> SagaRepository: ...
    @property
    def choreographies(self) -> ChoreographyRepository: ...
    @property
    def barrier(self) -> IdempotencyBarrier: ...


class UnitOfWorkFactory(Protocol):
    def open(self) -> AbstractAsyncContextManager[UnitOfWork]:
        """Begin a unit of work that commits and notifies the commit listeners if the block exits without an error."""
        ...

    def join(self, connection: Any) -> UnitOfWork:
        """Create a unit of work in the caller's transaction. Call `notify_committed` after the commit."""
        ...

    def notify_committed(self, uow: Any) -> None:
        """Pass the changes of a unit of work to the commit listeners, once the caller has committed its transaction.

        Only a unit of work from `join` needs this call.
        """
        ...

    async def has_stalled_checkouts(self) -> bool:
        """Return True if the deadline of any choreographed checkout has passed."""
        ...
