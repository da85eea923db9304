"""The measured service. Each handler appends a row for each event, so that a repeat is visible."""

from collections.abc import Sequence

from sqlalchemy import text

from dockyard import Service, Transaction
from lab.benchmarks.subscribers.contracts import TOPICS, Numbered

INSERT = text("INSERT INTO effects (number) SELECT unnest(CAST(:numbers AS int[]))")

service = Service("subscriber")


@service.subscribe(TOPICS["slow"], Numbered)
async def query_and_insert(tx: Transaction, event: Numbered) -> None:
    await tx.session.execute(text("SELECT pg_sleep(0.1)"))
    await tx.session.execute(INSERT, {"numbers": [event.number]})


@service.subscribe(TOPICS["fast"], Numbered)
async def insert(tx: Transaction, event: Numbered) -> None:
    await tx.session.execute(INSERT, {"numbers": [event.number]})


@service.subscribe_batch(TOPICS["batch"], Numbered)
async def insert_batch(batch: Sequence[tuple[Transaction, Numbered]]) -> None:
    tx, _ = batch[0]
    await tx.session.execute(INSERT, {"numbers": [event.number for _, event in batch]})
