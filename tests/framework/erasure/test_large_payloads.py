"""Tests that an erasure's pages have a bound in bytes, and that it still finds every value."""

import json

import pytest

from dockyard.db.connection import Connection
from dockyard.erasure import ErasureRequest, erase_action, eraser, older_data, work_tables
from dockyard.eventsourcing.aggregate import definition_of
from dockyard.eventsourcing.store import MAX_PAGE_BYTES
from tests.framework.erasure.club import INVITE, SEED_SQL, Club, GuestsInvited, Member
from tests.support.running_service import run_service

MIB = 1024 * 1024
# PostgreSQL compresses the large ones, so their stored size says nothing.
EMAILS = ["small"] * 5 + ["x" * MIB] * 10 + ["small"] * 2
FIRST_PAGE = 5 + MAX_PAGE_BYTES // MIB

INSERT_EVENTS = """
    INSERT INTO dockyard.events (stream_id, version, type, data, traceparent, recorded_at, stream_type)
    SELECT 'ada', number, 'EmailChanged', jsonb_build_object('email', email), '', now(), 'Member'
      FROM unnest($1::text[]) WITH ORDINALITY AS emails (email, number) ORDER BY number
"""
INSERT_SAGAS = """
    INSERT INTO dockyard.sagas (saga_id, saga, version, status, input, traceparent, started_at, updated_at)
    SELECT 'invite_' || (100 + number), 'invite', $2, $3, input::jsonb, '', now(), now()
      FROM unnest($1::text[]) WITH ORDINALITY AS inputs (input, number)
"""
INPUTS = [json.dumps({"guests": [{"guestId": "ada", "e-mail": email}]}) for email in EMAILS]


@pytest.fixture
async def running(make_database, monkeypatch):
    monkeypatch.setattr(eraser, "MAX_SEARCH_SECONDS", 600)
    url = await make_database("club", seed_sql=SEED_SQL)
    async with run_service(Club().service, url) as running:
        yield running


@pytest.fixture
def page_bytes(monkeypatch):
    """The size of the texts and bytes in the result of each statement."""
    sizes = []
    execute = Connection.execute

    async def measure(self, *args, **kwargs):
        rows = await execute(self, *args, **kwargs)
        sizes.append(
            sum(len(cell) for row in rows for cell in row if isinstance(cell, str | bytes))
        )
        return rows

    monkeypatch.setattr(Connection, "execute", measure)
    return sizes


async def erase(running):
    return await running.execute(erase_action("club"), "erasure-1", ErasureRequest("ada"))


async def test_a_page_of_older_events_ends_when_they_become_large(running):
    await running.rows(INSERT_EVENTS, EMAILS)

    async with running.context.database.transaction() as connection:
        assert await older_data.search_events(connection, {"Member": definition_of(Member).events})
    assert await running.rows("SELECT count(*) FROM dockyard.personal_data") == [(FIRST_PAGE,)]

    assert (await erase(running)).plain_events == len(EMAILS)


async def test_a_page_of_older_sagas_ends_when_they_become_large(running):
    count_erased = "SELECT count(*) FROM dockyard.sagas WHERE input = '{}'"
    await running.rows(INSERT_SAGAS, INPUTS, INVITE.version, "ended")

    async with running.context.database.transaction() as connection:
        assert await older_data.search_sagas(connection, {"invite": ["guests"]})
    assert await running.rows(count_erased) == [(FIRST_PAGE,)]

    await erase(running)
    assert await running.rows(count_erased) == [(len(EMAILS),)]


async def test_unfinished_work_is_read_in_bounded_pages(running, page_bytes):
    """Each saga mentions the subject, but only the last one has its data."""
    of_others = [item.replace('"ada"', '"adam"') for item in INPUTS]
    await running.rows(INSERT_SAGAS, [*of_others, INPUTS[0]], INVITE.version, "parked")

    types = {"invite": GuestsInvited}
    waits_for = await work_tables.erase_or_find(
        running.context.database, work_tables.SAGAS, types, "ada"
    )

    assert waits_for == f"the saga invite_{101 + len(EMAILS)} to end"
    assert max(page_bytes) < MAX_PAGE_BYTES + MIB


async def test_an_erased_aggregate_is_checked_in_bounded_pages(running, page_bytes):
    """The erasure leaves the large values, which are another person's."""
    await running.rows(INSERT_EVENTS, ["small"])
    await running.rows(
        """
        INSERT INTO dockyard.events (stream_id, version, type, data, traceparent, recorded_at, stream_type)
        SELECT 'ada', 1 + number, 'GuestsInvited', data::jsonb, '', now(), 'Member'
          FROM unnest($1::text[]) WITH ORDINALITY AS events (data, number) ORDER BY number
        """,
        [item.replace('"ada"', '"grace"') for item in INPUTS],
    )

    assert (await erase(running)).plain_events == 1
    assert max(page_bytes) < MAX_PAGE_BYTES + MIB
