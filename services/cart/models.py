"""The tables of the cart service."""

from datetime import datetime
from typing import Any

from sqlalchemy import BigInteger, DateTime, Index, Text, false, func
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, registry


class Base(DeclarativeBase):
    registry = registry(type_annotation_map={str: Text(collation="C")})


class CartRow(Base):
    """A customer's cart. `state` is a `cart.domain.Cart`, or only its summary if `is_expired`."""

    __tablename__ = "carts"
    __table_args__ = (Index("carts_by_age", "is_expired", "edited_at"),)

    customer_id: Mapped[str] = mapped_column(primary_key=True)
    cart_id: Mapped[str] = mapped_column(primary_key=True)
    state: Mapped[dict[str, Any]] = mapped_column(JSONB)
    edited_at: Mapped[datetime] = mapped_column(DateTime(timezone=True), server_default=func.now())
    is_expired: Mapped[bool] = mapped_column(server_default=false())


class CurrentCartRow(Base):
    """The id of a customer's current cart.

    Attributes:
        earlier_carts: The ids of ordered carts whose items may still return. A cart's value is true once the edits
            that its order lacks have moved to a later cart.
        staged_edits: The accepted `cart.domain.Edit`s that the store may lack.
        revision: The number of times that edits were staged, or the other columns changed.
    """

    __tablename__ = "current_carts"

    customer_id: Mapped[str] = mapped_column(primary_key=True)
    cart_id: Mapped[str]
    earlier_carts: Mapped[dict[str, bool]] = mapped_column(JSONB)
    staged_edits: Mapped[list[dict[str, Any]]] = mapped_column(JSONB, server_default="[]")
    revision: Mapped[int] = mapped_column(BigInteger, server_default="0")
