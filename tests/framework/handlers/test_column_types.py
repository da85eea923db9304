"""Tests that the check for lost updates compares what a column stores, whatever its type decodes that to."""

import threading
from collections.abc import AsyncIterator
from itertools import count
from typing import Any

import pytest
from sqlalchemy import JSON, Dialect, ForeignKey, Text, TypeDecorator, orm, select, text
from sqlalchemy.dialects.postgresql import ARRAY, JSONB
from sqlalchemy.ext.mutable import MutableDict
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, relationship

from dockyard import Service, UnavailableError
from dockyard.errors import VersionConflictError
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory

SEED_SQL = (
    """
    CREATE TABLE customers AS SELECT id, 3 - id AS friend_id, 0 AS points, '{"id": 1}'::jsonb AS address,
        '{}'::jsonb AS tracked, '{}'::jsonb AS variant, '{}'::jsonb AS deferred, 'a' AS handle, ARRAY['a'] AS handles
    FROM generate_series(1, 2) AS id
    """,
)
IDS = count(2)


class GeneratedDefault(TypeDecorator[Any]):
    impl = JSONB
    cache_ok = True

    def process_result_value(self, value: Any, dialect: Dialect) -> Any:
        value.setdefault("id", next(IDS))
        return value


class Opaque(TypeDecorator[Any]):
    """A type whose values cannot be compared, copied or pickled."""

    impl = Text
    cache_ok = True

    def process_result_value(self, value: Any, dialect: Dialect) -> Any:
        return threading.Lock()


class Base(DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"

    id: Mapped[int] = mapped_column(primary_key=True)
    friend_id: Mapped[int] = mapped_column(ForeignKey("customers.id"))
    points: Mapped[int]
    address: Mapped[Any] = mapped_column(GeneratedDefault)
    tracked: Mapped[Any] = mapped_column(MutableDict.as_mutable(GeneratedDefault()))
    variant: Mapped[Any] = mapped_column(JSON().with_variant(GeneratedDefault(), "postgresql"))
    deferred: Mapped[Any] = mapped_column(GeneratedDefault, deferred=True)
    handle: Mapped[Any] = mapped_column(Opaque)
    handles: Mapped[Any] = mapped_column(ARRAY(Opaque))
    friend: Mapped[Customer] = relationship(remote_side="Customer.id")


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with run_service(
        Service("shop"), await make_database("shop", seed_sql=SEED_SQL)
    ) as running:
        yield running


async def test_a_column_whose_stored_value_is_unchanged_is_no_conflict(
    running: RunningService,
) -> None:
    loaders = (orm.joinedload, orm.selectinload, orm.subqueryload, orm.immediateload)
    queries = [
        *(select(Customer).filter_by(id=1).options(loader(Customer.friend)) for loader in loaders),
        select(orm.aliased(Customer, select(Customer).subquery())),
        select(Customer).from_statement(text("TABLE customers")),
    ]

    for query in queries * 2:  # The second time, SQLAlchemy has cached the query.
        async with running.service.transaction() as tx:
            customer, *_others = await tx.session.scalars(query)
            await tx.session.refresh(customer, ["deferred"])
            await running.rows("UPDATE customers SET points = points")

            variant = customer.variant
            await tx.session.get(Customer, customer.id, with_for_update=True)
            assert customer.variant is variant

            customer.points += 1
            customer.friend.points += 1

    async with running.service.transaction() as tx:
        async for customer in await tx.session.stream_scalars(
            select(Customer).execution_options(yield_per=1)
        ):
            customer.tracked["city"] = "Oslo"
            await tx.session.flush()

    assert (
        await running.rows("SELECT points, tracked->>'city' FROM customers") == [(12, "Oslo")] * 2
    )


async def test_a_change_of_such_a_column_is_a_conflict(running: RunningService) -> None:
    async def reward(change: str) -> None:
        async with running.service.transaction() as tx:
            customer = await tx.session.get_one(Customer, 1)
            await running.rows(f"UPDATE customers SET {change}")  # noqa: S608
            customer.points += 1

    for change in (
        "address = '{}'",
        """tracked = '{"id": 1}'""",
        "handle = 'b'",
        "handles = '{b}'",
    ):
        with pytest.raises(UnavailableError, match="was changed"):
            await reward(change)


async def test_conflicts_after_the_same_read_have_one_hash_and_can_lock_their_row(
    running: RunningService,
) -> None:
    async def overwrite_own_sql() -> None:
        async with running.service.transaction() as tx:
            customer = await tx.session.get_one(Customer, 1)
            await tx.session.execute(text("UPDATE customers SET points = 5"))
            customer.points += 1

    conflicts = []
    for _ in range(2):
        with pytest.raises(VersionConflictError) as conflict:
            await overwrite_own_sql()
        conflicts.append(conflict.value)
    assert conflicts[0].read_hash == conflicts[1].read_hash

    async with running.service.transaction() as tx:
        await tx.session.execute(conflicts[0].lock_query)
        assert await running.rows("SELECT id FROM customers FOR UPDATE SKIP LOCKED") == [(2,)]
