"""The behaviours of an ordinary handler: it changes its arguments, fails, waits, or loses a race.

With `DIRECTOR_PORT_ENV`, every handler and hook of the plain system reports each of its runs to the test, which replies
with the behaviour for that run. The test thus counts the runs of all replicas, including those that are rolled back.
"""

import asyncio
import json
import os
import threading
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from typing import Any

from sqlalchemy import select, text
from sqlalchemy.ext.asyncio import AsyncSession
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import (
    ConflictError,
    DockyardError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    PermissionDeniedError,
    RecordedEvent,
    RejectedError,
    RequestInProgressError,
    SagaRun,
    UnauthenticatedError,
    UnavailableError,
)
from tests.support.waiting import work_for

DIRECTOR_PORT_ENV = "PLAIN_DIRECTOR_PORT"
IS_DIRECTED = DIRECTOR_PORT_ENV in os.environ

# Only for the behaviours that must reach these timeouts. See `choose_timeouts`.
HANDLER_TIMEOUT_SECONDS = 2.0
IDLE_TIMEOUT_SECONDS = 0.8
LONG_TIMEOUT_SECONDS = 30.0
COMPUTING_SECONDS = 1.25 * IDLE_TIMEOUT_SECONDS
# Of a job, and here also of a saga's step.
MAX_ATTEMPTS = 5
# Enough to use up the attempts, if these runs were counted. A batch's first run comes before its jobs.
OUTAGE_RUNS = MAX_ATTEMPTS + 1
# More than the repeats of one attempt.
CONTENTION_RUNS = 25
MESSAGE = "as the case asks"
MARK = "changed by an earlier run"

SCHEMA = """
    CREATE TABLE stock (subject text, number int, value int CHECK (value >= 0), PRIMARY KEY (subject, number));
    CREATE TABLE seats (subject text UNIQUE DEFERRABLE INITIALLY DEFERRED)
"""


class StockBase(DeclarativeBase):
    pass


class Stock(StockBase):
    """A row that belongs to one case."""

    __tablename__ = "stock"

    subject: Mapped[str] = mapped_column(primary_key=True)
    number: Mapped[int] = mapped_column(primary_key=True)
    value: Mapped[int]


class Expectation(Enum):
    """The required outcome of a case. Work that fails must also name its cause."""

    SUCCEEDS = auto()
    FAILS = auto()
    # The kind of handler decides, for example whether a `ConflictError` is a rejection.
    EITHER = auto()


# Gets the handler's session, or None outside a transaction, and the id of the case's work.
Act = Callable[[Any, str], Awaitable[None]]


@dataclass(frozen=True)
class Behaviour:
    """The action that a handler takes after it has changed all of its arguments.

    Attributes:
        runs: After this many runs the cause is gone, and the handler is healthy. None for never.
        max_runs: Work that needs more runs than this makes no progress.
        cause: A regular expression that the stored reason of failed work must contain.
        rows: How many rows of `Stock` the case has. Each run increases all of them.
        is_locked: Another transaction has locked those rows, for as long as the cause lasts.
    """

    act: Act
    expectation: Expectation = Expectation.SUCCEEDS
    runs: int | None = None
    max_runs: int = 40
    cause: str = MESSAGE
    needs_transaction: bool = False
    rows: int = 0
    is_locked: bool = False


async def behave(
    session: AsyncSession | None, subject: str, step: str, what: str, arguments: Sequence[object]
) -> None:
    """Report a run of a handler, and do what the test replies."""
    if not IS_DIRECTED:
        return

    parts = list(_find_mutable_parts(arguments))
    name, has_cause = await _ask("run", subject, step, what, any(MARK in part for part in parts))
    if not name:
        return

    for part in parts:
        part[MARK] = "yes"
    if has_cause:
        await BEHAVIOURS[name].act(session, subject)
    elif session and BEHAVIOURS[name].rows:
        _increase(await _read_stock(session, subject))


async def is_kept_pending(subject: str) -> bool:
    """Return whether a review must stay pending. A saga skips its `on_pending` if the result comes first."""
    return IS_DIRECTED and bool(await _ask("pending", subject))


def _find_mutable_parts(arguments: Sequence[Any]) -> Iterator[dict[str, str]]:
    """Yield a nested value of each argument, which a shallow copy would share."""
    for argument in arguments:
        if isinstance(argument, SagaRun):
            yield argument.input.details
        elif isinstance(argument, RecordedEvent):
            yield from _find_mutable_parts([argument.data])
        elif hasattr(argument, "details"):
            yield argument.details


async def _ask(*question: object) -> Any:
    reader, writer = await asyncio.open_connection("127.0.0.1", int(os.environ[DIRECTOR_PORT_ENV]))
    with closing(writer):
        writer.write(json.dumps(question).encode() + b"\n")
        return json.loads(await reader.read())


async def _read_stock(session: AsyncSession, subject: str) -> Sequence[Stock]:
    return (await session.scalars(select(Stock).where(Stock.subject == subject))).all()


def _increase(rows: Sequence[Stock]) -> None:
    for row in rows:
        row.value += 1


async def _raise(error_class: type[BaseException], session: object, subject: str) -> None:
    raise error_class(MESSAGE)


async def _take(seconds: float, session: object, subject: str) -> None:
    await work_for(seconds)


async def _violate_a_check(session: AsyncSession, subject: str) -> None:
    session.add(Stock(subject=subject, number=0, value=-1))


async def _violate_at_commit(session: AsyncSession, subject: str) -> None:
    await session.execute(
        text("INSERT INTO seats VALUES (:subject), (:subject)"), {"subject": subject}
    )


