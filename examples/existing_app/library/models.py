"""The application's own tables."""

from sqlalchemy import ForeignKey
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column


class Base(DeclarativeBase):
    pass


class Book(Base):
    __tablename__ = "books"

    title: Mapped[str] = mapped_column(primary_key=True)
    copies: Mapped[int]


class Loan(Base):
    __tablename__ = "loans"

    id: Mapped[int] = mapped_column(primary_key=True)
    title: Mapped[str] = mapped_column(ForeignKey("books.title"))
    member: Mapped[str]
    status: Mapped[str] = mapped_column(default="requested")


class Event(Base):
    """A line of the library's journal. Dockyard has a table with the same name, in its own schema."""

    __tablename__ = "events"

    id: Mapped[int] = mapped_column(primary_key=True)
    text: Mapped[str]
