"""The plain system while it runs: two replicas of each service, their clients, and the outside API."""

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import asyncpg
import httpx
from aiohttp import web
from sqlalchemy import make_url

from dockyard.audit import audit
from dockyard.clock import IdGenerator, SystemClock
from dockyard.testing.fault_proxy import FaultProxy
from dockyard.testing.running_system import TEST_SETTINGS
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.system import HOST, System
from tests.framework.guarantees.once_only.checker import (
    ANNOUNCEMENT_EFFECTS,
    Effect,
    History,
    Receipt,
    StoredSaga,
    find_violations,
)
from tests.framework.guarantees.once_only.contracts import (
    FAILPOINT_PORT_ENV,
    GROUP_COMMIT_ENV,
    SEED_ENV,
)
from tests.framework.guarantees.once_only.shapes import Order, list_shapes
from tests.support.platform_factory import PlatformFactory
from tests.support.temp_databases import change_schema
from tests.support.waiting import work_for

DESCRIPTION = System.load(Path(__file__).with_name("dockyard.toml"))
REPLICAS = ("desk", "desk-2", "depot", "depot-2")
SHORTER_TIMES = TEST_SETTINGS | {
    "lease_seconds": 2,
    "hold_timeout_seconds": 15,
    "prepared_tx_resolve_after_seconds": 15,
}
WORK_TIMEOUT_SECONDS = 180
REQUEST_TIMEOUT_SECONDS = 2
POLL_SECONDS = 0.1
# A paused replica still gets its requests, and handles them when it resumes. Waiting for it would only cost time.
PAUSED_REQUEST_TIMEOUT = httpx.Timeout(REQUEST_TIMEOUT_SECONDS, read=0.05)
# Longer than a call's timeout, so that the HTTP client does not retry by itself.
ASK_TO_WAIT = {"Retry-After": "2"}

