"""Tests that a replica holds only a bounded size of jobs, and still runs them all."""

import asyncio

from dockyard import Service
from dockyard.jobs.queue import JobKind, JobQueue
from tests.support.running_service import run_service
from tests.support.waiting import until

ADD_JOBS = """
    INSERT INTO dockyard.jobs (kind, key, due_at, data, failing_since)
    SELECT 'external:large', '{lane} ' || number, now(), convert_to(repeat('x', 256 * 1024), 'UTF8'), {failing_since}
      FROM generate_series(1, 40) AS number
"""


async def test_large_first_attempts_and_retries_each_wait_for_their_own_room(make_database):
    begun, proceed = [], asyncio.Event()

    async def deliver(job):
        begun.append(job.key.split()[0])
        await proceed.wait()

    async def has_begun(lane, count):
        await until(lambda: asyncio.sleep(0, begun.count(lane) >= count))

    kind = JobKind("external:large", deliver, "large", is_transactional=False, max_concurrency=100)
    service = Service("notes")
    service.registry.add_resource(lambda context: context.get(JobQueue).declare(kind))
    url = await make_database("notes", seed_sql=["SELECT 1"])

    async with run_service(service, url, background_tasks=True) as running:
        await running.rows(ADD_JOBS.format(lane="retry", failing_since="now() - interval '1 s'"))
        await has_begun("retry", 1)
        await running.rows(ADD_JOBS.format(lane="first", failing_since="NULL"))
        await has_begun("first", 1)
        assert begun == ["retry"] * 16 + ["first"] * 16

        proceed.set()
        await has_begun("retry", 40)
        await has_begun("first", 40)
