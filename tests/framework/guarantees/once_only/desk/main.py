"""The coordinator of the plain system: sagas, commands, a timer, a schedule, trackers and a projection."""

import os
from contextlib import nullcontext
from datetime import datetime, timedelta
from typing import Any

from fastapi import APIRouter, Security
from sqlalchemy import Column, MetaData, Table, Text, text
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import (
    Aggregate,
    ExternalCall,
    IdempotencyKey,
    RecordedEvent,
    RejectedError,
    RetryPolicy,
    Saga,
    SagaRun,
    Service,
    Transaction,
    anonymous,
)
from dockyard.process import failpoints
from tests.framework.guarantees.once_only import contracts
from tests.framework.guarantees.once_only.behaviours import (
    BEHAVIOURS,
    IS_DIRECTED,
    MAX_ATTEMPTS,
    behave,
)
from tests.framework.guarantees.once_only.contracts import (
    CALL_TIMEOUT_SECONDS,
    GROUP_COMMIT,
    NOTICES,
    Counter,
    Work,
    accept,
    append,
    call_outside,
)
from tests.framework.guarantees.once_only.shapes import (
    ACTIONS,
    ITEMS,
    Kind,
    Order,
    Shape,
    kind_of,
    list_shapes,
)

HAS_RUN = text("SELECT true FROM effects WHERE id = :id AND step = :step")
# The row stays locked until the commit, so the numbers of a key are in the order of the commits.
TAKE_NUMBERS = text("""
    INSERT INTO entry_counts VALUES (:key, :count)
        ON CONFLICT (key) DO UPDATE SET count = entry_counts.count + excluded.count
    RETURNING count
""")
MOMENT = timedelta(seconds=0.2)
QUICK_RETRY = RetryPolicy(MAX_ATTEMPTS, first_delay_seconds=0.1, max_delay_seconds=1.0)
RETRIES: dict[str, Any] = (
    {"retry": QUICK_RETRY, "completion_retry": QUICK_RETRY} if IS_DIRECTED else {}
)
TOPICS = {topic.name: topic for topic in (NOTICES, contracts.BATCHES, contracts.DELIVERIES)}

failpoints.observe(contracts.report_failpoint)
service = Service("desk")
service.publishes(NOTICES)
outside = service.http_client("outside")
waits: dict[str, Any] = {}


def work_for(run: SagaRun[Order], step: str) -> Work:
    return Work(is_rejected=run.input.rejected_at == step, api_fault=run.input.api_fault)


async def do_locally(tx: Transaction, run: SagaRun[Order]) -> None:
    await append(tx, "do", run)
    accept(work_for(run, tx.step))
    if run.input.aborted_at == tx.step:
        await abort(tx, run.id)


async def undo_locally(tx: Transaction, run: SagaRun[Order], result: None) -> None:
    await append(tx, "undo", run)


async def local_0(tx: Transaction, run: SagaRun[Order]) -> None:
    if run.input.rejects_repeat and await tx.session.scalar(
        HAS_RUN, {"id": tx.id, "step": tx.step}
    ):
        raise RejectedError("the order is no longer pending", code="repeated")
    await do_locally(tx, run)


async def do_outside(call: ExternalCall, run: SagaRun[Order]) -> None:
    accept(work_for(run, call.step))
    await call_outside(outside(), call, "do", run, run.input.api_fault)


async def undo_outside(call: ExternalCall, run: SagaRun[Order], result: None) -> None:
    await call_outside(outside(), call, "undo", run)


async def on_failure(tx: Transaction, argument: object) -> None:
    await append(tx, "on_failure", argument)


async def on_abort(tx: Transaction, argument: object) -> None:
    await append(tx, "on_abort", argument)


