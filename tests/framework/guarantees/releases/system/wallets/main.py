"""The participant and subscriber. It writes one row for every effect, so that a repeated effect shows."""

from pathlib import Path

from sqlalchemy import text

import contracts
from dockyard import Service, Transaction

service = Service("wallets", migrations=Path(__file__).parent / "migrations")


async def record(tx: Transaction, effect: str, cents: int) -> None:
    values = {"sale": tx.id, "effect": effect, "cents": cents}
    await tx.session.execute(
        text("INSERT INTO effects (sale, effect, cents) VALUES (:sale, :effect, :cents)"), values
    )


@service.action(contracts.DEBIT)
async def debit(tx: Transaction, request: contracts.Debit) -> contracts.Debit:
    await record(tx, "debit", request.cents)
    return request


@debit.compensate
async def refund(tx: Transaction, result: contracts.Debit) -> None:
    await record(tx, "refund", result.cents)


@service.subscribe(contracts.SALES, contracts.Sold)
async def print_receipt(tx: Transaction, event: contracts.Sold) -> None:
    await record(tx, "receipt", event.cents)
