"""The read model of the trips service. The framework creates the tables for events and sagas."""

from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column


class Base(DeclarativeBase):
    pass


class TripRow(Base):
    __tablename__ = "trip_list"
    id: Mapped[str] = mapped_column(primary_key=True)
    traveller: Mapped[str] = mapped_column(index=True)
    status: Mapped[str]
    price: Mapped[int | None]
    reason: Mapped[str | None]