# A trigger records what each commit leaves in a saga's row.
SCHEMA = """
    CREATE TABLE effects (at timestamptz DEFAULT clock_timestamp(), id text, step text, what text);
    CREATE INDEX ON effects (id);
    CREATE TABLE counters (name text PRIMARY KEY, value int);
    INSERT INTO counters VALUES ('shared', 0);
    CREATE TABLE projected (at timestamptz DEFAULT clock_timestamp(), id text);
    CREATE TABLE followed (LIKE projected INCLUDING ALL);
    CREATE VIEW all_effects AS TABLE effects UNION ALL SELECT at, id, '', 'projection' FROM projected
                                             UNION ALL SELECT at, id, '', 'reader' FROM followed;
    CREATE TABLE commits (at timestamptz, id text, decision text, status text);
    CREATE INDEX ON commits (id);
    CREATE FUNCTION record_commit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        INSERT INTO commits
        SELECT clock_timestamp(), saga_id, decision, status FROM dockyard.sagas WHERE saga_id = NEW.saga_id;
        RETURN NULL;
    END $$;
    CREATE CONSTRAINT TRIGGER record_commit AFTER UPDATE ON dockyard.sagas INITIALLY DEFERRED
       FOR EACH ROW EXECUTE FUNCTION record_commit()
"""
COUNT_LOST_UPDATES = "SELECT count(*) - (SELECT sum(value) FROM counters) FROM all_effects"
SELECT_SAGAS = """
    SELECT saga_id, input->>'key', coalesce(nullif(outcome, ''), status || ': ' || parked_reason),
           (SELECT entry->>'code' FROM dockyard.saga_log
             WHERE saga_id = sagas.saga_id AND entry->>'type' = 'UndoDecided'),
           ARRAY(SELECT entry->>'step' FROM dockyard.saga_log
                  WHERE saga_id = sagas.saga_id AND entry->>'type' = 'StepPending'),
           ARRAY(SELECT decision FROM commits WHERE id = saga_id ORDER BY at),
           (SELECT min(at) FROM commits WHERE id = saga_id AND commits.status = 'ended'),
           (SELECT min(at) FROM commits WHERE id = saga_id AND commits.status = 'compensating'),
           ARRAY(SELECT jsonb_array_elements_text(entry->'in_flight') FROM dockyard.saga_log
                  WHERE saga_id = sagas.saga_id
                  UNION SELECT entry->>'step' FROM dockyard.saga_log
                  WHERE saga_id = sagas.saga_id AND entry->>'kind' IN ('no-response', 'in-doubt')
                    AND entry->>'wait_seconds' = '0.0')
      FROM dockyard.sagas
"""
SELECT_UNFINISHED = """
    SELECT concat_ws(' ', saga_id, saga, status, parked_reason) FROM dockyard.sagas WHERE status <> 'ended'
     UNION ALL SELECT concat_ws(' ', 'hold', transaction_id, step) FROM dockyard.holds
     UNION ALL SELECT gid FROM pg_prepared_xacts WHERE database = current_database()
     UNION ALL SELECT transaction_id FROM dockyard.tracked_choreographies WHERE status <> 'ended'
     UNION ALL SELECT concat_ws(' ', kind, key, error) FROM dockyard.jobs
                WHERE kind <> 'sweep:holds' AND (kind NOT LIKE 'schedule:%' OR scheduled_at <= now())
"""
SELECT_FLOWS = """
    SELECT transaction_id, coalesce(nullif(outcome, ''), status)
      FROM dockyard.tracked_choreographies ORDER BY started_at
"""
MAKE_SCHEDULE_DUE = """
    UPDATE dockyard.jobs SET scheduled_at = now(), due_at = now() WHERE kind LIKE 'schedule:%' AND scheduled_at > now()
"""
# Applies to the given flows, and to each flow of `STALLING` that has got as far as it can.
MAKE_DEADLINES_DUE = """
    WITH stalled AS (
        UPDATE dockyard.tracked_choreographies SET deadline_at = now()
         WHERE transaction_id IN (
               SELECT transaction_id FROM dockyard.tracked_choreographies
                WHERE status = 'running' AND deadline_at > now() + interval '1 minute'
                  AND (transaction_id = ANY($1) OR (kind, last_event) = ('stalling', 'Stored'))
                  FOR UPDATE SKIP LOCKED)
        RETURNING transaction_id)
    UPDATE dockyard.jobs SET scheduled_at = now(), due_at = now()
     WHERE kind LIKE '%:deadline' AND key IN (TABLE stalled)
"""

# Gets the name of a replica and of the failpoint at which it is blocked, and returns the reply to it.
FailpointHandler = Callable[[str, str], Awaitable[bytes]]


class OutsideApi:
    """An API that applies a request once for each idempotency key.

    Attributes:
        choose_fault: Returns `refuse`, `fail` (after applying the request), `delay` (before), or "" for none.
        requests: Every request, and whether its response was 429.
        is_throttled: Whether a saga whose order asks for 429 still gets it. It has a key from its first request on.
    """

    def __init__(self) -> None:
        self.journal: dict[str, Effect] = {}
        self.requests: list[tuple[Effect, bool]] = []
        self.is_throttled: dict[str, bool] = {}
        self.choose_fault: Callable[[], str] = str

    async def start(self, stack: AsyncExitStack) -> str:
        runner = web.ServerRunner(web.Server(self._handle))
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, HOST, 0).start()
        return f"http://{HOST}:{runner.addresses[0][1]}"

    async def _handle(self, request: web.BaseRequest) -> web.Response:
        fault, (subject, step, what, ordered_fault) = self.choose_fault(), await request.json()
        is_throttled = ordered_fault == "throttle" and self.is_throttled.setdefault(subject, True)
        self.requests.append((Effect(SystemClock().now(), subject, step, what), is_throttled))
        is_new = request.headers["Idempotency-Key"] not in self.journal
        if is_throttled:
            return web.Response(status=429, headers=ASK_TO_WAIT)
        if fault == "refuse":
            return web.Response(status=503)
        if fault == "delay":
            await work_for(REQUEST_TIMEOUT_SECONDS)
        if what != "cancel_pending":  # A review has always been accepted by then.
            effect = Effect(SystemClock().now(), subject, step, what)
            self.journal.setdefault(request.headers["Idempotency-Key"], effect)
        if ordered_fault == "fail-once" and is_new:
            return web.Response(status=503, headers=ASK_TO_WAIT)
        return web.Response(status=500 if fault == "fail" else 200)