async def _lose_a_race(session: AsyncSession, subject: str) -> None:
    """Be so slow that a quick writer always comes between the read and the write, unless the rows are locked."""
    rows = await _read_stock(session, subject)
    await _ask("overtake", subject)
    _increase(rows)


async def _write_after(seconds: float, session: AsyncSession, subject: str) -> None:
    await work_for(seconds)
    _increase(await _read_stock(session, subject))
    await session.flush()


async def _compute(session: AsyncSession, subject: str) -> None:
    await session.execute(text("SELECT"))
    threading.Event().wait(
        COMPUTING_SECONDS
    )  # Blocks the event loop, without taking a core from the other replicas.


def _raising(error_class: type[BaseException]) -> Behaviour:
    name = getattr(error_class, "default_code", error_class.__name__)
    return Behaviour(partial(_raise, error_class), cause=f"{MESSAGE}|{name}")


def _once_and_for_ever(behaviours: dict[str, Behaviour], once: Expectation) -> dict[str, Behaviour]:
    variants = {}
    for name, behaviour in behaviours.items():
        variants[f"{name}-once"] = replace(behaviour, runs=1, expectation=once)
        variants[f"{name}-for-ever"] = replace(behaviour, expectation=Expectation.FAILS)
    return variants


BUGS = {
    "bug": _raising(ZeroDivisionError),
    "cancelled": replace(
        _raising(asyncio.CancelledError), cause="CancelledError|HandlerAbortedError"
    ),
    # Outside a transaction, this is an outage.
    "timeout-error": replace(_raising(TimeoutError), needs_transaction=True),
    "constraint": Behaviour(
        _violate_a_check, cause="IntegrityError|CheckViolation", needs_transaction=True
    ),
    "late-constraint": Behaviour(
        _violate_at_commit, cause="IntegrityError|UniqueViolation", needs_transaction=True
    ),
}
_REFUSALS = {
    "rejected": _raising(RejectedError),
    "conflict": _raising(ConflictError),
    "not-found": _raising(NotFoundError),
    "invalid": _raising(InvalidRequestError),
}
_RARE_REFUSALS = {
    "denied": _raising(PermissionDeniedError),
    "unauthenticated": _raising(UnauthenticatedError),
    "key-reused": _raising(IdempotencyKeyReusedError),
    "in-progress": _raising(RequestInProgressError),
    "base-error": _raising(DockyardError),
}
_HANGING = Behaviour(partial(_take, 3600), cause="did not finish", needs_transaction=True)
_COMPUTING = replace(_HANGING, act=_compute, cause="to_thread")
_RACING = Behaviour(_lose_a_race, cause="changed", needs_transaction=True, rows=1)
_LOCKED = replace(
    _RACING, act=partial(_write_after, 0), runs=OUTAGE_RUNS, cause="lock", is_locked=True
)

ERRORS = {
    **_once_and_for_ever(BUGS, Expectation.SUCCEEDS),
    **_once_and_for_ever(_REFUSALS, Expectation.EITHER),
    "unavailable-once": replace(_raising(UnavailableError), runs=1),
    "unavailable-for-long": replace(_raising(UnavailableError), runs=OUTAGE_RUNS),
    "in-doubt-once": replace(_raising(InDoubtError), runs=1),
    "in-doubt-for-long": replace(
        _raising(InDoubtError), runs=OUTAGE_RUNS, expectation=Expectation.EITHER
    ),
}
RARE_ERRORS = {
    f"{name}-for-ever": replace(behaviour, expectation=Expectation.FAILS)
    for name, behaviour in _RARE_REFUSALS.items()
}
RACES = {
    "loses-once": replace(_RACING, runs=1),
    "slow-beside-quick": replace(_RACING, max_runs=15),
    "many-rows-beside-quick": replace(_RACING, runs=CONTENTION_RUNS, rows=CONTENTION_RUNS + 5),
}
LOCKS = {
    "locked": _LOCKED,
    # The handler's timeout ends this wait before the lock's timeout does.
    "slow-then-locked": replace(_LOCKED, act=partial(_write_after, HANDLER_TIMEOUT_SECONDS / 4)),
}
DELAYS = {
    **_once_and_for_ever({"hangs": _HANGING}, Expectation.SUCCEEDS),
    "slow": Behaviour(partial(_take, HANDLER_TIMEOUT_SECONDS / 4)),
}
BLOCKING = _once_and_for_ever({"computes": _COMPUTING}, Expectation.SUCCEEDS)
HEALTHY = "healthy"
BEHAVIOURS = {
    **LOCKS,
    **DELAYS,
    **BLOCKING,
    **RACES,
    **ERRORS,
    **RARE_ERRORS,
    HEALTHY: Behaviour(partial(_take, 0)),
}


def choose_timeouts(behaviours: Collection[str]) -> dict[str, float]:
    """Return the settings of the timeouts for some behaviours.

    A timeout is short only if one of the behaviours must reach it. On a busy machine a healthy handler reaches a short
    timeout too, and that attempt rightly counts as a failure.
    """
    blocks = any(name in BLOCKING for name in behaviours)
    waits = any(name in LOCKS or name in DELAYS for name in behaviours)
    return {
        "handler_timeout_seconds": HANDLER_TIMEOUT_SECONDS
        if blocks or waits
        else LONG_TIMEOUT_SECONDS,
        "database_idle_transaction_timeout_seconds": IDLE_TIMEOUT_SECONDS
        if blocks
        else LONG_TIMEOUT_SECONDS,
    }
