"""The transaction of `simulate` refuses whatever a real one refuses, so a saga ends in the same way in both."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import timedelta
from itertools import product

import pytest

from dockyard import Aggregate, RetryPolicy, Saga, SagaRun, Service, Topic, Transaction
from dockyard.testing import simulate
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


@dataclass(frozen=True)
class Note:
    text: str = ""


class Book(Aggregate, events=[Note]):
    def apply(self, event: Note) -> None: ...


NOTES = Topic("notes", events=[Note], publishers=["notes"], subscribers=["other"])
LARGE, LONG_KEY, SOON = Note("x" * 300_000), "k" * 2000, timedelta(days=1)

service = Service("notes")
service.publishes(NOTES)
parent, child = (
    Saga("parent", input=Note, retry=RetryPolicy(1)),
    Saga("child", input=Note, one_per_key=True),
)


@service.command()
async def remind(tx: Transaction, note: Note) -> None: ...


def add_book(tx: Transaction, book_id: str) -> None:
    (book := Book(book_id)).record(Note())
    tx.add(book)


async def add_loaded(tx: Transaction) -> None:
    tx.add(await tx.load(Book, tx.id))


def start_children(tx: Transaction, *notes: Note, keys: Sequence[str] = ("k",)) -> None:
    for note, key in product(notes, keys):
        sagas.start(tx, child, f"{tx.id}/child", note, business_key=key)


Case = Callable[[Transaction], object]
ACCEPTED: dict[str, Case] = {
    "an event": lambda tx: tx.publish(NOTES, Note()),
    "a timer": lambda tx: tx.schedule(remind, Note(), after=SOON),
    "a new aggregate": lambda tx: add_book(tx, tx.new_id("book")),
    "the right version": lambda tx: tx.load(Book, tx.id, expected_version=1),
    "a saga, twice": lambda tx: start_children(tx, Note(), Note()),
}
REFUSED: dict[str, Case] = {
    "a large event": lambda tx: tx.publish(NOTES, LARGE),
    "an event with a long key": lambda tx: tx.publish(NOTES, Note(), key=LONG_KEY),
    "an event with an empty key": lambda tx: tx.publish(NOTES, Note(), key=""),
    "an event of another type": lambda tx: tx.publish(NOTES, SOON),
    "a large timer": lambda tx: tx.schedule(remind, LARGE, after=SOON),
    "a timer with a long key": lambda tx: tx.schedule(remind, Note(), after=SOON, key=LONG_KEY),
    "a cancellation with a long key": lambda tx: tx.cancel_timer(remind, LONG_KEY),
    "a timer without a time": lambda tx: tx.schedule(remind, Note()),
    "a second aggregate with one id": lambda tx: add_book(tx, tx.id),
    "a loaded aggregate as new": add_loaded,
    "a missing aggregate": lambda tx: tx.load(Book, "missing"),
    "a wrong version": lambda tx: tx.load(Book, tx.id, expected_version=2),
    "two sagas with one id": lambda tx: start_children(tx, Note("a"), Note("b")),
    "one saga with two keys": lambda tx: start_children(tx, Note(), keys=["a", "b"]),
    "a saga without its key": lambda tx: start_children(tx, Note(), keys=[""]),
    "a saga with a NUL character": lambda tx: start_children(tx, Note("\0")),
}


@parent.local(compensate=False)
async def prepare(tx: Transaction, run: SagaRun[Note]) -> None:
    add_book(tx, run.id)


@parent.local(compensate=False)
async def act(tx: Transaction, run: SagaRun[Note]) -> None:
    if isinstance(result := (ACCEPTED | REFUSED)[run.input.text](tx), Awaitable):
        await result


@child.pivot
async def finish(tx: Transaction, run: SagaRun[Note]) -> None: ...


sagas = service.coordinator(parent, child)


def completes_in_memory(case: str) -> bool:
    try:
        return simulate(parent, Note(case)).state == "completed"
    except pytest.fail.Exception:
        return False


def test_the_simulated_transaction() -> None:
    assert [case for case in ACCEPTED | REFUSED if completes_in_memory(case)] == list(ACCEPTED)
    assert list(simulate(parent, Note("a saga, twice")).started.values()) == [Note()]


async def test_the_real_transaction(make_database: DatabaseFactory) -> None:
    url = await make_database("notes", seed_sql=["SELECT 1"])
    async with run_service(service, url, background_tasks=True):
        for case in ACCEPTED | REFUSED:
            status = await sagas.run(
                parent, Note(case), wait_seconds=WAIT_TIMEOUT_SECONDS, key=None
            )
            assert status.state == ("completed" if case in ACCEPTED else "compensated"), case
