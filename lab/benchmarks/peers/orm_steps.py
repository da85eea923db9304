"""The checkout's steps with SQLAlchemy models, as an application usually has them. All engines run this code.

The steps are not idempotent, so the service that runs them must detect a repeated request. This module also runs in
the environment of Restate and DBOS, so it cannot import Dockyard.
"""

from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

# The number of rows that `checkout_steps.DDL` puts in the stock.
SKU_COUNT = 1000


class Base(DeclarativeBase):
    pass


class Stock(Base):
    __tablename__ = "stock"

    sku: Mapped[int] = mapped_column(primary_key=True)
    reserved: Mapped[int]


class Effect:
    """The columns of the row that a step adds, and that its compensation deactivates."""

    order_id: Mapped[int] = mapped_column(primary_key=True)
    is_active: Mapped[bool]


class Reservation(Effect, Base):
    __tablename__ = "reservations"


class Payment(Effect, Base):
    __tablename__ = "payments"


class Shipment(Effect, Base):
    __tablename__ = "shipments"


class Order(Effect, Base):
    __tablename__ = "orders"


async def reserve(session: AsyncSession, number: int) -> None:
    stock = await session.get_one(Stock, number % SKU_COUNT, with_for_update=True)
    stock.reserved += 1

    session.add(Reservation(order_id=number, is_active=True))


async def release(session: AsyncSession, number: int) -> None:
    stock = await session.get_one(Stock, number % SKU_COUNT, with_for_update=True)
    stock.reserved -= 1

    reservation = await session.get_one(Reservation, number, with_for_update=True)
    reservation.is_active = False


async def authorize(session: AsyncSession, number: int) -> None:
    session.add(Payment(order_id=number, is_active=True))


async def void(session: AsyncSession, number: int) -> None:
    payment = await session.get_one(Payment, number, with_for_update=True)
    payment.is_active = False


async def ship(session: AsyncSession, number: int) -> None:
    session.add(Shipment(order_id=number, is_active=True))


async def confirm(session: AsyncSession, number: int) -> None:
    session.add(Order(order_id=number, is_active=True))


ORM_STEPS = {step.__name__: step for step in (reserve, release, authorize, void, ship, confirm)}
