"""Tests that an attempt of a job which ends after its lease does not count as a crash."""

import pytest

from dockyard import Service, UnavailableError
from dockyard.jobs.queue import JobKind, JobQueue
from dockyard.jobs.suspects import PARKED_LEVEL
from dockyard.jobs.table import Job, JobSupersededError, NewJob, append_jobs
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory

# What another replica's claim does once the lease has ended.
CLAIM_ELSEWHERE = """
    UPDATE dockyard.jobs SET attempt = attempt + 1, open_attempts = open_attempts + 1, due_at = 'infinity'
"""


@pytest.mark.parametrize(
    "outcome",
    [None, 1.0, UnavailableError("busy"), JobSupersededError()],
    ids=["done", "postponed", "failed", "not begun"],
)
async def test_replicas_that_take_a_job_from_each_other_do_not_park_it(
    make_database: DatabaseFactory, outcome: float | Exception | None
) -> None:
    attempts: list[Job] = []

    async def run(job: Job) -> float | None:
        attempts.append(job)
        await running.rows(CLAIM_ELSEWHERE)
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    url = await make_database("slow", seed_sql=["SELECT 1"])
    async with run_service(Service("slow"), url) as running:
        queue = running.context.get(JobQueue)
        queue.declare(JobKind("test:work", run, "work", is_transactional=False))
        async with running.context.database.transaction() as connection:
            await append_jobs(connection, "test:work", [NewJob("a", b"")])

        for _ in range(PARKED_LEVEL):
            await running.rows("UPDATE dockyard.jobs SET due_at = now()")
            await queue.run_due()

        assert await running.rows("SELECT error FROM dockyard.jobs WHERE parked") == []
        assert len(attempts) == PARKED_LEVEL