def add_step(saga: Saga[Order], shape: Shape, name: str) -> None:
    kind, is_pivot = kind_of(name), name == shape.pivot
    options: dict[str, Any] = {"name": name, "timeout_seconds": CALL_TIMEOUT_SECONDS}

    def list_items(run: SagaRun[Order]) -> list[Work]:
        """Return other items in each process, so that a second evaluation would show. Only the last may be rejected."""
        is_rejected = work_for(run, name).is_rejected
        return [
            Work(name=f"{item}{os.getpid()}", is_rejected=is_rejected and item == ITEMS[-1])
            for item in ITEMS
        ]

    async def on_pending(tx: Transaction, run: SagaRun[Order], pending: object) -> None:
        await append(tx, "on_pending of the saga", run, pending, step=name)

    if kind is Kind.LOCAL and is_pivot:
        saga.pivot(local_0)
    elif kind in {Kind.LOCAL, Kind.UNCOMPENSATED}:
        local = saga.local(name=name, compensate=kind is Kind.LOCAL)(do_locally)
        if kind is Kind.LOCAL and name in shape.steps_before:
            local.compensate(undo_locally)
    elif kind is Kind.OUTSIDE:
        external = saga.external(pivot=is_pivot, service_clients_only=True, **options)(do_outside)
        if name in shape.steps_before:
            external.compensate(undo_outside)
    elif kind is Kind.ITEMS:
        saga.for_each(
            ACTIONS[kind], list_items, key=lambda work: work.name, max_items=len(ITEMS), **options
        )
    elif kind is Kind.WAIT:
        waits[name] = saga.wait(
            name, signal=Work, timeout=timedelta(hours=1), when=lambda run: True
        )
    elif kind is Kind.SLEEP:
        saga.sleep(name, MOMENT)
    else:
        hook = on_pending if kind is Kind.REVIEW else None
        action = contracts.CHAIN.get(name, ACTIONS[kind])
        saga.step(
            action, lambda run: work_for(run, name), pivot=is_pivot, on_pending=hook, **options
        )


def declare(name: str, shape: Shape) -> Saga[Order]:
    saga = Saga(name, input=Order, group_commit=GROUP_COMMIT, **RETRIES)
    for group in f"{shape.before} {shape.pivot} {shape.after}".split():
        with saga.parallel() if "+" in group else nullcontext():
            for step in group.split("+"):
                add_step(saga, shape, step)
    saga.on_failure(on_failure)
    saga.on_abort(on_abort)
    if shape.mode == "saga":
        return saga
    return saga.as_tcc() if shape.mode == "tcc" else saga.as_two_phase()


def declare_cancellation(name: str, shape: Shape) -> Saga[Work]:
    saga = Saga(f"cancel-{name}", input=Work)
    actions = {
        ACTIONS[kind].name: ACTIONS[kind] for kind in map(kind_of, shape.steps) if kind in ACTIONS
    }
    for index, action in enumerate(actions.values()):
        saga.undo(action, pivot=index == 0, timeout_seconds=CALL_TIMEOUT_SECONDS)
    return saga


shapes = list_shapes(os.environ.get(contracts.SEED_ENV, ""))
declared = {name: declare(name, shape) for name, shape in shapes.items()}
cancellations = {
    name: declare_cancellation(name, shape)
    for name, shape in shapes.items()
    if shape.is_cancellable
}
# The test brings a deadline forward when its flow has stalled. After a short timeout, a kill, a pause or a slow machine
# would make the depot skip the steps that the test is about.
stalling = service.track(contracts.STALLING, timeout_seconds=3600, group_commit=GROUP_COMMIT)
completing = service.track(contracts.COMPLETING, timeout_seconds=3600, group_commit=GROUP_COMMIT)
sagas = service.coordinator(*declared.values(), *cancellations.values())


async def abort(tx: Transaction, saga_id: str) -> bool:
    return await sagas.abort(tx, saga_id, "aborted", "the client has withdrawn the order")


@service.command(group_commit=GROUP_COMMIT)
async def place(tx: Transaction, order: Order) -> Work:
    saga_id = order.key if IS_DIRECTED else tx.new_id("saga")
    await append(tx, "command", subject=saga_id)
    sagas.start(tx, declared[order.shape], saga_id, order)
    return Work(name=saga_id)


class Announcement(Aggregate, events=[contracts.Announced]):
    def apply(self, event: object) -> None:
        pass


@service.command(group_commit=GROUP_COMMIT)
async def announce(tx: Transaction, work: Work) -> None:
    await append(tx, "command", subject=work.name)
    tx.publish(NOTICES, work, key=work.name)
    stalling.start(tx, work.name, contracts.Announced())
    completing.start(tx, tx.new_id("flow"), work)
    tx.schedule(remind, work, after=MOMENT, key=work.name)
    tx.add(announcement := Announcement(work.name))
    announcement.record(contracts.Announced())


@service.command(group_commit=GROUP_COMMIT)
async def remind(tx: Transaction, work: Work) -> None:
    await append(tx, "timer", work)


@service.schedule("0 0 * * *")
async def close_day(tx: Transaction, due_at: datetime) -> None:
    await append(tx, str(due_at.toordinal()), subject="schedule")


@completing.on_success
async def on_success(tx: Transaction, event: contracts.Stored) -> None:
    await append(tx, "on_success", event, subject=event.name)


stalling.on_abort(on_abort)
stalling.on_failure(on_failure)

service.history(contracts.ANNOUNCEMENTS, of=Announcement)(lambda _id, event: event)

