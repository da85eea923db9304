"""The tables of the inventory service."""

from datetime import datetime
from typing import Any

from sqlalchemy import BigInteger, CheckConstraint, DateTime, Text, func
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from shop.money import Money


class Base(DeclarativeBase):
    type_annotation_map = {  # noqa: RUF012
        str: Text(collation="C"),
        int: BigInteger,
        datetime: DateTime(timezone=True),
    }


class Product(Base):
    """A product with its price and stock counters. Held units count as reserved, not as on hand."""

    __tablename__ = "products"
    __table_args__ = (
        CheckConstraint("price_minor >= 0", name="products_price_not_negative"),
        CheckConstraint("least(on_hand, reserved, sold) >= 0", name="products_stock_not_negative"),
        CheckConstraint("on_hand + reserved + sold = received", name="products_stock_balanced"),
    )

    sku: Mapped[str] = mapped_column(primary_key=True)
    name: Mapped[str]
    price_minor: Mapped[int]
    currency: Mapped[str]
    on_hand: Mapped[int]
    reserved: Mapped[int] = mapped_column(default=0)
    sold: Mapped[int] = mapped_column(default=0)
    received: Mapped[int]
    # Increases with every change of name or price.
    revision: Mapped[int] = mapped_column(default=1)

    @property
    def price(self) -> Money:
        return Money(self.price_minor, self.currency)


class Deduction(Base):
    """The stock that one distributed transaction, such as an order, has deducted, holds or has returned."""

    __tablename__ = "deductions"
    __table_args__ = (
        CheckConstraint(
            "status IN ('held', 'deducted', 'restocked')", name="deductions_status_check"
        ),
    )

    transaction_id: Mapped[str] = mapped_column(primary_key=True)
    # Objects with the keys "sku" and "quantity".
    lines: Mapped[list[dict[str, Any]]] = mapped_column(JSONB)
    status: Mapped[str]
    deducted_at: Mapped[datetime] = mapped_column(server_default=func.now())
