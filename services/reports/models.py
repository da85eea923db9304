"""The tables of the reports service. All are derived from the orders' history, and name no customer."""

from datetime import date
from decimal import Decimal
from typing import Any

from sqlalchemy import BigInteger, Numeric, Text
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, registry


class Base(DeclarativeBase):
    # Revenue has no upper limit, because an overflow would stop the projection.
    registry = registry(
        type_annotation_map={str: Text(collation="C"), int: BigInteger, Decimal: Numeric}
    )


class OpenOrder(Base):
    """An order that may still become a sale, or stop being one. `sale` is a `Sale`."""

    __tablename__ = "open_orders"

    order_id: Mapped[str] = mapped_column(primary_key=True)
    sale: Mapped[dict[str, Any]] = mapped_column(JSONB)


class DailySales(Base):
    __tablename__ = "daily_sales"

    day: Mapped[date] = mapped_column(primary_key=True)
    currency: Mapped[str] = mapped_column(primary_key=True)
    orders: Mapped[int]
    revenue_minor: Mapped[Decimal]


class ProductSales(Base):
    __tablename__ = "product_sales"

    day: Mapped[date] = mapped_column(primary_key=True)
    currency: Mapped[str] = mapped_column(primary_key=True)
    sku: Mapped[str] = mapped_column(primary_key=True)
    units: Mapped[int]
    revenue_minor: Mapped[Decimal]
