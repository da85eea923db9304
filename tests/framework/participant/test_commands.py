"""Tests of `Service.command` against PostgreSQL: idempotency keys, replays and group commit."""

import asyncio

import pytest

from dockyard import Service, Transaction
from dockyard.commands.command_handler import CommandResult
from tests.framework.participant.hotels import Reservation, Rooms, phone_in, walk_in
from tests.support.running_service import RunningService, describe, together

COUNT_INVOCATIONS = "SELECT count(*) FROM journal"


async def test_retry_is_replayed_and_a_request_without_a_key_always_runs(
    hotels: RunningService,
) -> None:
    results = await together(*(walk_in.execute(Rooms(), key=key) for key in ("k", "k", None, None)))

    assert results[:2] == [
        CommandResult(results[0].value),
        CommandResult(results[0].value, replayed=True),
    ]
    assert await hotels.rows(COUNT_INVOCATIONS) == [(3,)]


async def test_passing_a_transaction_to_a_command_names_the_remedy(hotels: RunningService) -> None:
    async with hotels.service.transaction() as tx:
        with pytest.raises(TypeError, match=r"has its own transaction.*\.function\(tx, request\)"):
            await walk_in(tx, Rooms(), key=None)  # type: ignore[arg-type]


async def test_key_is_bound_to_the_request_or_to_its_fingerprint(hotels: RunningService) -> None:
    await walk_in(Rooms(), key="k1")
    first = await walk_in(Rooms(), key="k2", fingerprint=b"same")

    reused, replayed, other_command = await together(
        walk_in(Rooms(count=2), key="k1"),
        walk_in(Rooms(count=2), key="k2", fingerprint=b"same"),
        phone_in(Rooms("beta"), key="k1"),
    )

    assert (describe(reused), replayed, describe(other_command)) == (
        "idempotency-key-reused",
        first,
        "done",
    )


async def test_rejection_is_replayed_but_another_error_leaves_the_key_unused(
    hotels: RunningService,
) -> None:
    requests = {"rejected": Rooms(count=11), "missing": Rooms("gamma"), "fine": Rooms()}
    before = await together(*(walk_in(request, key=key) for key, request in requests.items()))
    await hotels.rows("UPDATE hotels SET free = 100")
    await hotels.rows("INSERT INTO hotels VALUES ('gamma', 1)")
    after = await together(*(walk_in(request, key=key) for key, request in requests.items()))

    assert [describe(outcome) for outcome in before] == ["full", "not-found", "done"]
    assert [describe(outcome) for outcome in after] == ["full", "done", "done"]
    assert await hotels.rows(COUNT_INVOCATIONS) == [(2,)]


async def test_concurrent_retry_is_rejected_only_until_a_result_is_stored(
    hotels: RunningService,
) -> None:
    async with (
        asyncio.TaskGroup() as group,
        hotels.locking("SELECT FROM hotels WHERE name = 'alpha' FOR UPDATE"),
    ):
        first = group.create_task(phone_in(Rooms(), key="k"))
        early = await together(
            *(phone_in(request, key="k") for request in (Rooms(), Rooms("beta")))
        )
    late = await together(
        *(phone_in(request, key="k") for request in (Rooms("beta"), Rooms(), Rooms()))
    )

    assert [describe(outcome) for outcome in early] == [
        "request-in-progress",
        "idempotency-key-reused",
    ]
    assert [describe(late[0]), *late[1:]] == [
        "idempotency-key-reused",
        first.result(),
        first.result(),
    ]


async def test_locked_row_delays_only_its_ordering_key_and_a_cancelled_request_is_dropped(
    hotels: RunningService,
) -> None:
    async with (
        asyncio.TaskGroup() as group,
        hotels.locking("SELECT FROM hotels WHERE name = 'alpha' FOR UPDATE"),
    ):
        tasks = [group.create_task(phone_in(Rooms(count=count), key=None)) for count in (1, 2, 3)]
        await phone_in(Rooms("beta"), key=None)
        tasks[1].cancel()

    assert [tasks[0].result().free_after, tasks[2].result().free_after] == [9, 6]


def test_result_that_cannot_be_stored_is_refused_at_declaration() -> None:
    async def handler(tx: Transaction, request: Rooms) -> Reservation | None: ...

    with pytest.raises(TypeError, match="handler needs a return annotation"):
        Service("hotels").command()(handler)
