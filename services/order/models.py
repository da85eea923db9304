"""The order service's own tables. The orders themselves are events in the framework's event store."""

from datetime import datetime
from typing import Any, ClassVar

from sqlalchemy import BigInteger, DateTime, Index, Text, text
from sqlalchemy.dialects.postgresql import ARRAY, JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from shop.money import Money


class Base(DeclarativeBase):
    type_annotation_map: ClassVar[dict[Any, Any]] = {
        str: Text(collation="C"),
        datetime: DateTime(timezone=True),
    }


class OrderRow(Base):
    """An order in the read model. Only its projection and an erasure write this table."""

    __tablename__ = "order_view"
    __table_args__ = (
        # Order ids sort by time: newest first is a backward scan of this index or of the primary key.
        Index("order_view_by_customer", "customer_id", "order_id"),
        # For the lists by status and by date.
        Index("order_view_by_status", "status", "placed_at", "order_id"),
        Index("order_view_by_time", "placed_at", "order_id"),
        # The predicate uses only a column that never changes, which keeps updates cheap.
        Index("order_view_naive", "order_id", postgresql_where=text("coordination = 'naive'")),
    )

    order_id: Mapped[str] = mapped_column(primary_key=True)
    customer_id: Mapped[str]
    status: Mapped[str]
    reason: Mapped[str]
    coordination: Mapped[str]
    lines: Mapped[list[dict[str, Any]]] = mapped_column(JSONB)
    total_minor: Mapped[int] = mapped_column(BigInteger)
    currency: Mapped[str]
    ship_to: Mapped[dict[str, str] | None] = mapped_column(JSONB(none_as_null=True))
    placed_at: Mapped[datetime]
    updated_at: Mapped[datetime]
    version: Mapped[int]
    payment_confirmation: Mapped[dict[str, str] | None] = mapped_column(JSONB(none_as_null=True))

    @property
    def total(self) -> Money:
        return Money(self.total_minor, self.currency)


class CustomerRow(Base):
    """A customer's unfinished orders and recent failures. `order.limits.customers` reads and writes this table."""

    __tablename__ = "customers"

    customer_id: Mapped[str] = mapped_column(primary_key=True)
    open_orders: Mapped[dict[str, int]] = mapped_column(JSONB, server_default="{}")
    failure_expiries: Mapped[list[datetime]] = mapped_column(
        ARRAY(DateTime(timezone=True)), server_default="{}"
    )
    # Set while the customer is being erased.
    erasure_id: Mapped[str | None]


class Erasure(Base):
    """The record of a customer's erasure. `saga_id` is its latest saga, and `requested_by` a token's subject."""

    __tablename__ = "erasures"

    erasure_id: Mapped[str] = mapped_column(primary_key=True)
    saga_id: Mapped[str]
    customer_id: Mapped[str]
    requested_by: Mapped[str]
    requested_at: Mapped[datetime]
    completed_at: Mapped[datetime | None]
    plain_events: Mapped[int] = mapped_column(server_default="0")


class Product(Base):
    """The local copy of one of inventory's products, with its stock level as last seen at `available_at`."""

    __tablename__ = "catalogue"

    sku: Mapped[str] = mapped_column(primary_key=True)
    name: Mapped[str]
    price_minor: Mapped[int] = mapped_column(BigInteger)
    currency: Mapped[str]
    revision: Mapped[int] = mapped_column(BigInteger)
    available: Mapped[int | None] = mapped_column(BigInteger)
    available_at: Mapped[datetime | None]
