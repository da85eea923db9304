"""A service that notes, for a timer, a schedule and a sleep, by how much `tx.now` is past the due time."""

from datetime import datetime, timedelta
from typing import Any

from fastapi import Security
from pydantic import BaseModel
from sqlalchemy import text

from dockyard import Saga, SagaRun, Service, Transaction, anonymous

MONTH = timedelta(days=30)


class Period(BaseModel):
    due_at: datetime


service: Service[Any] = Service("billing")
grace = Saga("grace", input=Period)
grace.sleep("week", lambda run: run.input.due_at)


async def note(tx: Transaction, name: str, due_at: datetime) -> None:
    await tx.session.execute(
        text("INSERT INTO runs VALUES (:name, :late)"), {"name": name, "late": tx.now - due_at}
    )


@grace.pivot
async def end_grace(tx: Transaction, run: SagaRun[Period]) -> None:
    await note(tx, "sleep", run.input.due_at)


sagas = service.coordinator(grace)


@service.command()
async def renew(tx: Transaction, period: Period) -> None:
    await note(tx, "timer", period.due_at)
    tx.schedule(
        renew, Period(due_at=period.due_at + MONTH), at=period.due_at + MONTH, key="renewal"
    )
    sagas.start(tx, grace, tx.new_id("grace"), Period(due_at=period.due_at + timedelta(days=4)))


@service.schedule("0 3 * * *", timezone="Europe/Berlin")
async def close_day(tx: Transaction, due_at: datetime) -> None:
    await note(tx, "schedule", due_at)


@service.app.post("/subscriptions", dependencies=[Security(anonymous)])
async def subscribe(period: Period) -> None:
    await renew(period, key="first")
