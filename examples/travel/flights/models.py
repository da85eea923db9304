"""The tables of the flights service."""

from sqlalchemy import ForeignKey
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column


class Base(DeclarativeBase):
    pass


class Flight(Base):
    __tablename__ = "flights"
    id: Mapped[str] = mapped_column(primary_key=True)
    price: Mapped[int]
    seats: Mapped[int]
    booked: Mapped[int] = mapped_column(default=0)


class Booking(Base):
    __tablename__ = "bookings"
    id: Mapped[str] = mapped_column(primary_key=True)
    trip_id: Mapped[str] = mapped_column(index=True)
    flight_id: Mapped[str] = mapped_column(ForeignKey("flights.id"))
    seats: Mapped[int]
    status: Mapped[str]  # held, confirmed or cancelled
    ticket: Mapped[str | None]
