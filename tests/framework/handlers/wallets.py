"""The tables and models of the tests of lost updates."""

from typing import Any

from sqlalchemy import ForeignKey, PickleType
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

SEED_SQL = (
    "CREATE TABLE wallets (id int PRIMARY KEY, balance int, reserved int, tags jsonb, rate float, owner bytea)",
    "INSERT INTO wallets VALUES (1, 10, 0, '[]', 'NaN')",
    "CREATE TABLE savings AS SELECT 1 AS id, 0 AS bonus",
    "CREATE TABLE cards AS SELECT 1 AS id, 1 AS wallet_id, 0 AS uses",
)


class Base(DeclarativeBase):
    pass


class Card(Base):
    __tablename__ = "cards"

    id: Mapped[int] = mapped_column(primary_key=True)
    wallet_id: Mapped[int] = mapped_column(ForeignKey("wallets.id"))
    uses: Mapped[int]


class Wallet(Base):
    __tablename__ = "wallets"

    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]
    reserved: Mapped[int]
    tags: Mapped[list[str]] = mapped_column(JSONB)
    rate: Mapped[float]
    owner: Mapped[Any] = mapped_column(PickleType)
    cards: Mapped[list[Card]] = relationship(cascade="all, delete-orphan", lazy="selectin")


class Savings(Wallet):
    __tablename__ = "savings"

    id: Mapped[int] = mapped_column(ForeignKey("wallets.id"), primary_key=True)
    bonus: Mapped[int]
