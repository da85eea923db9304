"""A small coordinator whose sagas wait, and have conditions and item lists."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Self

from sqlalchemy import text

from dockyard import Saga, SagaRun, SagaStatus, Service, ServiceSettings, SignalOutcome, Transaction
from dockyard.saga.declaration.builder import WaitStep
from tests.framework.saga.trips import (
    RESERVE_ROOM,
    SEND_VOUCHER,
    TWO_ATTEMPTS,
    RoomRequest,
    until_joined,
)
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

THREE_DAYS = timedelta(days=3)
ADVANCE = (
    text("UPDATE dockyard.saga_waits SET deadline = deadline - CAST(:delta AS interval)"),
    text("UPDATE dockyard.sagas SET wake_at = wake_at - CAST(:delta AS interval)"),
)


@dataclass(frozen=True)
class Application:
    amount: int = 50_000
    nights: tuple[int, ...] = ()
    passport: str = ""


@dataclass(frozen=True)
class Review:
    is_approved: bool = True


APPROVED, DECLINED = Review(), Review(is_approved=False)


def new_saga(name: str = "loan", **options: Any) -> Saga[Application]:
    return Saga(
        name, input=Application, retry=TWO_ATTEMPTS, completion_retry=TWO_ATTEMPTS, **options
    )


def one_night(run: SagaRun[Application]) -> RoomRequest:
    return RoomRequest(1)


def declare_approval(**wait_options: Any) -> tuple[Saga[Application], WaitStep[Review]]:
    """Declare a saga with a remote step before and after a wait."""
    saga = new_saga()
    saga.step(RESERVE_ROOM, one_night, timeout_seconds=WAIT_TIMEOUT_SECONDS)
    approval: WaitStep[Review] = saga.wait(
        "approval", signal=Review, **{"timeout": THREE_DAYS, **wait_options}
    )
    saga.step(SEND_VOUCHER, one_night, timeout_seconds=WAIT_TIMEOUT_SECONDS)
    return saga, approval


class Loans:
    """One replica of a coordinator with the given sagas. It starts the first one by default."""

    def __init__(self, *sagas: Saga[Application]) -> None:
        self.service = Service("trips")
        self.sagas = self.service.coordinator(*sagas)
        self._default = sagas[0]

    @asynccontextmanager
    async def running(self, settings: ServiceSettings) -> AsyncIterator[Self]:
        async with self.service.running(settings):
            await until_joined(self.service.registry.context)
            yield self

    async def start(
        self, application: Application | None = None, saga: Saga[Application] | None = None
    ) -> str:
        async with self.service.transaction() as tx:
            loan_id = tx.new_id("loan")
            self.sagas.start(tx, saga or self._default, loan_id, application or Application())
        return loan_id

    async def start_waiting(self) -> str:
        loan_id = await self.start()
        assert (await self.wait(loan_id)).state == "waiting"
        return loan_id

    async def wait(self, loan_id: str) -> SagaStatus:
        return await self.sagas.wait(loan_id, WAIT_TIMEOUT_SECONDS)

    async def signal(
        self, loan_id: str, wait: WaitStep[Review], review: Review = APPROVED
    ) -> SignalOutcome:
        async with self.service.transaction() as tx:
            return await self.sagas.signal(tx, loan_id, wait, review)

    async def abort(self, loan_id: str) -> bool:
        async with self.service.transaction() as tx:
            return await self.sagas.abort(tx, loan_id, "withdrawn", "the applicant withdrew")

    async def advance(self, delta: timedelta, tx: Transaction | None = None) -> None:
        """Move all deadlines, as if the time had passed."""
        if tx is None:
            async with self.service.transaction() as own:
                return await self.advance(delta, own)
        for statement in ADVANCE:
            await tx.session.execute(statement, {"delta": delta})
        return None

    async def query(self, sql: str, **params: object) -> list[Any]:
        """Run a query, and return its first column."""
        async with self.service.context.database.transaction() as connection:
            return list(await connection.session.scalars(text(sql), params))

    async def log(self, loan_id: str) -> list[str]:
        return await self.query(
            "SELECT entry->>'type' FROM dockyard.saga_log WHERE saga_id = :id ORDER BY seq",
            id=loan_id,
        )

    async def race(self, *calls: Any) -> list[Any]:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(call) for call in calls]
        return [task.result() for task in tasks]
