"""The plain system while the test directs the behaviour of its handlers, for many cases at once."""

import asyncio
import json
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from itertools import cycle
from typing import Any

import asyncpg
import httpx

from dockyard.audit import audit
from dockyard.testing.running_system import TEST_SETTINGS
from dockyard_cli.system import HOST
from tests.framework.guarantees.once_only.behaviours import (
    DIRECTOR_PORT_ENV,
    HEALTHY,
    SCHEMA,
    Expectation,
)
from tests.framework.guarantees.once_only.cases import COMPARED_SITES, SITES, Case, End, check_case
from tests.framework.guarantees.once_only.checker import Receipt
from tests.framework.guarantees.once_only.contracts import CALL_TIMEOUT_ENV, CLOSED
from tests.framework.guarantees.once_only.shapes import BEHAVIOUR_SEED, Order
from tests.framework.guarantees.once_only.system import (
    MAKE_DEADLINES_DUE,
    POLL_SECONDS,
    WORK_TIMEOUT_SECONDS,
    PlainSystem,
)
from tests.support.platform_factory import PlatformFactory
from tests.support.temp_databases import change_schema
from tests.support.waiting import until

SETTINGS = TEST_SETTINGS | {
    "recovery_interval_seconds": 0.2,
    "call_park_after_seconds": 0,
    # Dozens of handlers hang or wait at once.
    "database_pool_size": 20,
    # No process fails here, so only a slow machine would reach these.
    "lease_seconds": 60,
    "hold_timeout_seconds": 3600,
}
# A step waits for this much longer than its handler may run, as it does by default.
CALL_MARGIN_SECONDS = 3

# A case is starting until its handler first runs. So a slow machine starts the cases more slowly.
MAX_STARTING_CASES = 6
MAX_RUNNING_CASES = 80
WATCH_INTERVAL_SECONDS = 0.4
LOAD_INTERVAL_SECONDS = 0.75

LOCK_STOCK = "SELECT FROM stock WHERE subject = $1 FOR UPDATE"
ADD_STOCK = "INSERT INTO stock SELECT $1, generate_series(1, $2), 0"
WRITE_QUICKLY = """
    UPDATE stock SET value = value + 1
     WHERE subject = $1 AND number = (SELECT number FROM stock WHERE subject = $1 LIMIT 1 FOR UPDATE SKIP LOCKED)
    RETURNING true
"""
MAKE_DUE = "UPDATE dockyard.jobs SET scheduled_at = now(), due_at = now() WHERE kind = 'schedule:' || $1 RETURNING true"
# A timer's delays would add up to half a minute. The job of an outside call also waits for its saga, and is left alone.
# So is a job with the given error, which never succeeds.
SKIP_BACKOFF = """
    UPDATE dockyard.jobs SET due_at = now()
     WHERE error <> '' AND open_attempts = 0 AND NOT parked AND due_at > now() + interval '1 s'
       AND id NOT IN (SELECT job_id FROM dockyard.external_calls) AND strpos(error, $1) = 0
"""
AWAITS_EFFECT = """
    SELECT NOT EXISTS (SELECT FROM effects WHERE (id, what) = ($1, $2))
       AND NOT EXISTS (SELECT FROM commits WHERE (id, status) = ($1, 'compensating'))
"""
# The states of some subjects' work, each with the reason that an operator sees.
SELECT_STATES = """
    SELECT * FROM (
        SELECT saga_id, 'saga ' || coalesce(nullif(outcome, ''), status), concat_ws(' ', nullif(parked_reason, ''), (
                   SELECT concat(entry->>'code', ': ', entry->>'message') FROM dockyard.saga_log
                    WHERE saga_id = sagas.saga_id AND entry->>'type' = 'UndoDecided'))
          FROM dockyard.sagas
        UNION ALL SELECT coalesce(attributes->>'subject', nullif(key, ''), split_part(kind, ':', 2)),
                         CASE WHEN parked THEN 'dead letter' WHEN failures > 1 THEN 'failing' ELSE 'job' END, error
                    FROM dockyard.jobs WHERE kind NOT LIKE 'schedule:%' OR scheduled_at <= now()
        UNION ALL SELECT transaction_id, 'flow ' || coalesce(nullif(outcome, ''), status), parked_reason || failure_code
                    FROM dockyard.tracked_choreographies
        UNION ALL SELECT stream_id, 'quarantined', reason FROM dockyard.quarantined_streams WHERE attempts > 2
        UNION ALL SELECT id, what, '' FROM all_effects
    ) AS states (subject, state, reason) WHERE subject = ANY($1)
"""
SELECT_ATTEMPTS = """
    SELECT coalesce(max((entry->>'attempt')::int), 0) FROM dockyard.saga_log
     WHERE saga_id = $1 AND entry->>'type' = 'StepFailed'
"""
SELECT_FAILURE_CODES = """
    SELECT saga_id, entry->>'code' FROM dockyard.saga_log WHERE entry->>'type' = 'UndoDecided'
     UNION ALL SELECT transaction_id, failure_code FROM dockyard.tracked_choreographies
"""