class PlainSystem:
    """The test's side of the plain system. `run_plain_system` creates it.

    Attributes:
        on_failpoint: Decides what happens at each failpoint of each replica.
        request_timeout_seconds: How long a client waits before it repeats its request at the other replica.
    """

    platform: LocalPlatform
    settings: Mapping[str, object] = SHORTER_TIMES
    replica_counts: Mapping[str, int] = {"desk": 2, "depot": 2}

    def __init__(self, stack: AsyncExitStack, seed: str, *, group_commit: bool) -> None:
        self.shapes = list_shapes(seed)
        self.outside = OutsideApi()
        self.on_failpoint: FailpointHandler | None = None
        self.request_timeout_seconds = REQUEST_TIMEOUT_SECONDS
        self.links: dict[str, FaultProxy] = {}
        self._stack = stack
        self._variables = {SEED_ENV: seed, GROUP_COMMIT_ENV: "1" if group_commit else ""}
        self._pools: dict[str, Any] = {}
        self._client = httpx.AsyncClient()
        self._urls: dict[str, str] = {}
        self._replicas_by_pid: dict[str, str] = {}
        self._paused: set[str] = set()
        self._ids = IdGenerator(SystemClock())
        self._receipts: list[Receipt] = []
        self._announcements: list[str] = []
        self._reported: set[str] = set()
        self._on_order_end: Callable[[], None] = lambda: None

    async def listen_for_failpoints(self) -> None:
        server = await self._stack.enter_async_context(
            await asyncio.start_server(self._serve_failpoint, HOST, 0)
        )
        self._variables[FAILPOINT_PORT_ENV] = str(server.sockets[0].getsockname()[1])

    async def start(self, start_platform: PlatformFactory) -> None:
        stack = self._stack
        peers = {"outside": await self.outside.start(stack)}
        services = {
            name: replace(service, external_peers=peers)
            for name, service in DESCRIPTION.services.items()
        }
        options = PlatformOptions(
            system=replace(DESCRIPTION, services=services),
            replicas=dict(self.replica_counts),
            environ={
                name: service.to_environ(self.settings) | self._variables
                for name, service in services.items()
            },
            fast_restarts=True,
        )
        self.platform = await asyncio.to_thread(stack.enter_context, start_platform(options))
        self._urls = {name: replica.url for name, replica in self.platform.processes.items()}
        await stack.enter_async_context(self._client)
        for service, url in self.platform.database_urls.items():
            await change_schema(self.platform, service, SCHEMA)
            self._pools[service] = await stack.enter_async_context(
                asyncpg.create_pool(url, min_size=1, max_size=3)
            )

    async def add_links(self) -> None:
        """Restart each replica with a proxy of its own in front of PostgreSQL, which `links` then has."""
        for replica, service in self.platform.processes.items():
            url = make_url(self.platform.database_urls[service.name])
            link = self.links[replica] = FaultProxy((str(url.host), url.port or 5432))
            await link.open()
            self._stack.push_async_callback(link.cut)
            proxied = url.set(host=HOST, port=link.port).render_as_string(hide_password=False)
            environ = (
                service.to_environ(SHORTER_TIMES | {"database_url": proxied}) | self._variables
            )
            await asyncio.to_thread(self.platform.restart, replica, environ)

    def new_receipt(self, order: Order) -> Receipt:
        self._receipts.append(Receipt(order.model_copy(update={"key": self._ids.new("key")})))
        return self._receipts[-1]

    async def place(self, receipt: Receipt, replica: str = "desk") -> None:
        """Act as the client of an order until its saga, and any cancellation, has ended or is parked."""
        receipt.saga_id = await self._post(replica, "/orders", receipt.order.model_dump())
        receipt.state = await self._follow(replica, receipt, receipt.saga_id)
        if receipt.order.is_cancelled and receipt.state == "completed":
            await self._post(replica, f"/cancel/{receipt.saga_id}/{receipt.order.shape}")
            receipt.cancellation_state = await self._follow(
                replica, receipt, f"{receipt.saga_id}/cancel"
            )
        self._on_order_end()

    async def _follow(self, replica: str, receipt: Receipt, saga_id: str) -> str:
        while True:
            state, waits = await self._post(replica, f"/status/{saga_id}")
            if state in {"completed", "compensated", "parked"}:
                return str(state)
            if state == "compensating":
                self.outside.is_throttled[saga_id] = False
            elif self.outside.is_throttled.get(saga_id):
                await self.abort(receipt, replica)
            for wait in waits:
                if wait == receipt.order.aborted_at:
                    await self.abort(receipt, replica)
                else:
                    await self._post(replica, f"/signal/{saga_id}/{wait}")
            await asyncio.sleep(POLL_SECONDS)

    async def abort(self, receipt: Receipt, replica: str) -> None:
        """Abort an order as soon as its saga exists, which may be before its client knows the id."""
        query = "SELECT saga_id FROM dockyard.sagas WHERE input->>'key' = $1"
        while not (saga_id := await self._pools["desk"].fetchval(query, receipt.order.key)):  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)
        receipt.aborts.append(await self._post(replica, f"/abort/{saga_id}"))

    async def announce(self, replica: str = "desk") -> None:
        """Start each kind of background work, and wait for its effects."""
        self._announcements.append(subject := self._ids.new("news"))
        await self._post(replica, "/announcements", {"name": subject})
        await self._pools["desk"].execute(MAKE_SCHEDULE_DUE)
        query = "SELECT what FROM all_effects WHERE id = $1"
        while ANNOUNCEMENT_EFFECTS - {what for (what,) in await self._fetch(query, subject)}:
            await self._pools["desk"].execute(MAKE_DEADLINES_DUE, [])
            await asyncio.sleep(POLL_SECONDS)

    async def _post(self, replica: str, path: str, body: object = None) -> Any:
        """Send a request, and repeat it with the same key at alternating replicas until one responds."""
        headers = {"Idempotency-Key": self._ids.new("request")}
        while True:
            with suppress(httpx.TransportError):
                url = self._urls[replica] + path
                is_paused = replica in self._paused
                timeout = PAUSED_REQUEST_TIMEOUT if is_paused else self.request_timeout_seconds
                response = await self._client.post(url, json=body, headers=headers, timeout=timeout)
                if response.status_code not in {429, 502, 503, 504}:
                    assert response.is_success, f"{path}: {response.text}"
                    return response.json()
            replica = other_desk(replica)
            await asyncio.sleep(POLL_SECONDS)

    @contextmanager
    def paused(self, replica: str) -> Iterator[None]:
        pid = self.platform.kill(replica, signal.SIGSTOP)
        self._paused.add(replica)
        try:
            yield
        finally:
            self._paused.discard(replica)
            os.kill(pid, signal.SIGCONT)

    async def kill(self, replica: str) -> None:
        await asyncio.to_thread(
            self.platform.wait_ready, replica, not_pid=self.platform.kill(replica)
        )

    @asynccontextmanager
    async def working(
        self, timeout_seconds: float = WORK_TIMEOUT_SECONDS
    ) -> AsyncIterator[asyncio.TaskGroup]:
        """Yield a group for clients and faults. Fail unless they and all of the system's work end in time.

        The time begins again whenever an order ends. All handlers of a service write one row, so many orders take
        turns, and on a busy machine each turn takes many times as long.
        """
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(timeout_seconds) as timeout:
                self._on_order_end = lambda: timeout.reschedule(loop.time() + timeout_seconds)
                async with asyncio.TaskGroup() as group:
                    yield group
                await self.settle()
        except TimeoutError:
            raise AssertionError(
                f"the work did not end: {await self._fetch(SELECT_UNFINISHED)}"
            ) from None

    async def settle(self) -> None:
        while await self._fetch(SELECT_UNFINISHED):  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)

    async def wait_for_leases(self) -> None:
        """Wait until both coordinators have a lease. One that was paused has then noticed what it has lost."""
        query = "SELECT count(*) FROM dockyard.replica_leases WHERE expires_at > now()"
        while await self._pools["desk"].fetchval(query) != 2:  # noqa: ASYNC110
            await asyncio.sleep(POLL_SECONDS)

    async def list_effects(self) -> list[Effect]:
        """Return the effects in both services and in the outside API, oldest first."""
        appended = [Effect(*row) for row in await self._fetch("TABLE all_effects")]
        return sorted([*appended, *self.outside.journal.values()])

    async def read_flows(self) -> dict[str, str]:
        """Return the outcome of each flow, or else its status, oldest first."""
        return dict(await self._fetch(SELECT_FLOWS))

    async def find_new_violations(self) -> list[str]:
        """Check the whole history, because a replica may damage an earlier order."""
        effects = await self.list_effects()
        sagas = {row[0]: StoredSaga(*row) for row in await self._fetch(SELECT_SAGAS)}
        history = History(
            self.shapes, self._receipts, self._announcements, effects, sagas, self.outside.requests
        )
        lost = [
            f"a counter has lost {count} updates"
            for (count,) in await self._fetch(COUNT_LOST_UPDATES)
            if count
        ]
        new = [
            violation
            for violation in (*lost, *find_violations(history))
            if violation not in self._reported
        ]
        self._reported.update(new)
        return new

    async def _fetch(self, query: str, *values: object) -> list[Any]:
        return [
            tuple(row) for pool in self._pools.values() for row in await pool.fetch(query, *values)
        ]

    async def _serve_failpoint(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with closing(writer), suppress(ConnectionError):
            pid, _, name = (await reader.readline()).decode().strip().partition(" ")
            if name and self.on_failpoint:
                if pid not in self._replicas_by_pid:
                    self._replicas_by_pid = {
                        str(self.platform.pid(replica)): replica for replica in REPLICAS
                    }
                writer.write(await self.on_failpoint(self._replicas_by_pid[pid], name))


def other_desk(replica: str) -> str:
    return "desk-2" if replica == "desk" else "desk"


@asynccontextmanager
async def run_plain_system(
    start_platform: PlatformFactory,
    seed: str = "",
    *,
    group_commit: bool = False,
    has_failpoints: bool = True,
) -> AsyncIterator[PlainSystem]:
    """Run the system with the sagas of a seed. After the block, the audit and the checker must find nothing.

    Turn `has_failpoints` off for many clients: a replica stops at each failpoint until the busy test has replied.
    """
    async with AsyncExitStack() as stack:
        system = PlainSystem(stack, seed, group_commit=group_commit)
        if has_failpoints:
            await system.listen_for_failpoints()
        async with run_and_check(system, start_platform):
            yield system


@asynccontextmanager
async def run_and_check(
    system: PlainSystem, start_platform: PlatformFactory
) -> AsyncIterator[None]:
    """Run a system during the block, and then fail if the audit or the checker finds anything."""
    await system.start(start_platform)
    try:
        yield
        report = await audit(system.platform.database_urls, settle_seconds=WORK_TIMEOUT_SECONDS)
        problems = [
            *report.violations,
            *report.warnings,
            *report.in_flight,
            *await system.find_new_violations(),
        ]
        assert not problems, "\n".join(map(str, problems))
    finally:
        await asyncio.to_thread(
            system.platform.down
        )  # The replicas need this event loop until they have stopped.
