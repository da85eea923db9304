"""Tests that consumers do not apply events that are still in Redis after their publisher's database has lost them."""

from collections.abc import AsyncIterator, Iterator
from contextlib import suppress

import pytest
import pytest_asyncio

from dockyard.db.schema import migrate
from dockyard.errors import UnavailableError
from tests.framework.messaging.harness import (
    EFFECTS_DDL,
    GROUPS,
    HOTELS_GROUP,
    MessagingHarness,
    ids,
    numbered_events,
)
from tests.support.postgres_servers import PrivatePostgres, restartable_postgres

KEPT, FORGOTTEN, LATER = (
    numbered_events(2),
    numbered_events(3, after=2),
    numbered_events(4, after=5),
)


@pytest.fixture(scope="module")
def server() -> Iterator[PrivatePostgres]:
    with restartable_postgres() as server:
        yield server


@pytest_asyncio.fixture
async def harness(server: PrivatePostgres, clean_redis: str) -> AsyncIterator[MessagingHarness]:
    """Provide a harness that has delivered and purged `KEPT`, and whose server has a snapshot of that state."""
    harness = await MessagingHarness.open(server.url, clean_redis)
    for statement in (
        "DROP SCHEMA IF EXISTS public, dockyard CASCADE",
        "CREATE SCHEMA public",
        EFFECTS_DDL,
    ):
        await harness.rows(statement)
    await migrate(server.url)
    await harness.send(*KEPT)
    await harness.deliver()
    await harness.publish()
    server.take_snapshot()
    await reconnect(harness)
    await harness.consume()
    yield harness
    await harness.close()


async def reconnect(harness: MessagingHarness) -> None:
    """Replace the pool's connections, as another task of the service would. The relay and consumers see no error."""
    with suppress(UnavailableError):
        await harness.database.ping()
    await harness.database.ping()


@pytest.mark.sweep_except(
    "fewer new events-had applied them",
    "more new events-had not read them",
    "more new events-restart",
)
@pytest.mark.parametrize("consumers", ["had applied them", "had not read them", "restart"])
@pytest.mark.parametrize("later", [LATER[:1], LATER], ids=["fewer new events", "more new events"])
async def test_forgotten_events_are_not_applied(
    harness: MessagingHarness, server: PrivatePostgres, consumers: str, later: list[tuple[str, str]]
) -> None:
    await harness.send(*FORGOTTEN)
    await harness.publish()
    if consumers != "had not read them":
        await harness.deliver()
    server.restore_snapshot()
    await reconnect(harness)
    if consumers == "restart":
        harness.consumers = {group: harness.new_consumer(group) for group in GROUPS}

    for _ in range(2):  # The consumers come back before the relay does.
        await harness.consume()
    assert await harness.effects() == ids(KEPT)

    await harness.send(*later)
    for _ in range(2):
        await harness.deliver()
    for group in GROUPS:
        assert await harness.effects(group) == ids(KEPT + later)
    assert len(await harness.deferred_ids(dead_lettered=True)) == len(GROUPS)


async def test_a_restart_that_loses_nothing_only_delays_unread_events(
    harness: MessagingHarness, server: PrivatePostgres
) -> None:
    server.restore_snapshot()
    await reconnect(harness)
    await harness.send(*LATER)
    await harness.publish()
    await harness.consume(HOTELS_GROUP)
    assert await harness.effects() == ids(KEPT)

    await harness.deliver()
    assert await harness.effects() == ids(KEPT + LATER)
    assert await harness.deferred_ids(dead_lettered=True) == []


async def test_a_relay_that_saw_no_error_does_not_append_to_forgotten_events(
    harness: MessagingHarness, server: PrivatePostgres
) -> None:
    await harness.send(*FORGOTTEN)
    await harness.publish()
    server.restore_snapshot()
    await reconnect(harness)
    await harness.send(*LATER)

    await harness.relay.step()  # No reconciliation is due.
    for _ in range(2):
        await harness.deliver()
    assert await harness.effects() == ids(KEPT + LATER)
