"""A replica of the visas service, whose external action a test drives."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from dockyard import ExecutionMode, InDoubtError
from dockyard.idempotency.barrier import Operation
from dockyard.participant.external.action import ExternalActionHandler
from tests.framework.participant.visas import (
    APPLY,
    TRIPS,
    Application,
    Consulate,
    Visa,
    create_service,
    describe_event,
)
from tests.support.event_delivery import read_outbox
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.waiting import until

DO, UNDO, CONFIRM = Operation.DO, Operation.UNDO, Operation.CONFIRM
IMMEDIATE, RESERVE, PREPARE = ExecutionMode
AGE_FAILURES = """
    WITH calls AS (UPDATE dockyard.external_calls SET attempted_at = attempted_at - $1::interval)
    UPDATE dockyard.jobs SET failing_since = failing_since - $1, due_at = due_at - $1
"""


@dataclass(frozen=True)
class Replica:
    running: RunningService
    apply: ExternalActionHandler[Application, Visa]
    consulate: Consulate

    async def send(
        self,
        operation: Operation = DO,
        mode: ExecutionMode = IMMEDIATE,
        name: str = "ada",
        trip: str = "t1",
    ) -> str:
        """Send a command, and return "done", "nothing" if the action was not in effect, or the error code."""
        request = Application(name) if operation is DO else None
        (outcome,) = await together(
            self.running.execute(
                APPLY, trip, request, operation, mode=mode, coordinator="trips", is_saga_step=True
            )
        )
        return "nothing" if outcome is None else describe(outcome)

    async def lose_choreographed_response(self, name: str = "ada") -> None:
        """Leave a call in doubt that a choreography has started."""
        self.consulate.errors_after.append(InDoubtError("lost"))
        with pytest.raises(InDoubtError):
            await self.running.execute(
                APPLY, "t1", Application(name), is_choreographed=True, coordinator="trips"
            )

    async def lose_response(
        self, operation: Operation = DO, mode: ExecutionMode = IMMEDIATE, **fields: str
    ) -> None:
        self.consulate.errors_after.append(InDoubtError("lost"))
        assert await self.send(operation, mode, **fields) == "in-doubt"

    async def advance(self, seconds: float) -> None:
        await self.running.rows(AGE_FAILURES, timedelta(seconds=seconds))

    async def wait_for_calls(self, *names: str) -> None:
        async def have_arrived() -> bool:
            return self.consulate.call_names == list(names)

        await until(have_arrived)

    async def journal(self, trip: str = "t1") -> list[str]:
        rows = await self.running.rows(
            "SELECT entry FROM journal WHERE transaction_id = $1 ORDER BY number", trip
        )
        return [entry for (entry,) in rows]

    async def leftovers(self) -> list[str]:
        """Return the kind of each record that must not outlive its transaction."""
        rows = await self.running.rows(
            "SELECT 'call' FROM dockyard.external_calls UNION ALL SELECT 'hold' FROM dockyard.holds"
            " UNION ALL SELECT 'event' FROM dockyard.deferred_events"
            " UNION ALL SELECT 'prepared' FROM pg_prepared_xacts WHERE database = current_database()"
        )
        return [kind for (kind,) in rows]

    async def published(self) -> list[str]:
        return [
            describe_event(event) for _, event in await read_outbox(self.running.service, TRIPS)
        ]


@asynccontextmanager
async def open_replica(
    url: str, consulate: Consulate, *, declared: dict[str, Any] | None = None, **options: Any
) -> AsyncIterator[Replica]:
    service, apply = create_service(consulate, **declared or {})
    async with run_service(service, url, **{"recovery_min_age_seconds": 0, **options}) as running:
        try:
            yield Replica(running, apply, consulate)
        finally:
            consulate.gate.set()
            for (gid,) in await running.rows(
                "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"
            ):
                await running.rows(f"ROLLBACK PREPARED '{gid}'")
