"""Tests that a slow pivot keeps its transaction, but that a frozen one loses it. The frozen replica runs this file."""

import asyncio
import os
import signal
import sys
from dataclasses import dataclass

import pytest
from sqlalchemy import text

from dockyard import Saga, SagaRun, Service, Transaction
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, work_for

SAGA_ID = "trip_0192f3c1a5b37cde8f0123456789abcd"
CONFIRM = text("UPDATE trips SET confirmed_by = confirmed_by || :replica")


@dataclass(frozen=True)
class Trip:
    pass


service = Service("trips")
booking = Saga("booking", input=Trip)


# The test would fail if the takeover had to wait for this timeout.
@booking.pivot(timeout_seconds=10 * WAIT_TIMEOUT_SECONDS)
async def confirm(tx: Transaction, run: SagaRun[Trip]) -> None:
    await tx.session.execute(
        CONFIRM, {"replica": "frozen" if __name__ == "__main__" else "survivor"}
    )
    if __name__ == "__main__":
        await work_for(service.settings.database_idle_transaction_timeout_seconds + 1)
        await tx.session.execute(text("SELECT 1"))
        os.write(1, b"still in the transaction\n")
        os.kill(os.getpid(), signal.SIGSTOP)


sagas = service.coordinator(booking)


@pytest.mark.real_timeouts
async def test_a_replica_frozen_inside_a_pivot_does_not_block_the_takeover(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("trips", seed_sql=["CREATE TABLE trips AS SELECT '' AS confirmed_by"])
    replica = await asyncio.create_subprocess_exec(
        sys.executable, "-m", __name__, url, stdout=asyncio.subprocess.PIPE
    )
    try:
        assert replica.stdout is not None
        # The imports take seconds of CPU time, and cannot hang.
        assert await replica.stdout.readline() == b"imported\n"
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            assert await replica.stdout.readline() == b"still in the transaction\n"
        async with run_service(service, url, background_tasks=True) as survivor:
            assert (await sagas.wait(SAGA_ID, WAIT_TIMEOUT_SECONDS)).state == "completed"
            assert await survivor.rows("TABLE trips") == [("survivor",)]
    finally:
        replica.kill()
        await replica.communicate()


async def run_frozen_replica(url: str) -> None:
    async with run_service(service, url, background_tasks=True):
        async with service.transaction() as tx:
            sagas.start(tx, booking, SAGA_ID, Trip())
        await asyncio.Event().wait()


if __name__ == "__main__":
    os.write(1, b"imported\n")
    asyncio.run(run_frozen_replica(sys.argv[1]))
