"""The tables of the shipping service."""

from datetime import date, datetime

from sqlalchemy import (
    CheckConstraint,
    DateTime,
    ForeignKey,
    ForeignKeyConstraint,
    Index,
    Text,
    text,
)
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, registry, relationship


class Base(DeclarativeBase):
    registry = registry(
        type_annotation_map={str: Text(collation="C"), datetime: DateTime(timezone=True)}
    )


class Carrier(Base):
    __tablename__ = "carriers"

    carrier_id: Mapped[str] = mapped_column(primary_key=True)
    name: Mapped[str]
    zones: Mapped[list[CarrierZone]] = relationship(order_by="CarrierZone.zone", lazy="selectin")


class CarrierZone(Base):
    """A country that a carrier serves, with the capacity that each new day starts with."""

    __tablename__ = "carrier_zones"
    __table_args__ = (CheckConstraint("parcels_per_day >= 0"),)

    carrier_id: Mapped[str] = mapped_column(ForeignKey(Carrier.carrier_id), primary_key=True)
    zone: Mapped[str] = mapped_column(primary_key=True)
    parcels_per_day: Mapped[int]


class CapacityDay(Base):
    """The number of parcels that a carrier can take to one zone on one day, and how many of them are booked."""

    __tablename__ = "capacity_days"
    __table_args__ = (
        ForeignKeyConstraint(["carrier_id", "zone"], [CarrierZone.carrier_id, CarrierZone.zone]),
        CheckConstraint("booked >= 0"),
        CheckConstraint("booked <= capacity", name="capacity_days_not_overbooked"),
    )

    carrier_id: Mapped[str] = mapped_column(primary_key=True)
    zone: Mapped[str] = mapped_column(primary_key=True)
    ship_date: Mapped[date] = mapped_column(primary_key=True)
    booked: Mapped[int]
    capacity: Mapped[int]


class Shipment(Base):
    """The shipment of one distributed transaction, such as an order. `status` is a `ShipmentStatus`.

    `address` is empty after an erasure.
    """

    __tablename__ = "shipments"
    __table_args__ = (
        CheckConstraint("status IN ('held', 'booked', 'released', 'dispatched', 'cancelled')"),
        # Has only the shipments that wait for dispatch, so it stays small however many have left.
        Index(
            "shipments_waiting",
            "ship_date",
            "shipment_id",
            postgresql_where=text("status = 'released'"),
        ),
    )

    shipment_id: Mapped[str] = mapped_column(primary_key=True)
    transaction_id: Mapped[str] = mapped_column(unique=True)
    carrier_id: Mapped[str]
    zone: Mapped[str]
    ship_date: Mapped[date]
    parcels: Mapped[int]
    address: Mapped[dict[str, str]] = mapped_column(JSONB)
    status: Mapped[str]
    label: Mapped[str]
    booked_at: Mapped[datetime]