class DirectedSystem(PlainSystem):
    """The test's side of the cases. `run_directed_system` creates it."""

    def __init__(
        self, stack: AsyncExitStack, settings: Mapping[str, float], *, group_commit: bool
    ) -> None:
        super().__init__(stack, BEHAVIOUR_SEED, group_commit=group_commit)
        self.settings = {**SETTINGS, **settings}
        self.request_timeout_seconds = WORK_TIMEOUT_SECONDS
        self._variables[CALL_TIMEOUT_ENV] = str(
            settings["handler_timeout_seconds"] + CALL_MARGIN_SECONDS
        )
        self._cases: dict[str, Case] = {}
        self._watched: dict[str, Case] = {}
        self._lock_holders: dict[str, Any] = {}
        self._desks = cycle(["desk", "desk-2"])
        self._violations: list[str] = []

    async def start(self, start_platform: PlatformFactory) -> None:
        server = await self._stack.enter_async_context(
            await asyncio.start_server(self._serve_handler, HOST, 0)
        )
        self._variables[DIRECTOR_PORT_ENV] = str(server.sockets[0].getsockname()[1])

        await super().start(start_platform)
        for service in self._pools:
            await change_schema(self.platform, service, SCHEMA)

    async def run(self, cases: Sequence[Case], sites: Collection[str] = SITES) -> list[str]:
        """Run the cases, with healthy work at the sites meanwhile and afterwards. Return the violations."""
        async with asyncio.TaskGroup() as group:
            watcher = group.create_task(self._watch())
            work = group.create_task(self._run_cases(cases))
            await self._keep_loaded(work, sites)
            await self._run_cases([Case(HEALTHY, site) for site in sites])
            watcher.cancel()

        for violation in await self.find_new_violations():
            case = self._cases.get(violation.partition(":")[0])
            self._violations.append(
                f"{case.name}: wrong effects: {violation}" if case else violation
            )

        report = await audit(self.platform.database_urls, settle_seconds=0)
        awaits_operator = {
            case.subject
            for case in cases
            if case.end in {End.PARKED, End.DEAD_LETTER, End.QUARANTINED}
        }
        self._violations += [
            str(violation) for violation in report.violations if violation.id not in awaits_operator
        ]
        return sorted(self._violations)

    async def start_flow(self, kind: str) -> str:
        """Start a flow that belongs to no case, and return its id."""
        flow_id = self._ids.new("flow")
        await self._post(next(self._desks), f"/begin/{kind}", {"name": flow_id})
        return flow_id

    async def read_failure_codes(self) -> dict[str, str]:
        return dict(await self._fetch(SELECT_FAILURE_CODES))

    def has_logged(self, service: str, message: str) -> bool:
        return any(
            message in self.platform.home.log(replica).read_text()
            for replica in (service, f"{service}-2")
        )

    async def _keep_loaded(self, work: asyncio.Task[None], sites: Collection[str]) -> None:
        """Start a healthy case of each kind in turn, unless the last one still runs, until the work is done."""
        latest: dict[str, asyncio.Task[None]] = {}
        turns = cycle(
            site for site in sites if site != "schedule"
        )  # A schedule has only one run at a time.
        async with asyncio.TaskGroup() as group:
            while not work.done():
                site = next(turns)
                if site not in latest or latest[site].done():
                    latest[site] = group.create_task(self._run_case(Case(HEALTHY, site)))
                await asyncio.wait([work], timeout=LOAD_INTERVAL_SECONDS)

    async def _run_cases(self, cases: Sequence[Case]) -> None:
        started: dict[asyncio.Task[None], Case] = {}

        async def has_room() -> bool:
            running = [case for task, case in started.items() if not task.done()]
            # Background work may wait in its queue, which says nothing about the machine.
            starting = [
                case for case in running if not case.runs and isinstance(case.site.work, Order)
            ]
            return len(running) < MAX_RUNNING_CASES and len(starting) < MAX_STARTING_CASES

        async with asyncio.TaskGroup() as group:
            for case in cases:
                await until(has_room, 2 * WORK_TIMEOUT_SECONDS, POLL_SECONDS / 2)
                started[group.create_task(self._run_case(case))] = case

    async def _run_case(self, case: Case) -> None:
        async def has_ended() -> bool:
            return case.end is not None

        case.subject = (
            case.behaviour_name if case.site.work == "schedule" else self._ids.new("case")
        )
        self._cases[case.subject] = case
        try:
            await self._add_rows(case)
            with suppress(TimeoutError):
                async with asyncio.timeout(WORK_TIMEOUT_SECONDS):
                    await self._begin(case)
                    self._watched[case.subject] = case
                    await until(has_ended, WORK_TIMEOUT_SECONDS, POLL_SECONDS)
        finally:
            self._watched.pop(case.subject, None)
            await self._unlock(case)

        case.attempts = await self._pools["desk"].fetchval(SELECT_ATTEMPTS, case.subject)
        await self._keep_receipt(case)
        for problem in [*check_case(case), *await self._check_rows(case)]:
            self._violations.append(f"{case.name}: {problem}")
            print(self._violations[-1])

    async def _add_rows(self, case: Case) -> None:
        if case.behaviour.rows:
            await self._pools[case.site.service].execute(
                ADD_STOCK, case.subject, case.behaviour.rows
            )
        if case.behaviour.is_locked:
            holder = await asyncpg.connect(self.platform.database_urls[case.site.service])
            self._lock_holders[case.subject] = holder
            await holder.execute("BEGIN")
            await holder.execute(LOCK_STOCK, case.subject)

    async def _unlock(self, case: Case) -> None:
        if holder := self._lock_holders.pop(case.subject, None):
            await holder.close()

    async def _begin(self, case: Case) -> None:
        work = case.site.work
        if isinstance(work, Order):
            await self._post(
                next(self._desks), "/orders", work.model_dump() | {"key": case.subject}
            )
        elif work == "schedule":
            await until(lambda: self._pools["desk"].fetchval(MAKE_DUE, case.subject))
        elif work == "command":
            await self._send_command(case)
        else:
            await self._post(next(self._desks), f"/begin/{work}", {"name": case.subject})

    async def _send_command(self, case: Case) -> None:
        """Act as a client that retries after a 429 or a server's error, but only twice if the handler is broken."""
        headers = {"Idempotency-Key": case.subject}
        while case.end is None:
            url = f"{self._urls[next(self._desks)]}/begin/command"
            with suppress(httpx.TransportError):
                response = await self._client.post(
                    url, json={"name": case.subject}, headers=headers, timeout=None
                )
                if response.is_success:
                    return

                case.reason += response.text
                gives_up = case.behaviour.expectation is Expectation.FAILS and case.runs > 2
                is_busy = response.status_code == httpx.codes.TOO_MANY_REQUESTS
                if not is_busy and (response.is_client_error or gives_up):
                    case.end = End.REFUSED
            await asyncio.sleep(POLL_SECONDS)

    async def _watch(self) -> None:
        """Note the end of each case, with one query for all of them, and shorten the waits of failed work."""
        while True:
            cases = [case for case in self._watched.values() if case.end is None]
            states: dict[str, list[tuple[str, str]]] = {case.subject: [] for case in cases}
            for subject, state, reason in await self._fetch(SELECT_STATES, list(states)):
                states[subject].append((state, reason))

            for case in cases:
                found = {state for state, _ in states[case.subject]}
                case.reason = "; ".join(reason for _, reason in states[case.subject] if reason)
                if "failing" in found:
                    case.counted_error = case.counted_error or case.reason
                if case.needs_deadline and "dead letter" in found:
                    case.dead_letter_reason = case.dead_letter_reason or case.reason
                else:
                    case.end = _find_end(case, found)

            stalled = [case.subject for case in cases if case.dead_letter_reason]
            await self._pools["desk"].execute(MAKE_DEADLINES_DUE, stalled)
            await self._fetch(SKIP_BACKOFF, CLOSED)
            await asyncio.sleep(WATCH_INTERVAL_SECONDS)

    async def _keep_receipt(self, case: Case) -> None:
        """Hand a saga that has ended to the checker."""
        if isinstance(case.site.work, Order) and case.end in {End.SUCCEEDED, End.COMPENSATED}:
            state, _ = await self._post(next(self._desks), f"/status/{case.subject}")
            self._receipts.append(
                Receipt(case.site.work, case.subject, state, is_broken=case.end is End.COMPENSATED)
            )

    async def _check_rows(self, case: Case) -> list[str]:
        if not case.behaviour.rows or case.end is not End.SUCCEEDED:
            return []

        query = "SELECT sum(value) FROM stock WHERE subject = $1"
        total = await self._pools[case.site.service].fetchval(query, case.subject)
        expected = case.behaviour.rows + case.quick_writes
        return (
            []
            if total == expected
            else [f"lost update: the rows add up to {total}, and not to {expected}"]
        )

    async def _serve_handler(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        with closing(writer), suppress(ConnectionError):
            match json.loads(await reader.readline() or "null"):
                case ["run", subject, step, what, is_changed]:
                    reply = await self._direct(subject, step, what, is_changed=is_changed)
                    writer.write(json.dumps(reply).encode())
                case ["pending", subject]:
                    writer.write(
                        json.dumps(await self._awaits_on_pending(self._cases[subject])).encode()
                    )
                case ["overtake", subject]:
                    await self._overtake(self._cases[subject])
                    writer.write(b"null")

    async def _direct(
        self, subject: str, step: str, what: str, *, is_changed: bool
    ) -> tuple[str, bool]:
        """Count a handler's run. Return the name of its behaviour, if it has one, and whether the cause lasts."""
        case = self._cases.get(subject)
        if case is None or what != case.site.what or not step.startswith(case.site.step):
            return "", False

        case.runs += 1
        case.has_seen_a_change |= is_changed
        if not case.has_cause:
            await self._unlock(case)
        return case.behaviour_name, case.has_cause

    async def _awaits_on_pending(self, case: Case) -> bool:
        if case.site_name != "saga-on-pending":
            return False
        return bool(await self._pools["desk"].fetchval(AWAITS_EFFECT, case.subject, case.site.what))

    async def _overtake(self, case: Case) -> None:
        if await self._pools[case.site.service].fetchval(WRITE_QUICKLY, case.subject):
            case.quick_writes += 1


def _find_end(case: Case, states: set[str]) -> End | None:
    """Return how a case has ended, from the states of its work and the names of its effects."""
    work = case.site.work

    if isinstance(work, Order):
        is_as_ordered = case.reason.startswith(("as-ordered", "aborted"))
        ends = {
            "saga completed": End.SUCCEEDED,
            "saga compensated": End.SUCCEEDED if is_as_ordered else End.COMPENSATED,
            "saga parked": End.PARKED,
        }
    elif case.site_name in COMPARED_SITES:
        ends = {
            "dead letter": End.DEAD_LETTER,
            "flow completed": End.SUCCEEDED,
            "flow compensated": End.SUCCEEDED if "as-ordered" in case.reason else End.COMPENSATED,
            "flow parked": End.PARKED,
        }
    elif work in {"timer", "schedule"} and states <= {"command"}:
        return End.DROPPED
    else:
        ends = {
            case.site.what: End.SUCCEEDED,
            "delivered": End.SUCCEEDED,
            "dead letter": End.DEAD_LETTER,
            "quarantined": End.QUARANTINED,
            "flow compensated": End.COMPENSATED,
            "flow parked": End.PARKED,
        }

    return next((end for state, end in ends.items() if state in states), None)


@asynccontextmanager
async def run_directed_system(
    start_platform: PlatformFactory, settings: Mapping[str, float], *, group_commit: bool
) -> AsyncIterator[DirectedSystem]:
    async with AsyncExitStack() as stack:
        system = DirectedSystem(stack, settings, group_commit=group_commit)
        await system.start(start_platform)
        try:
            yield system
        finally:
            await asyncio.to_thread(
                system.platform.down
            )  # The replicas need this event loop until they have stopped.
