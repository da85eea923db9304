"""The participant of the plain system: actions, their hooks, choreographed steps and subscribers."""

import os
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from sqlalchemy import Column, MetaData, Table, Text, text
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import (
    ExternalCall,
    PendingError,
    RecordedEvent,
    Service,
    Transaction,
    UnavailableError,
)
from dockyard.choreography import ChoreographyStep
from dockyard.messaging import Delivery
from dockyard.process import failpoints
from tests.framework.guarantees.once_only import contracts
from tests.framework.guarantees.once_only.behaviours import IS_DIRECTED, behave, is_kept_pending
from tests.framework.guarantees.once_only.contracts import (
    CALL_TIMEOUT_SECONDS,
    GROUP_COMMIT,
    STORE,
    Counter,
    Entry,
    Work,
    accept,
    append,
    call_outside,
)
from tests.support.waiting import work_for

INSERT_ENTRY = text("""
    INSERT INTO entries (key, number, pid, is_batch, predecessors)
    VALUES (:key, :number, :pid, :is_batch, (SELECT count(*) FROM entries WHERE key = :key))
""")

failpoints.observe(contracts.report_failpoint)
service = Service("depot")
outside = service.http_client("outside")


def appending(what: str) -> Any:
    async def handler(tx: Transaction, argument: object) -> None:
        await append(tx, what, argument)

    return handler


def calling(what: str) -> Any:
    async def function(call: ExternalCall, work: Work) -> None:
        await call_outside(outside(), call, what, work)

    return function


async def put_away(tx: Transaction, work: Work) -> Work:
    await append(tx, "do", work)
    return accept(work)


store = service.action(STORE, group_commit=GROUP_COMMIT)(put_away)


@store.try_
async def hold(tx: Transaction, work: Work) -> Work:
    await append(tx, "try", work)
    return accept(work)


store.compensate(appending("undo"))
store.confirm(appending("confirm"))
store.cancel(appending("cancel"))


@service.external_action(
    contracts.CHARGE,
    timeout_seconds=CALL_TIMEOUT_SECONDS,
    group_commit=GROUP_COMMIT,
    service_clients_only=True,
)
async def charge(call: ExternalCall, work: Work) -> Work:
    accept(work)
    await call_outside(outside(), call, "do", work, work.api_fault)
    return work


@charge.try_
async def authorise(call: ExternalCall, work: Work) -> Work:
    accept(work)
    await call_outside(outside(), call, "try", work, work.api_fault)
    return work


charge.before(appending("before call"))
charge.after(appending("after call"))
for phase, declare in {
    "undo": charge.compensate,
    "confirm": charge.confirm,
    "cancel": charge.cancel,
}.items():
    declared = declare(calling(phase))
    declared.before(appending(f"before {phase}"))
    declared.after(appending(f"after {phase}"))


@service.external_action(
    contracts.REVIEW, timeout_seconds=CALL_TIMEOUT_SECONDS, group_commit=GROUP_COMMIT
)
async def review(call: ExternalCall, work: Work) -> Work:
    accept(work)
    await call_outside(outside(), call, "do", work)
    raise PendingError(
        "under review", timeout=timedelta(hours=1), reference="review", retry_after_seconds=0.2
    )


@review.poll
async def read_review(call: ExternalCall, work: Work) -> Work:
    await behave(None, call.transaction_id, call.step, "poll", [work])
    if await is_kept_pending(call.transaction_id):
        raise PendingError("under review", timeout=timedelta(hours=1), retry_after_seconds=0.2)
    return work


review.on_pending(appending("on_pending of the action"))
review.cancel_pending(calling("cancel_pending"))
review.compensate(calling("undo"))


@service.action(contracts.DISPATCH, group_commit=GROUP_COMMIT)
async def dispatch(tx: Transaction, stored: contracts.Stored) -> None:
    raise UnavailableError(contracts.CLOSED, retry_after_seconds=60)


dispatch.compensate(appending("undo"))


def to_stored(tx: Transaction, event: object, work: Work) -> contracts.Stored:
    return contracts.Stored(name=work.name)


service.join(contracts.COMPLETING, STORE, completed=to_stored)
service.join(contracts.STALLING, STORE, request=lambda _: Work(), completed=to_stored)
service.join(contracts.STALLING, contracts.DISPATCH)
service.subscribe(contracts.NOTICES, Work)(appending("subscriber"))


async def handle_batch(batch: Sequence[tuple[Transaction, Work]]) -> None:
    for tx, work in batch:
        await append(tx, "subscriber", work)


async def deliver(delivery: Delivery, work: Work) -> None:
    await behave(None, work.name, "", "delivery", [work])
    async with service.transaction() as tx:
        await append(
            tx, "delivered", subject=work.name, step=tx.new_id("attempt")
        )  # A delivery may be repeated.


def join_chain(step: ChoreographyStep) -> None:
    """Join with a step that passes the order on. Only the last step rejects an order that asks for a rejection."""
    is_last = step.action is contracts.LAST
    service.join(
        contracts.CHAINED,
        step.action,
        request=lambda event: Work(is_rejected=event.is_rejected and is_last),
        completed=lambda tx, event, result: step.completed(is_rejected=event.is_rejected),
    )


@service.action(contracts.PACK)
async def pack(tx: Transaction, work: Work) -> None:
    await work_for(contracts.PACKING_SECONDS)
    await append(tx, "do")


@pack.compensate
async def unpack(tx: Transaction, result: None) -> None:
    await work_for(contracts.PACKING_SECONDS)
    await append(tx, "undo")


async def enter_batch(batch: Sequence[tuple[Transaction, Entry]]) -> None:
    """Append the rows before the slow work, so that a fault finds a transaction that has written."""
    for tx, entry in batch:
        row = {"key": tx.id, "number": entry.number, "pid": os.getpid(), "is_batch": GROUP_COMMIT}
        await tx.session.execute(INSERT_ENTRY, row)

    await work_for(contracts.ENTRY_SECONDS)


async def enter(tx: Transaction, entry: Entry) -> None:
    await enter_batch([(tx, entry)])


if contracts.HAS_ALL_TOPICS:
    for action in (contracts.FIRST, contracts.MIDDLE, contracts.LAST):
        service.action(action, group_commit=GROUP_COMMIT)(put_away).compensate(appending("undo"))
    for chained_step in contracts.CHAINED.steps:
        join_chain(chained_step)
    service.join(contracts.HURRIED, contracts.PACK)

    service.subscribe_batch(contracts.BATCHES, Work)(handle_batch)
    service.subscribe_external(contracts.DELIVERIES, Work, name="outside")(deliver)

    if GROUP_COMMIT:
        service.subscribe_batch(contracts.ENTRIES, Entry)(enter_batch)
    else:
        service.subscribe(contracts.ENTRIES, Entry)(enter)


followed = Table("followed", MetaData(), Column("id", Text))


async def follow_announcements(session: AsyncSession, event: RecordedEvent) -> None:
    (await session.get_one(Counter, "shared")).value += 1
    await session.execute(followed.insert().values(id=event.aggregate_id))


# The directed cases count each effect of their work, and this projection has no behaviour of its own.
if not IS_DIRECTED:
    tables = [followed, Counter.metadata.tables["counters"]]
    service.projection(of=contracts.ANNOUNCEMENTS, tables=tables)(follow_announcements)
