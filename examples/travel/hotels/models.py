"""The tables of the hotels service."""

from sqlalchemy import ForeignKey
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column


class Base(DeclarativeBase):
    pass


class Hotel(Base):
    __tablename__ = "hotels"
    id: Mapped[str] = mapped_column(primary_key=True)
    price: Mapped[int]
    rooms: Mapped[int]
    booked: Mapped[int] = mapped_column(default=0)


class Booking(Base):
    __tablename__ = "bookings"
    id: Mapped[str] = mapped_column(primary_key=True)
    trip_id: Mapped[str]
    hotel_id: Mapped[str] = mapped_column(ForeignKey("hotels.id"))
    rooms: Mapped[int]
    status: Mapped[str]  # held, confirmed or cancelled
