"""Tests that a handler in a group sees a prefetched row as the database would return it, whatever earlier ones did."""

import asyncio
import enum
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import Any

import pytest
from sqlalchemy import (
    Column,
    Computed,
    Connection,
    Enum,
    ForeignKey,
    Integer,
    MetaData,
    Numeric,
    PickleType,
    Select,
    Table,
    event,
    func,
    select,
    text,
    update,
)
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import (
    DeclarativeBase,
    Mapped,
    ORMExecuteState,
    Session,
    aliased,
    column_property,
    make_transient,
    make_transient_to_detached,
    mapped_column,
    relationship,
    with_loader_criteria,
)
from sqlalchemy.orm.attributes import flag_modified

from dockyard import RejectedError, Service, Transaction
from tests.support.running_service import describe, run_service, together
from tests.support.temp_databases import DatabaseFactory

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
    "CREATE TABLE tickets (id serial, sold_before int)",
    "CREATE TABLE guests AS SELECT 1 AS id, 'guest' AS kind",
    "CREATE TABLE scripts AS SELECT 1 AS id, 0 AS pages, 0 AS edits",
)
TABLES = (
    "shows",
    "halls",
    "tills",
    "posters",
    "actors",
    "reviews",
    "props",
    "scripts",
    "tickets",
    "guests",
)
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


class Ticket(Base):
    __tablename__ = "tickets"

    sold_before: Mapped[int] = mapped_column(default=select(Show.sold).scalar_subquery())


class FreeTicket(Base):
    __table__ = Table("tickets", MetaData(), Column("id", Integer, primary_key=True))


@event.listens_for(FreeTicket, "before_insert")
def count_ticket(mapper: object, connection: Connection, ticket: FreeTicket) -> None:
    connection.execute(text("UPDATE shows SET sold = sold + 10"))


class Guest(Base):
    __tablename__ = "guests"

    kind: Mapped[str]

    __mapper_args__ = {"polymorphic_on": "kind", "polymorphic_identity": "guest"}  # noqa: RUF012


class Patron(Guest):
    __mapper_args__ = {"polymorphic_identity": "patron"}  # noqa: RUF012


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
    show = await session.get_one(Show, 1)
    if show.sold:
        reject_if((await session.get_one(CountedCast, 1)).size >= 2)
    show.sold += 1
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


async def read_a_row_in_a_default(session: AsyncSession) -> None:
    (await session.get_one(Show, 1)).sold += 1
    session.add(Ticket())


async def change_the_class(session: AsyncSession) -> None:
    guest = await session.get_one(Guest, 1)
    reject_if(isinstance(guest, Patron))
    guest.kind = "patron"


