"""The coordinator: it debits a wallet, and then closes the sale or declines it."""

from dataclasses import dataclass

from fastapi import Security

import contracts
from dockyard import (
    Aggregate,
    IdempotencyKey,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    Transaction,
    anonymous,
)


@dataclass(frozen=True)
class Opened:
    cents: int


@dataclass(frozen=True)
class Closed:
    cents: int


class Sale(Aggregate, events=[Opened, Closed], snapshot_every=1):
    cents: int = 0

    def apply(self, event: Opened | Closed) -> None:
        self.cents = event.cents


@dataclass(frozen=True)
class Started:
    id: str


async def close(tx: Transaction, run: SagaRun[contracts.Debit]) -> None:
    sale = await tx.load(Sale, run.id)
    if sale.cents % 3 == 0:
        raise RejectedError("every third sale is declined", code="declined")
    sale.record(Closed(sale.cents))
    tx.publish(contracts.SALES, contracts.Sold(cents=sale.cents))


def declare(version: int) -> Saga[contracts.Debit]:
    saga = Saga("sale", input=contracts.Debit, version=version, outage_wait_seconds=600)
    saga.step(contracts.DEBIT, lambda run: contracts.Debit(cents=run.input.cents))
    saga.pivot(close)
    return saga


service = Service("sales")
service.publishes(contracts.SALES)
versions = [declare(1)]
sagas = service.coordinator(*versions)


@service.command()
async def sell(tx: Transaction, debit: contracts.Debit) -> Started:
    sale = Sale(tx.new_id("sale"))
    sale.record(Opened(debit.cents))
    tx.add(sale)
    sagas.start(tx, versions[-1], sale.id, debit)
    return Started(sale.id)


@service.app.post("/sales", dependencies=[Security(anonymous)])
async def post_sale(debit: contracts.Debit, key: IdempotencyKey) -> Started:
    return await sell(debit, key=key)
