"""A replica of the service whose external action is pending until a test decides it."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from dockyard import UnavailableError
from dockyard.admin.audit_trail import read_trail
from dockyard.audit.builtin_invariants import COUNT_EXTERNAL_CALLS
from dockyard.idempotency.barrier import Operation
from dockyard.participant.external.action import ExternalActionHandler
from dockyard.participant.termination import CoordinatorDirectory
from tests.framework.participant.old_keys import EndedExcept
from tests.framework.participant.reviews import ReviewingConsulate, create_service
from tests.framework.participant.visas import APPLY, TRIPS, Application, Visa, describe_event
from tests.support.event_delivery import read_outbox
from tests.support.jobs import PASS_TIME
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.waiting import until

DO, UNDO = Operation.DO, Operation.UNDO
ADVANCE = f"""
    WITH jobs AS ({PASS_TIME})
    UPDATE dockyard.external_calls SET pending_since = pending_since - $1, pending_until = pending_until - $1,
           attempted_at = attempted_at - $1, first_attempted_at = first_attempted_at - $1
"""  # noqa: S608


class WokenCoordinator(EndedExcept):
    """A coordinator that records the transactions that it is told to wake, unless it is down."""

    def __init__(self) -> None:
        super().__init__()
        self.woken: list[str] = []
        self.is_down = False

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        if self.is_down:
            raise UnavailableError("down")
        self.woken += transaction_ids


@dataclass(frozen=True)
class Replica:
    running: RunningService
    apply: ExternalActionHandler[Application, Visa]
    consulate: ReviewingConsulate
    coordinator: WokenCoordinator

    async def execute(self, operation: Operation = DO, **fields: Any) -> Any:
        """Send a command for the transaction t1, and return its result or error."""
        request = Application() if operation is DO else None
        fields |= {"coordinator": "trips", "is_saga_step": True}
        return (await together(self.running.execute(APPLY, "t1", request, operation, **fields)))[0]

    async def send(self, operation: Operation = DO) -> str:
        outcome = await self.execute(operation)
        return "nothing" if outcome is None else describe(outcome)

    async def refresh(self, transaction_id: str = "t1", step: str = "") -> None:
        async with self.running.service.transaction() as tx:
            await self.apply.refresh(tx, transaction_id, step)

    async def advance(self, duration: timedelta) -> None:
        await self.running.rows(ADVANCE, duration)

    async def count_calls_after(self, duration: timedelta) -> int:
        """Let time pass, run the background work, and return the number of calls that it has made."""
        before = len(self.consulate.calls)
        await self.advance(duration)
        await self.apply.recover()
        return len(self.consulate.calls) - before

    async def wait_for_calls(self, count: int) -> None:
        async def have_arrived() -> bool:
            return len(self.consulate.calls) >= count

        await until(have_arrived)

    async def journal(self) -> list[str]:
        return [
            entry
            for (entry,) in await self.running.rows("SELECT entry FROM journal ORDER BY number")
        ]

    async def leftovers(self) -> list[str]:
        rows = await self.running.rows(
            "SELECT operation FROM dockyard.external_calls UNION ALL SELECT 'wake' FROM dockyard.jobs"
            " WHERE kind LIKE 'wake:%'"
            " UNION ALL SELECT 'event' FROM dockyard.deferred_events ORDER BY 1"
        )
        return [kind for (kind,) in rows]

    async def backlog(self) -> int:
        """Return the number of calls that the audit waits for."""
        ((count,),) = await self.running.rows(COUNT_EXTERNAL_CALLS.text)
        return int(count)

    async def trail(self) -> list[str]:
        return [
            event.description for event in (await read_trail(self.running.context, "t1")).events
        ]

    async def published(self) -> list[str]:
        return [
            describe_event(event) for _, event in await read_outbox(self.running.service, TRIPS)
        ]


@asynccontextmanager
async def open_replica(
    url: str, consulate: ReviewingConsulate, *, can_cancel: bool = True, **options: Any
) -> AsyncIterator[Replica]:
    service, apply = create_service(consulate, can_cancel=can_cancel)
    async with run_service(service, url, **{"recovery_min_age_seconds": 0, **options}) as running:
        coordinator = WokenCoordinator()
        running.context.get(CoordinatorDirectory).add("trips", coordinator)
        try:
            yield Replica(running, apply, consulate, coordinator)
        finally:
            consulate.gate.set()
