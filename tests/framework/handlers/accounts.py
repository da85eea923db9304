"""The tables and models of the tests of row locks."""

from sqlalchemy import ForeignKey
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

SEED_SQL = (
    "CREATE TABLE accounts AS SELECT 1 AS id, 100 AS balance, 0 AS credit, '[]'::jsonb AS tags",
    "CREATE TABLE invoices AS SELECT generate_series(1, 2) AS id, 1 AS account_id, 0 AS amount",
)

DEPOSIT = "UPDATE accounts SET balance = balance + 100"
BALANCE = "SELECT balance FROM accounts"


class Base(DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "accounts"

    id: Mapped[int] = mapped_column(primary_key=True)
    balance: Mapped[int]
    credit: Mapped[int] = mapped_column(deferred=True)
    tags: Mapped[list[str]] = mapped_column(JSONB)
    invoices: Mapped[list[Invoice]] = relationship(back_populates="account")


class Invoice(Base):
    __tablename__ = "invoices"

    id: Mapped[int] = mapped_column(primary_key=True)
    account_id: Mapped[int] = mapped_column(ForeignKey("accounts.id"))
    amount: Mapped[int]
    account: Mapped[Account] = relationship(
        back_populates="invoices", innerjoin=True, distinct_target_key=False
    )
