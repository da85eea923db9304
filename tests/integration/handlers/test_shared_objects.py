"""Tests that a handler in a group sees a prefetched row as the database would return it, whatever earlier ones did."""

import enum
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import Any

import pytest
from sqlalchemy import Computed, Enum, ForeignKey, Numeric, PickleType, event, func, select, text, update
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, aliased, column_property, mapped_column, relationship
from sqlalchemy.orm.attributes import flag_modified

from dockyard import RejectedError, Service, Transaction
from tests.conftest import DatabaseFactory
from tests.running_service import describe, run_service, together

SEED_SQL = (
    "CREATE TABLE shows (id int PRIMARY KEY, sold int, price numeric(10, 2), status text)",
    "CREATE TABLE halls (id int PRIMARY KEY, seats jsonb)",
    "CREATE TABLE tills (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED)",
    "CREATE TABLE posters (id int PRIMARY KEY, n int, version int)",
    "INSERT INTO shows VALUES (1, 0, 1, 'open')",
    "INSERT INTO halls VALUES (1, '[]')",
    "INSERT INTO tills VALUES (1, 0)",
    "INSERT INTO posters VALUES (1, 0, 1)",
    "ALTER TABLE tills ADD FOREIGN KEY (id) REFERENCES shows ON DELETE CASCADE",
    "CREATE TABLE casts AS SELECT 1 AS id",
    "CREATE TABLE actors (id serial, cast_id int, fee int)",
    "INSERT INTO actors (cast_id, fee) VALUES (1, 0)",
    "CREATE TABLE reviews (id serial, author text)",
    "CREATE TABLE props AS SELECT 1 AS id, NULL::bytea AS label",
    "CREATE TABLE scripts AS SELECT 1 AS id, 0 AS pages, 0 AS edits",
)
TABLES = ("shows", "halls", "tills", "posters", "actors", "reviews", "props", "scripts")
AUTHOR = ContextVar("author", default="nobody")


class Status(enum.Enum):
    open = enum.auto()
    paid = enum.auto()


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)


class Show(Base):
    __tablename__ = "shows"

    sold: Mapped[int]
    price: Mapped[Decimal] = mapped_column(Numeric(10, 2))
    status: Mapped[Any] = mapped_column(Enum(Status, native_enum=False))

    @cached_property
    def is_full(self) -> bool:
        return self.sold >= 2


class Hall(Base):
    __tablename__ = "halls"

    seats: Mapped[list[str]] = mapped_column(JSONB)


class Till(Base):
    __tablename__ = "tills"

    n: Mapped[int]
    twice: Mapped[int] = mapped_column(Computed("n * 2"))


class Poster(Base):
    __tablename__ = "posters"

    n: Mapped[int]
    version: Mapped[int] = mapped_column()

    __mapper_args__ = {"version_id_col": version}  # noqa: RUF012


class Actor(Base):
    __tablename__ = "actors"

    cast_id: Mapped[int] = mapped_column(ForeignKey("casts.id"))
    fee: Mapped[int]


class Cast(Base):
    __tablename__ = "casts"

    actors: Mapped[list[Actor]] = relationship(cascade="all, delete-orphan", lazy="selectin")


class Review(Base):
    __tablename__ = "reviews"

    author: Mapped[str] = mapped_column(default=lambda _: AUTHOR.get())


class CountedCast(Base):
    __table__ = Cast.__table__

    size = column_property(select(func.count(Actor.id)).scalar_subquery())


@dataclass
class Label:
    uses: int


class Prop(Base):
    __tablename__ = "props"

    label: Mapped[Label | None] = mapped_column(PickleType)


class Script(Base):
    __tablename__ = "scripts"

    pages: Mapped[int]
    edits: Mapped[int]


@event.listens_for(Script, "before_update")
def count_edit(mapper: object, connection: object, script: Script) -> None:
    script.edits += 1


@dataclass(frozen=True)
class Request:
    pass


def reject_if(condition: object) -> None:
    if condition:
        raise RejectedError("no")


async def change_json_and_reject(session: AsyncSession) -> None:
    hall = await session.get_one(Hall, 1)
    hall.seats.append("seat")
    flag_modified(hall, "seats")
    reject_if(len(hall.seats) > 2)


async def change_json_without_saving(session: AsyncSession) -> None:
    hall = await session.get_one(Hall, 1)
    hall.seats.append("seat")
    reject_if(len(hall.seats) > 1)


