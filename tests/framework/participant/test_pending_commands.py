"""A test that the timeout of a batch does not end the wait for a pending command."""

import asyncio

import pytest

from tests.framework.participant.unit.echo_participant import Hotels, hotels

__all__ = ["hotels"]


@pytest.mark.real_timeouts
async def test_pending_command_is_awaited_beyond_the_call_timeout(hotels: Hotels) -> None:
    await hotels.send("connect")
    vars(hotels.client.transport)["_max_call_timeout_seconds"] = 1.0
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(hotels.send("slow"))
        await asyncio.wait({slow}, timeout=1.2)
        hotels.release.set()
    assert slow.result() == "ok"
