"""The checkout's steps as the actions of a Dockyard service."""

import os

from sqlalchemy import text

from dockyard import RejectedError, Service, Transaction
from lab.benchmarks.peers.checkout_steps import (
    CRASH_AFTER_COMMIT,
    GROUP_COMMIT,
    STATEMENTS,
    USE_ORM,
    crash,
    rejects,
)
from lab.benchmarks.peers.dockyard_contracts import AUTHORIZE, CONFIRM, RESERVE, SHIP, Order
from lab.benchmarks.peers.orm_steps import ORM_STEPS

FIXED_STATEMENTS = {step: text(statement) for step, statement in STATEMENTS.items()}

service = Service("steps")
group_commit = bool(os.environ.get(GROUP_COMMIT))
uses_orm = bool(os.environ.get(USE_ORM))
should_crash = bool(os.environ.get(CRASH_AFTER_COMMIT))


@service.action(RESERVE, group_commit=group_commit)
async def reserve(tx: Transaction, order: Order) -> Order:
    await run_step(tx, "reserve", order)
    return order


@reserve.compensate
async def release(tx: Transaction, order: Order) -> None:
    await run_step(tx, "release", order)


@service.action(AUTHORIZE, group_commit=group_commit)
async def authorize(tx: Transaction, order: Order) -> Order:
    await run_step(tx, "authorize", order)
    return order


@authorize.compensate
async def void(tx: Transaction, order: Order) -> None:
    await run_step(tx, "void", order)


@service.action(SHIP, group_commit=group_commit)
async def ship(tx: Transaction, order: Order) -> None:
    await run_step(tx, "ship", order)


@service.action(CONFIRM, group_commit=group_commit)
async def confirm(tx: Transaction, order: Order) -> None:
    await run_step(tx, "confirm", order)


async def run_step(tx: Transaction, step: str, order: Order) -> None:
    if rejects(step, order.number):
        raise RejectedError("the carrier rejected the shipment", code="shipment-rejected")

    if uses_orm:
        await ORM_STEPS[step](tx.session, order.number)
    else:
        await tx.connection.execute(FIXED_STATEMENTS[step], {"number": order.number})

    if should_crash:
        tx.after_commit(crash)