async def set_an_enum_by_name(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    reject_if(show.status is Status.paid)
    show.status = "paid"


async def round_a_price(session: AsyncSession) -> None:
    (await session.get_one(Show, 1)).price *= Decimal("1.004")


async def read_a_cached_property(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    reject_if(show.is_full)
    show.sold += 1


async def read_a_computed_column(session: AsyncSession) -> None:
    till = await session.get_one(Till, 1)
    reject_if(till.twice >= 4)
    till.n += 1


async def check_a_version(session: AsyncSession) -> None:
    poster = await session.get_one(Poster, 1)
    reject_if(poster.version != 1)
    poster.n += 1


async def delete_with_a_cascade(session: AsyncSession) -> None:
    reject_if(await session.get(Till, 1) is None)
    if show := await session.get(Show, 1):
        await session.delete(show)


async def write_in_a_query_and_reject(session: AsyncSession) -> None:
    changed = aliased(Show, update(Show).values(sold=Show.sold + 1).returning(Show).cte())
    reject_if((await session.scalars(select(changed.sold))).one() > 2)


async def change_a_child(session: AsyncSession) -> None:
    cast = await session.get_one(Cast, 1)
    cast.actors[0].fee += 1


async def count_another_table(session: AsyncSession) -> None:
    reject_if((await session.get_one(CountedCast, 1)).size >= 3)
    session.add(Actor(cast_id=2, fee=0))


async def change_an_object_without_saving(session: AsyncSession) -> None:
    prop = await session.get_one(Prop, 1)
    if prop.label is None:
        prop.label = Label(uses=0)
    else:
        prop.label.uses += 1
        reject_if(prop.label.uses > 1)


async def use_a_variable_in_a_default(session: AsyncSession) -> None:
    AUTHOR.set("ada")
    await session.scalars(select(Hall))
    session.add(Review())


async def change_in_a_listener(session: AsyncSession) -> None:
    (await session.get_one(Script, 1)).pages += 1


async def change_a_primary_key(session: AsyncSession) -> None:
    if (actor := await session.get(Actor, 1)) is None:
        raise RejectedError("no")
    actor.id = 2


PREFETCHED_MODELS: dict[Callable[[AsyncSession], Awaitable[None]], list[type[Base]]] = {
    change_json_and_reject: [Hall],
    change_json_without_saving: [Hall],
    set_an_enum_by_name: [Show],
    round_a_price: [Show],
    read_a_cached_property: [Show],
    read_a_computed_column: [Till],
    check_a_version: [Poster],
    delete_with_a_cascade: [Show, Till],
    write_in_a_query_and_reject: [Show],
    change_a_child: [Cast],
    count_another_table: [CountedCast],
    change_an_object_without_saving: [Prop],
    use_a_variable_in_a_default: [],
    change_in_a_listener: [Script],
    change_a_primary_key: [Actor],
}


@pytest.mark.parametrize("work", PREFETCHED_MODELS)
async def test_five_invocations_end_the_same_in_a_group_as_alone(
    make_database: DatabaseFactory, work: Callable[[AsyncSession], Awaitable[None]]
) -> None:
    await assert_group_changes_nothing(make_database, lambda tx: work(tx.session), PREFETCHED_MODELS[work])


async def test_a_cached_object_of_an_ended_session_loses_no_change(make_database: DatabaseFactory) -> None:
    async def work(tx: Transaction) -> None:
        if Show not in tx.cache:
            tx.cache[Show] = await tx.session.get_one(Show, 1)
        tx.cache[Show].sold += 1
        await tx.session.execute(text("UPDATE tills SET n = n + 1"))

    await assert_group_changes_nothing(make_database, work, [])


async def test_a_listener_of_all_sessions_sees_each_change(make_database: DatabaseFactory) -> None:
    def count_flush(session: Session, context: object, instances: object) -> None:
        for show in session.dirty:
            show.price += 1

    async def work(tx: Transaction) -> None:
        (await tx.session.get_one(Show, 1)).sold += 1

    event.listen(Session, "before_flush", count_flush)
    try:
        await assert_group_changes_nothing(make_database, work, [Show])
    finally:
        event.remove(Session, "before_flush", count_flush)


async def assert_group_changes_nothing(
    make_database: DatabaseFactory, work: Callable[[Transaction], Awaitable[None]], models: Sequence[type[Base]]
) -> None:
    async def run(*, group_commit: bool) -> list[Any]:
        service = Service("theatre")

        @service.command(group_commit=group_commit)
        async def change(tx: Transaction, request: Request) -> None:
            await work(tx)

        @change.prefetch
        async def lock_all(tx: Transaction, requests: Sequence[Request]) -> object:
            await tx.session.execute(text("SELECT pg_advisory_xact_lock(1)"))
            return [await tx.session.get(model, 1, with_for_update=True) for model in models]

        async with run_service(service, await make_database("theatre", seed_sql=SEED_SQL)) as running:
            outcomes = await together(*(change(Request()) for _ in range(5)))
            rows = [await running.rows(f"SELECT * FROM {table} ORDER BY id") for table in TABLES]  # noqa: S608
            return [sorted(map(describe, outcomes)), rows]

    assert await run(group_commit=True) == await run(group_commit=False)
