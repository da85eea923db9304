"""A service whose external action is pending until a test decides it, and the fake outside system that it calls."""

import asyncio
from datetime import timedelta
from typing import Any

from sqlalchemy import text

from dockyard import (
    ExternalCall,
    PendingError,
    RejectedError,
    Service,
    ServiceSettings,
    Transaction,
)
from dockyard.participant.external.action import ExternalActionHandler
from tests.framework.participant.visas import APPLY, Application, Visa, join_trips

TIMEOUT = timedelta(days=3)


class ReviewingConsulate:
    """An outside system that accepts each application, and reviews it until a test changes its status.

    Attributes:
        statuses: By transaction id: reviewing, issued, refused, dropped or withdrawn.
        answer: The arguments of the `PendingError` for an application that is under review.
        status_after_cancel: What a cancellation does to an application that is under review.
        errors: An error to raise once after a call has taken effect, by the call's name.
        gate: While this event is cleared, a response is delayed after the status has been read.
        calls: Every call that has arrived, with its name.
    """

    def __init__(self) -> None:
        self.statuses: dict[str, str] = {}
        self.answer: dict[str, Any] = {
            "timeout": TIMEOUT,
            "details": {"desk": "7"},
            "retry_after_seconds": 600,
        }
        self.status_after_cancel = "dropped"
        self.errors: dict[str, Exception] = {}
        self.gate = asyncio.Event()
        self.gate.set()
        self.calls: list[tuple[str, ExternalCall]] = []

    @property
    def call_names(self) -> list[str]:
        return [name for name, _ in self.calls]

    async def apply(self, call: ExternalCall, application: Application) -> Visa:
        self.statuses.setdefault(call.transaction_id, "reviewing")
        return await self._report("apply", call, call.transaction_id, application)

    async def poll(self, call: ExternalCall, application: Application) -> Visa:
        return await self._report("poll", call, call.reference, application)

    async def _report(
        self, name: str, call: ExternalCall, reference: str, application: Application
    ) -> Visa:
        status = self.statuses[reference]
        await self._respond(name, call)
        if status == "reviewing":
            options: dict[str, Any] = {"reference": reference, **self.answer}
            raise PendingError("under review", **options)
        if status in {"refused", "dropped"}:
            raise RejectedError(f"the application was {status}", code=status)
        return Visa(application.name)

    async def drop(self, call: ExternalCall, application: Application) -> None:
        if self.statuses[call.reference] == "reviewing":
            self.statuses[call.reference] = self.status_after_cancel
        await self._respond("drop", call)

    async def withdraw(self, call: ExternalCall, visa: Visa) -> None:
        self.statuses[call.transaction_id] = "withdrawn"
        await self._respond("withdraw", call)

    async def _respond(self, name: str, call: ExternalCall) -> None:
        self.calls.append((name, call))
        await self.gate.wait()
        if name in self.errors:
            raise self.errors.pop(name)


def declare_apply(
    service: Service[Any], consulate: ReviewingConsulate, *, can_cancel: bool = True
) -> ExternalActionHandler[Application, Visa]:
    """Declare the action. Its hooks write to the table `journal`."""
    apply = service.external_action(APPLY, timeout_seconds=60)(consulate.apply)
    apply.poll(consulate.poll)
    apply.compensate(consulate.withdraw)
    if can_cancel:
        apply.cancel_pending(consulate.drop)

    @apply.on_pending
    async def record_review(tx: Transaction, pending: PendingError) -> None:
        await _write(tx, pending.message)

    @apply.after
    async def record_decision(tx: Transaction, outcome: Visa | RejectedError) -> None:
        await _write(tx, outcome.code if isinstance(outcome, RejectedError) else "issued")

    return apply


def create_service(
    consulate: ReviewingConsulate, *, can_cancel: bool = True
) -> tuple[Service[ServiceSettings], ExternalActionHandler[Application, Visa]]:
    """Declare one replica of the service, and return it with its action."""
    service: Service[ServiceSettings] = Service("visas")
    apply = declare_apply(service, consulate, can_cancel=can_cancel)
    join_trips(service)
    return service, apply


async def _write(tx: Transaction, entry: str) -> None:
    statement = text("INSERT INTO journal (transaction_id, entry) VALUES (:id, :entry)")
    await tx.session.execute(statement, {"id": tx.id, "entry": entry})
