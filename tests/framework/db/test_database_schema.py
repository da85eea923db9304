"""Tests that the framework's tables work beside an application's tables of the same names."""

from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import Column, MetaData, Table, Text, select, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from dockyard import Action, ExecutionMode, RecordedEvent, Transaction
from dockyard.audit import audit
from dockyard.audit.databases import open_databases
from dockyard.db import find_schema_differences
from dockyard.db.schema import create_revision, migrate
from dockyard.erasure import ErasureRequest, eraser
from dockyard.errors import StartupError
from dockyard.idempotency.barrier import Operation
from dockyard.testing.deadlines import advance_deadlines
from tests.framework.erasure.club import (
    ANSWER,
    FORGET,
    INVITATIONS,
    INVITE,
    SEED_SQL,
    SEND_LETTER,
    Answer,
    Club,
    Guest,
    address_of,
    invitation,
)
from tests.support.running_service import RunningService, rows, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

SELECT_TABLES = "SELECT tablename FROM pg_tables WHERE schemaname = 'dockyard'"
CREATE_DECOYS = f"""
    DO $$ DECLARE name text; BEGIN
        FOR name IN {SELECT_TABLES} LOOP EXECUTE format('CREATE TABLE %I AS SELECT %L AS own', name, 'own'); END LOOP;
    END $$
"""
DECOY_SAGAS = Table("sagas", MetaData(), Column("own", Text))


@dataclass(frozen=True)
class Seat:
    pass


TAKE_SEAT = Action("club", "take-seat", request=Seat)


class ClubWithOwnEvents(Club):
    """A club whose handlers read the application's table `events`."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: set[str] = set()
        take_seat = self.service.action(TAKE_SEAT)(self.take_seat)
        for phase in (take_seat.try_, take_seat.confirm, take_seat.cancel):
            phase(self.take_seat)

    async def take_seat(self, tx: Transaction, _: Any) -> None:
        self.seen.add(await tx.connection.scalar(text("SELECT own FROM events")))

    async def list_member(self, session: AsyncSession, event: RecordedEvent) -> None:
        self.seen.add(await session.scalar(text("SELECT own FROM events NATURAL JOIN projections")))
        await super().list_member(session, event)


async def create_application(make_database: DatabaseFactory) -> str:
    """Return a migrated database in which the application has a table with the name of each of the framework's."""
    url = await make_database("application", seed_sql=SEED_SQL[:1])
    await rows(url, CREATE_DECOYS)
    return url


async def run_saga(club: Club, saga: Any, saga_input: Any) -> str:
    async with club.service.transaction() as tx:
        club.sagas.start(tx, saga, saga_id := tx.new_id(saga.name), saga_input)
    return saga_id


async def is_empty(running: RunningService, *tables: str) -> bool:
    return not any([await running.rows(f"TABLE dockyard.{table}") for table in tables])


