"""Tests of a saga that calls its own service's actions, as an erasure does."""

from dataclasses import dataclass
from typing import Any

from sqlalchemy import text

from dockyard import Action, RejectedError, Saga, SagaRun, Service, Transaction
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

LEFT_OPEN = """
    SELECT transaction_id FROM dockyard.holds
     UNION ALL SELECT gid FROM pg_prepared_xacts WHERE database = current_database()
"""


@dataclass(frozen=True)
class Booking:
    is_paid: bool


BOOK = Action("club", "book", request=Booking)


def recording(phase: str) -> Any:
    async def record(tx: Transaction, _: Any) -> None:
        await tx.session.execute(
            text("INSERT INTO phases VALUES (:id, :phase)"), {"id": tx.id, "phase": phase}
        )

    return record


async def check_payment(tx: Transaction, run: SagaRun[Booking]) -> None:
    if not run.input.is_paid:
        raise RejectedError("the booking is not paid", code="unpaid")


async def test_own_actions_commit_and_are_undone_in_every_mode(
    make_database: DatabaseFactory,
) -> None:
    service, saga = Service("club"), Saga("booking", input=Booking)
    saga.step(BOOK, lambda run: run.input)
    saga.pivot(check_payment)
    tcc, two_phase = saga.as_tcc(), saga.as_two_phase()
    sagas, book = service.coordinator(saga, tcc, two_phase), service.action(BOOK)(recording("book"))
    for phase in ("compensate", "try_", "confirm", "cancel"):
        getattr(book, phase)(recording(phase))

    url = await make_database("club", seed_sql=["CREATE TABLE phases (id text, phase text)"])
    async with run_service(service, url, background_tasks=True) as running:
        for variant, is_paid, expected in (
            (saga, True, {"book"}),
            (saga, False, {"book", "compensate"}),
            (tcc, True, {"try_", "confirm"}),
            (tcc, False, {"try_", "cancel"}),
            (two_phase, True, {"book"}),
            (two_phase, False, set()),
        ):
            async with service.transaction() as tx:
                sagas.start(tx, variant, saga_id := tx.new_id("booking"), Booking(is_paid))
            state = (await sagas.wait(saga_id, WAIT_TIMEOUT_SECONDS)).state
            phases = {
                phase
                for (phase,) in await running.rows(
                    "SELECT phase FROM phases WHERE id = $1", saga_id
                )
            }
            assert (state, phases) == ("completed" if is_paid else "compensated", expected)
            assert (await running.admin_http.get(f"/v1/transactions/{saga_id}")).is_success
        assert await running.rows(LEFT_OPEN) == []
