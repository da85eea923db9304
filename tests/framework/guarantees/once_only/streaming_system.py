"""The plain system under a steady load of numbered events and flows, with three replicas of `depot`."""

import asyncio
import random  # noqa: TID251  (a history must follow from its seed)
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from tests.framework.guarantees.once_only.checker import AppliedEntry, check_entries, check_flows
from tests.framework.guarantees.once_only.contracts import ENTRIES, GROUP_COMMIT_ENV, STREAMING_ENV
from tests.framework.guarantees.once_only.system import POLL_SECONDS, PlainSystem, run_and_check
from tests.support.platform_factory import PlatformFactory
from tests.support.temp_databases import change_schema
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until, work_for

DESKS = ("desk", "desk-2")
DEPOTS = ("depot", "depot-2", "depot-3")

KEYS = [f"key-{number}" for number in range(36)]
# Half of the events have one of these keys. That is more than either form of the handler can apply, so these keys
# always have a backlog. The queues of the other keys keep filling and emptying.
BUSY_KEYS = KEYS[:3]
PUBLISHER_COUNT = 4
MAX_BURST_SIZE = 4
BURST_INTERVAL_SECONDS = 0.1
FLOW_INTERVAL_SECONDS = 0.4
# The clients pause at these limits, so that a slow machine gets less load.
MAX_UNAPPLIED_ENTRIES = 400
MAX_RUNNING_FLOWS = 30

SCHEMAS = {
    "desk": "CREATE TABLE entry_counts (key text PRIMARY KEY, count int)",
    "depot": """
        CREATE TABLE entries (position serial, key text, number int, pid int, is_batch boolean, predecessors int);
        CREATE INDEX ON entries (key)
    """,
}
SELECT_QUEUED_ENTRIES = """
    SELECT key, (convert_from(data, 'UTF8')::jsonb->>'number')::int FROM dockyard.jobs WHERE kind = 'event:' || $1
"""
COUNT_RUNNING_FLOWS = "SELECT count(*) FROM dockyard.tracked_choreographies WHERE status <> 'ended'"


class StreamingSystem(PlainSystem):
    """The test's side of the load and of the releases. `run_streaming_system` creates it."""

    replica_counts = {"desk": len(DESKS), "depot": len(DEPOTS)}  # noqa: RUF012

    def __init__(self, stack: AsyncExitStack) -> None:
        super().__init__(stack, "", group_commit=False)
        self._variables[STREAMING_ENV] = "1"
        self._is_loaded = False
        # What the clients were told: the number of events of each key, and each flow with the outcome that it asks for.
        self._published: Counter[str] = Counter()
        self._flows: dict[str, str] = {}

    async def start(self, start_platform: PlatformFactory) -> None:
        await super().start(start_platform)
        for service, schema in SCHEMAS.items():
            await change_schema(self.platform, service, schema)

    @asynccontextmanager
    async def loaded(self, choices: random.Random) -> AsyncIterator[None]:
        """Publish entries and start flows during the block. Then wait for the entries to take effect."""
        clients = [self._start_flows, *[self._publish_entries] * PUBLISHER_COUNT]

        self._is_loaded = True
        async with asyncio.TaskGroup() as group:
            for client in clients:
                group.create_task(client(random.Random(choices.random())))  # noqa: S311
            yield
            self._is_loaded = False

        async def is_drained() -> bool:
            return await self._count_unapplied() <= 0

        with suppress(TimeoutError):  # The checker names the entries that are missing.
            await until(is_drained, WAIT_TIMEOUT_SECONDS, POLL_SECONDS)

    async def release(self, replica: str, *, is_batch: bool) -> None:
        """Restart a replica in an orderly way, with batch and group commit handlers or with ordinary handlers."""
        environ = self.platform.processes[replica].to_environ(self.settings) | self._variables
        environ[GROUP_COMMIT_ENV] = "1" if is_batch else ""
        await asyncio.to_thread(self.platform.restart, replica, environ)

    async def wait_for_all_depots(self) -> None:
        """Wait until the current process of each replica of `depot` has applied an entry."""
        pids = [self.platform.pid(replica) for replica in DEPOTS]
        query = "SELECT array_agg(DISTINCT pid) @> $1 FROM entries"
        await until(
            lambda: self._pools["depot"].fetchval(query, pids), interval_seconds=POLL_SECONDS
        )

    async def wait_for_queued_entries(self) -> set[tuple[str, int]]:
        """Wait until `depot` has stored entries as jobs, and return their keys and numbers."""
        group = ENTRIES.consumer_group("depot")
        while not (rows := await self._pools["depot"].fetch(SELECT_QUEUED_ENTRIES, group)):  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)
        return {(key, number) for key, number in rows}

    async def list_entries(self) -> list[AppliedEntry]:
        return [AppliedEntry(*row) for row in await self._pools["depot"].fetch("TABLE entries")]

    async def find_new_violations(self) -> list[str]:
        return [
            *await super().find_new_violations(),
            *check_entries(self._published, await self.list_entries()),
            *check_flows(self._flows, await self.read_flows(), await self.list_effects()),
        ]

    async def _publish_entries(self, choices: random.Random) -> None:
        while self._is_loaded:
            if await self._count_unapplied() < MAX_UNAPPLIED_ENTRIES:
                key = choices.choice(choices.choice([BUSY_KEYS, KEYS]))
                count = choices.randint(1, MAX_BURST_SIZE)

                await self._post(choices.choice(DESKS), "/bursts", {"key": key, "count": count})
                self._published[key] += count

            await work_for(BURST_INTERVAL_SECONDS)

    async def _start_flows(self, choices: random.Random) -> None:
        outcomes = {"chained": "completed", "chained-rejected": "compensated"}

        while self._is_loaded:
            if await self._pools["desk"].fetchval(COUNT_RUNNING_FLOWS) < MAX_RUNNING_FLOWS:
                kind = choices.choice(list(outcomes))
                flow_id = self._ids.new("flow")

                await self._post(choices.choice(DESKS), f"/begin/{kind}", {"name": flow_id})
                self._flows[flow_id] = outcomes[kind]

            await work_for(FLOW_INTERVAL_SECONDS)

    async def _count_unapplied(self) -> int:
        applied: int = await self._pools["depot"].fetchval("SELECT count(*) FROM entries")
        return self._published.total() - applied


@asynccontextmanager
async def run_streaming_system(start_platform: PlatformFactory) -> AsyncIterator[StreamingSystem]:
    """Run the system with ordinary handlers. After the block, the audit and the checker must find nothing."""
    async with AsyncExitStack() as stack:
        system = StreamingSystem(stack)
        async with run_and_check(system, start_platform):
            yield system