async def test_every_feature_works_beside_tables_with_the_same_names(
    make_database: DatabaseFactory, clean_redis: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(eraser, "RECENT_SECONDS", 0)
    url, club = await create_application(make_database), ClubWithOwnEvents()
    settings: dict[str, Any] = {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
    async with run_service(club.service, url, background_tasks=True, **settings) as running:
        await club.join("ada", "grace")
        await club.remind(invitation("command"), key="a-key")
        await running.execute(TAKE_SEAT, "seat-1", Seat())
        await running.execute(TAKE_SEAT, "seat-2", Seat(), mode=ExecutionMode.RESERVE)
        await running.execute(TAKE_SEAT, "seat-2", None, Operation.CONFIRM)
        await running.execute(SEND_LETTER, "letter-1", Guest.of("grace"))
        saga_id = await run_saga(club, INVITE, invitation("grace"))
        async with club.service.transaction() as tx:
            tx.publish(INVITATIONS, invitation("message"), key="a-key")
            tx.schedule(club.remind, invitation("timer"), after=timedelta(hours=1))
        await advance_deadlines({"club": url}, timedelta(hours=1), WAIT_TIMEOUT_SECONDS)
        assert club.received == [[address_of(name)] for name in ("command", "message", "timer")]

        own_engine = create_async_engine(url.replace("postgresql://", "postgresql+asyncpg://"))
        async with own_engine.connect() as own:
            query = select(
                DECOY_SAGAS,
                club.sagas.is_unfinished(saga_id),
                club.sagas.parked_reason(DECOY_SAGAS.c.own),
            )
            assert (await own.execute(query)).one() == ("own", True, None)
            assert await own.scalar(select(club.member_list.checkpoint)) == 2
        await own_engine.dispose()

        async with club.service.transaction() as tx:
            await club.sagas.signal(tx, saga_id, ANSWER, Answer())
        erasure_id = await run_saga(club, FORGET, ErasureRequest("ada"))
        assert (await club.sagas.wait(erasure_id, WAIT_TIMEOUT_SECONDS)).state == "completed"
        assert (await club.members.get("ada")).email is None

        async def is_rebuilt() -> bool:
            return (await club.member_list.rebuild("key")).is_done

        await until(is_rebuilt)
        assert await running.rows("TABLE member_list") == [("ada", None)]
        report = await audit({"club": url})
        assert (report.settled, report.violations, report.warnings, report.counts["sagas"]) == (
            True,
            (),
            (),
            2,
        )

    settings |= {"transaction_history_retention_days": 1e-9, "idempotency_key_retention_days": 1e-9}
    async with run_service(club.service, url, background_tasks=True, **settings) as running:
        await until(lambda: is_empty(running, "sagas", "saga_log"))
    assert club.seen == {"own"}
    decoys = [f"TABLE {name}" for (name,) in await rows(url, SELECT_TABLES)]
    assert await rows(url, " UNION ALL ".join(decoys)) == [("own",)] * len(decoys)


async def test_a_second_service_in_one_database_is_refused(make_database: DatabaseFactory) -> None:
    url = await make_database("shared")
    await migrate(url, service="bar")

    with pytest.raises(
        StartupError, match="belongs to the service bar: give club its own database"
    ):
        await migrate(url, service="club")
    with pytest.raises(StartupError, match="if you renamed the service") as refusal:
        async with run_service(Club().service, url):
            pass

    await rows(url, str(refusal.value).split("`")[1])
    assert not await migrate(url, service="club")


async def test_a_search_path_with_the_frameworks_schema_is_refused(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("searched")
    with pytest.raises(StartupError, match="SET search_path = public"):
        await migrate(f"{url}{'&' if '?' in url else '?'}search_path=dockyard,public")
    assert await rows(url, "SELECT to_regnamespace('dockyard')") == [(None,)]


async def test_the_audit_finds_the_schema_that_only_the_service_searches(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("searched")
    await rows(url, "CREATE SCHEMA own CREATE TABLE lamps ()")
    await migrate(f"{url}{'&' if '?' in url else '?'}search_path=own", service="lamps")

    async with open_databases({"lamps": url}) as databases:
        assert await databases["lamps"].scalar(text("SELECT count(*) FROM lamps")) == 0


async def test_the_services_migrations_see_only_its_own_tables(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    url, metadata = await make_database("models"), MetaData()
    Table("events", metadata, Column("own", Text))
    await rows(url, "CREATE TABLE alembic_version AS SELECT 'own' AS version_num")
    path = await create_revision(url, metadata, tmp_path, "add events")
    statements = (
        "DROP TABLE IF EXISTS sagas",
        "CALL dockyard.make_append_only('events')",
        "TABLE dockyard.sagas",
    )
    path.write_text(
        path.read_text() + "".join(f"    op.execute({statement!r})\n" for statement in statements)
    )

    await rows(
        url,
        "UPDATE alembic_version SET version_num = $1",
        path.read_text().split('revision = "')[1][:9],
    )
    with pytest.raises(StartupError, match="do not pass `migrations`"):
        await migrate(url, tmp_path)
    await rows(url, "UPDATE alembic_version SET version_num = 'own'")
    await migrate(url, tmp_path)

    assert await find_schema_differences(url, metadata, tmp_path) == []
    with pytest.raises(StartupError, match="give the models another schema"):
        await find_schema_differences(
            url, Table("own", MetaData(schema="dockyard")).metadata, tmp_path
        )
    assert await rows(
        url, "SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1"
    ) == [
        ("alembic_version",),
        ("events",),
    ]
    assert await rows(url, "TABLE alembic_version") == [("own",)]