async def set_an_attribute_and_reject(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    if "is_full" not in vars(show):
        reject_if(not show.is_full)


async def catch_every_error(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    with suppress(RuntimeError):
        await session.refresh(show)
        show.sold += 1


async def copy_a_changed_row(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    if show.sold:
        make_transient(show)
        raise RejectedError("no")
    show.sold += 1


async def merge_over_a_changed_row(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    if show.sold:
        make_transient_to_detached(copy := Show(id=1))
        await session.merge(copy, load=False)
    else:
        show.sold = 1


async def add_after_another_change(session: AsyncSession) -> None:
    show = await session.get_one(Show, 1)
    if show.sold:
        session.add(FreeTicket())
    else:
        show.sold = 1


async def turn_off_autoflush(session: AsyncSession) -> None:
    reject_if(not session.autoflush)
    session.autoflush = False


async def keep_an_object_in_info(session: AsyncSession) -> None:
    if Show not in session.info:
        session.info[Show] = await session.get_one(Show, 1)
    session.info[Show].price *= Decimal("1.004")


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
    count_another_table: [Show, CountedCast],
    change_an_object_without_saving: [Prop],
    use_a_variable_in_a_default: [],
    change_in_a_listener: [Script],
    change_a_primary_key: [Actor],
    read_a_row_in_a_default: [Show],
    change_the_class: [Guest],
    set_an_attribute_and_reject: [Show],
    catch_every_error: [Show],
    copy_a_changed_row: [Show],
    merge_over_a_changed_row: [Show],
    add_after_another_change: [Show],
    turn_off_autoflush: [],
    keep_an_object_in_info: [],
}


@pytest.mark.parametrize("work", PREFETCHED_MODELS)
async def test_five_invocations_end_the_same_in_a_group_as_alone(
    make_database: DatabaseFactory, work: Callable[[AsyncSession], Awaitable[None]]
) -> None:
    await assert_group_changes_nothing(
        make_database, lambda tx: work(tx.session), PREFETCHED_MODELS[work]
    )


@pytest.mark.parametrize("has_raw_sql", [True, False], ids=["ended", "evicted"])
async def test_a_cached_object_of_an_ended_session_loses_no_change(
    make_database: DatabaseFactory, has_raw_sql: bool
) -> None:
    async def work(tx: Transaction) -> None:
        if Show not in tx.cache:
            tx.cache[Show] = await tx.session.get_one(Show, 1)
        tx.cache[Show].sold += 1
        if has_raw_sql:
            await tx.session.execute(text("UPDATE tills SET n = n + 1"))

    await assert_group_changes_nothing(make_database, work, [])


@dataclass(frozen=True)
class ShowRequest:
    prefetches_show: bool


async def use_a_generated_id(session: AsyncSession) -> bool:
    session.add(review := Review())
    await session.get_one(Show, 1)
    return review.id is not None


async def add_to_a_changed_column(session: AsyncSession) -> bool:
    actor = await session.get_one(Actor, 1)
    before = actor.fee
    actor.fee += 1
    await session.get_one(Show, 1)

    actor.fee = Actor.fee + 1
    await session.flush()
    await session.refresh(actor)
    return actor.fee == before + 2


async def get_a_dropped_object_again(session: AsyncSession) -> bool:
    await session.get_one(Show, 1)
    return await use_a_generated_id(session)


@pytest.mark.parametrize(
    "work", [use_a_generated_id, add_to_a_changed_column, get_a_dropped_object_again]
)
@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
async def test_get_flushes_although_another_invocation_has_prefetched_the_row(
    make_database: DatabaseFactory,
    work: Callable[[AsyncSession], Awaitable[bool]],
    group_commit: bool,
) -> None:
    assert await run_beside_a_prefetch(make_database, work, group_commit=group_commit)


async def filter_with_an_option(session: AsyncSession) -> bool:
    only_sold_shows = with_loader_criteria(Show, Show.sold > 0)
    return await session.get(Show, 1, options=[only_sold_shows]) is None


async def filter_with_a_listener(session: AsyncSession) -> bool:
    @event.listens_for(session.sync_session, "do_orm_execute")
    def hide_unsold_shows(state: ORMExecuteState) -> None:
        state.statement = state.statement.options(with_loader_criteria(Show, Show.sold > 0))

    return await session.get(Show, 1) is None


async def get_without_autoflush(session: AsyncSession) -> bool:
    session.add(review := Review())
    await session.get_one(Hall, 1, execution_options={"autoflush": False})
    return review.id is None


async def merge_all_after_raw_sql(session: AsyncSession) -> bool:
    await session.execute(text("UPDATE shows SET sold = 5"))
    await session.merge_all([Show(id=1, sold=0)])
    await session.flush()
    return bool(await session.scalar(text("SELECT sold = 0 FROM shows")))


@pytest.mark.parametrize(
    "work",
    [filter_with_an_option, filter_with_a_listener, get_without_autoflush, merge_all_after_raw_sql],
)
@pytest.mark.parametrize("group_commit", [False, True], ids=["alone", "grouped"])
async def test_another_invocations_prefetched_row_changes_no_result(
    make_database: DatabaseFactory,
    work: Callable[[AsyncSession], Awaitable[bool]],
    group_commit: bool,
) -> None:
    assert await run_beside_a_prefetch(make_database, work, group_commit=group_commit)


async def run_beside_a_prefetch(
    make_database: DatabaseFactory,
    work: Callable[[AsyncSession], Awaitable[bool]],
    *,
    group_commit: bool,
) -> bool:
    """Return the result of a handler that arrives together with an invocation which prefetches the show."""
    service = Service("theatre")

    @service.command(group_commit=group_commit)
    async def run(tx: Transaction, request: ShowRequest) -> None:
        if not request.prefetches_show:
            results.append(await work(tx.session))

    @run.prefetch
    async def lock_show(tx: Transaction, requests: Sequence[ShowRequest]) -> Sequence[Show]:
        is_needed = any(request.prefetches_show for request in requests)
        return [await tx.session.get_one(Show, 1, with_for_update=True)] if is_needed else []

    results: list[bool] = []
    url = await make_database("theatre", seed_sql=SEED_SQL)

    async with run_service(service, url):
        await asyncio.gather(run(ShowRequest(True), key=None), run(ShowRequest(False), key=None))

    # If the group was rolled back, the last run is the one that has committed.
    return results[-1]


def raise_price(session: Session, *_: object) -> None:
    for show in session.dirty:
        show.price += 1


def add_review(session: Session, *_: object) -> None:
    if session.dirty:
        session.add(Review())


def hide_sold_shows(state: ORMExecuteState) -> None:
    if isinstance(state.statement, Select):
        state.statement = state.statement.options(with_loader_criteria(Show, Show.sold == 0))


@pytest.mark.parametrize(
    ("name", "listener"),
    [
        ("before_flush", raise_price),
        ("after_flush", add_review),
        ("do_orm_execute", hide_sold_shows),
    ],
)
async def test_a_listener_of_all_sessions_sees_each_invocation(
    make_database: DatabaseFactory, name: str, listener: Callable[..., None]
) -> None:
    async def work(tx: Transaction) -> None:
        if show := await tx.session.get(Show, 1):
            show.sold += 1

    event.listen(Session, name, listener)
    try:
        rows = await assert_group_changes_nothing(make_database, work, [Show])
    finally:
        event.remove(Session, name, listener)
    assert len(rows["reviews"]) == (5 if listener is add_review else 0)


async def assert_group_changes_nothing(
    make_database: DatabaseFactory,
    work: Callable[[Transaction], Awaitable[None]],
    models: Sequence[type[Base]],
) -> dict[str, Any]:
    """Run five invocations with and without group commit, and return the outcomes and the rows of each table."""

    async def run(*, group_commit: bool) -> dict[str, Any]:
        service = Service("theatre")

        @service.command(group_commit=group_commit)
        async def change(tx: Transaction, request: Request) -> None:
            await work(tx)

        @change.prefetch
        async def lock_all(tx: Transaction, requests: Sequence[Request]) -> object:
            await tx.session.execute(text("SELECT pg_advisory_xact_lock(1)"))
            return [await tx.session.get(model, 1, with_for_update=True) for model in models]

        async with run_service(
            service, await make_database("theatre", seed_sql=SEED_SQL)
        ) as running:
            outcomes = await together(*(change(Request(), key=None) for _ in range(5)))
            rows = {table: await running.rows(f"TABLE {table} ORDER BY id") for table in TABLES}
            return {"outcomes": sorted(map(describe, outcomes)), **rows}

    alone = await run(group_commit=False)
    assert await run(group_commit=True) == alone
    return alone