projected = Table("projected", MetaData(), Column("id", Text))


# Directed cases share this projection, and some fail for ever. The tests with crashes use the default.
@service.projection(
    of=Announcement, tables=[projected, Counter.metadata.tables["counters"]], quarantine=IS_DIRECTED
)
async def announcements(session: AsyncSession, event: RecordedEvent) -> None:
    await behave(session, event.aggregate_id, "", "projection", [event])
    (await session.get_one(Counter, "shared")).value += 1
    await session.execute(projected.insert().values(id=event.aggregate_id))


routes = APIRouter(dependencies=[Security(anonymous)])


@routes.post("/announcements")
async def post_announcement(work: Work, key: IdempotencyKey) -> None:
    await announce(work, key=key)


@routes.post("/orders")
async def post_order(order: Order, key: IdempotencyKey) -> str:
    if order.is_direct:
        return (await sagas.run(declared[order.shape], order, key=key, wait_seconds=0)).saga_id
    return (await place(order, key=key)).name


@routes.post("/status/{saga_id:path}")
async def read_status(saga_id: str) -> tuple[str, list[str]]:
    status = await sagas.wait(saga_id, 0.5)
    return status.state, [pending.step for pending in status.pending if pending.step in waits]


@routes.post("/signal/{saga_id}/{wait}")
async def post_signal(saga_id: str, wait: str) -> str:
    async with service.transaction() as tx:
        return await sagas.signal(tx, saga_id, waits[wait], Work())


@routes.post("/abort/{saga_id}")
async def post_abort(saga_id: str) -> bool:
    async with service.transaction() as tx:
        return await abort(tx, saga_id)


@routes.post("/cancel/{saga_id}/{shape}")
async def post_cancellation(saga_id: str, shape: str) -> None:
    async with service.transaction() as tx:
        sagas.start(tx, cancellations[shape], f"{saga_id}/cancel", Work())


async def begin(tx: Transaction, work: Work) -> None:
    """Begin one kind of background work."""
    await append(tx, "command", work, subject=work.name)

    match work.details["kind"]:
        case "timer":
            tx.schedule(remind, work, after=timedelta(0), key=work.name)
        case "completing":
            completing.start(tx, work.name, work)
        case "stalling":
            stalling.start(tx, work.name, contracts.Announced())
        case "chained" | "chained-rejected" as kind:
            chained.start(tx, work.name, Work(is_rejected=kind == "chained-rejected"))
        case "hurried":
            hurried.start(tx, work.name, work)
        case "projection":
            tx.add(announcement := Announcement(work.name))
            announcement.record(contracts.Announced())
        case topic if topic in TOPICS:
            tx.publish(TOPICS[topic], work, key=work.name)


async def publish_burst(tx: Transaction, burst: contracts.Burst) -> None:
    last = await tx.session.scalar(TAKE_NUMBERS, burst.model_dump())

    for number in range(last - burst.count + 1, last + 1):
        tx.publish(contracts.ENTRIES, contracts.Entry(number=number), key=burst.key)


def declare_schedule(behaviour: str) -> None:
    """Give a behaviour a schedule of its own, because a run that fails holds back the later runs."""

    @service.schedule("0 0 29 2 *", name=behaviour)
    async def run(tx: Transaction, due_at: datetime) -> None:
        await append(tx, "schedule", subject=behaviour)


async def end_chain(tx: Transaction, event: object) -> None:
    """Append the same row as the saga's pivot."""
    await append(tx, "do", event, step="local-0")


if contracts.HAS_ALL_TOPICS:
    chained = service.track(contracts.CHAINED, timeout_seconds=3600, group_commit=GROUP_COMMIT)
    chained.on_success(end_chain)
    chained.on_failure(on_failure)
    hurried = service.track(contracts.HURRIED, timeout_seconds=3)

    service.publishes(contracts.BATCHES, contracts.DELIVERIES, contracts.ENTRIES)

if IS_DIRECTED:
    for behaviour_name in BEHAVIOURS:
        declare_schedule(behaviour_name)

if contracts.IS_STREAMING:
    burst_command = service.command()(publish_burst)

    @routes.post("/bursts")
    async def post_burst(burst: contracts.Burst, key: IdempotencyKey) -> None:
        await burst_command(burst, key=key)


if IS_DIRECTED or contracts.IS_STREAMING:
    begin_command = service.command(group_commit=GROUP_COMMIT)(begin)

    @routes.post("/begin/{kind}")
    async def post_work(kind: str, work: Work, key: IdempotencyKey) -> None:
        await begin_command(Work(name=work.name, details={"kind": kind}), key=key)


service.app.include_router(routes)
