"""Tests that a handler in a group sees a prefetched row as the database would return it, whatever earlier ones did."""

import enum
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import Any

import pytest
from sqlalchemy import Computed, Enum, Numeric, select, update
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, aliased, mapped_column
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
)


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


@pytest.mark.sweep_except("change_json_and_reject", "round_a_price", "check_a_version", "delete_with_a_cascade")
@pytest.mark.parametrize(
    "work",
    [
        change_json_and_reject,
        change_json_without_saving,
        set_an_enum_by_name,
        round_a_price,
        read_a_cached_property,
        read_a_computed_column,
        check_a_version,
        delete_with_a_cascade,
        write_in_a_query_and_reject,
    ],
)
async def test_five_invocations_end_the_same_in_a_group_as_alone(
    make_database: DatabaseFactory, work: Callable[[AsyncSession], Awaitable[None]]
) -> None:
    async def run(*, group_commit: bool) -> list[Any]:
        service = Service("theatre")

        @service.command(group_commit=group_commit)
        async def change(tx: Transaction, request: Request) -> None:
            await work(tx.session)

        @change.prefetch
        async def lock_all(tx: Transaction, requests: Sequence[Request]) -> object:
            return [await tx.session.get(model, 1, with_for_update=True) for model in (Show, Hall, Till, Poster)]

        async with run_service(service, await make_database("theatre", seed_sql=SEED_SQL)) as running:
            outcomes = await together(*(change(Request()) for _ in range(5)))
            return [sorted(map(describe, outcomes)), await running.rows("SELECT * FROM shows, halls, tills, posters")]

    assert await run(group_commit=True) == await run(group_commit=False)
