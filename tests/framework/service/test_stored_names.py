"""Tests that the start refuses a release which renames a declaration with stored state, and no other release."""

from contextlib import nullcontext
from dataclasses import make_dataclass

import pytest

from dockyard import Service, StartupError, Topic, Transaction
from dockyard.db.database import Database
from dockyard.service.stored_names import KINDS, LOCK, StoredName, register_names
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory

STATE = {
    "command": ("old", "jobs (kind, key) VALUES ('timer:old', '')"),
    "schedule": ("old", "jobs (kind, key) VALUES ('schedule:old', '')"),
    "projection": ("old", "projections VALUES ('old', 1)"),
    "aggregate": ("Old", "event_streams VALUES ('a', 1, 'Old')"),
    "stored event": ("Old", "events VALUES (DEFAULT, 'a', 1, 'Old', '{}', '', now(), 'Trip')"),
    "choreography": (
        "stay (old)",
        "tracked_choreographies VALUES ('a', 'stay', '', 'running', now(), now(), now())",
    ),
    "event": ("Old", "deferred_events VALUES ('a', '', 'do', 'Trip:Old', '', '')"),
}


@pytest.mark.parametrize("kind", KINDS)
async def test_only_a_rename_with_state_is_refused(
    make_database: DatabaseFactory, kind: str
) -> None:
    url, (old, state) = await make_database("names", seed_sql=["SELECT 1"]), STATE[kind]
    database, prefix = Database(url, 1, "test"), "Trip:" if kind.endswith("event") else ""

    async def release(*names: str, is_explicit: bool = False) -> None:
        await register_names(
            database, [StoredName(kind, prefix + name, is_explicit) for name in names]
        )

    await release("unused")
    await release(old)
    await rows(url, f"INSERT INTO dockyard.{state}")
    for _ in range(2):
        with pytest.raises(
            StartupError, match=f"has stored state, but this release has {prefix}new instead"
        ):
            await release("new")
    for names in ([old, "added"], ["added"], ["added", "later"], [old]):
        await release(*names)
    with pytest.raises(StartupError) if kind == "choreography" else nullcontext():
        await release("unused")
    await release(old)
    await release("new", is_explicit=True)
    await database.close()


@pytest.mark.parametrize(("function", "event"), [("settle", "Paid"), ("pay", "Settled")])
async def test_a_service_with_a_renamed_function_or_class_does_not_start(
    make_database: DatabaseFactory, function: str, event: str
) -> None:
    async def run(function: str, event: str) -> None:
        service, event_type = Service("bank"), make_dataclass(event, [])
        service.publishes(
            topic := Topic(
                "payments", events=[event_type], publishers=["bank"], subscribers=["shop"]
            )
        )

        async def handler(tx: Transaction, request: None) -> None:
            tx.publish(topic, event_type())

        handler.__name__ = function
        command = service.command()(handler)
        async with run_service(service, url):
            await command(None, key="first")

    url = await make_database("bank", seed_sql=["SELECT 1"])
    await run("pay", "Paid")
    with pytest.raises(StartupError, match="has stored state"):
        await run(function, event)


async def test_a_paused_replica_does_not_block_the_start_of_the_current_release(
    make_database: DatabaseFactory,
) -> None:
    database = Database(await make_database("names", seed_sql=["SELECT 1"]), 2, "test")
    names = [StoredName("command", "book")]
    try:
        await register_names(database, names)
        async with database.transaction() as paused:
            await paused.execute(LOCK)
            await register_names(database, names)
    finally:
        await database.close()
