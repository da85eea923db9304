"""The idempotency barrier: each action (do), compensation (undo) and confirm takes effect at most once.

The barrier inserts one row per (transaction, step, operation) in the same database transaction as the effect. The
insert itself detects duplicates, so there is no check-then-act race. The row stores the result, which is returned to
duplicates. A compensation also inserts the row of its action. If that insert succeeds, the action never ran (empty
compensation) and is rejected if it arrives later (suspension). A confirm finalises an action that was held or prepared,
and has a row of its own. The design follows the sub-transaction barrier of DTM and Seata, and Stripe's idempotency
keys.

Rows of transactions that ended long ago are purged. No new action starts for a transaction that old, and a
compensation for it relies on the service's own records.
"""

from collections.abc import Sequence
from enum import StrEnum
from typing import Protocol

import msgspec


class Operation(StrEnum):
    DO = "do"
    UNDO = "undo"
    CONFIRM = "confirm"


class ExecutionMode(StrEnum):
    """How an effect is had; kept with its row, for whoever tells later what happened."""

    IMMEDIATE = "immediate"
    RESERVE = "reserve"
    PREPARE = "prepare"


class Key(msgspec.Struct, frozen=True, order=True):
    """The identity of one effect, whoever asks for it and however often."""

    transaction_id: str
    step: str
    operation: Operation


class Entry(msgspec.Struct, frozen=True):
    """A request to have the effect; the fingerprint tells a repeat from another request under the same key.

    An `answer` that is known beforehand is kept with the claim and need not be given later.
    """

    key: Key
    fingerprint: bytes
    answer: bytes | None = None
    mode: ExecutionMode = ExecutionMode.IMMEDIATE


class First(msgspec.Struct, frozen=True):
    """Nobody had this effect yet: have it now. For an undo, `do_answer` is what the do answered."""

    do_answer: bytes | None = None


class Replay(msgspec.Struct, frozen=True):
    """Done before: answer this again."""

    answer: bytes


class Unfinished(msgspec.Struct, frozen=True):
    """Claimed by an earlier transaction that committed without an answer: carry that work on.

    For an undo, `do_answer` is what the do answered, if it did. So is an undo whose do may have been forgotten.
    """

    do_answer: bytes | None = None


class Suspended(msgspec.Struct, frozen=True):
    """A do whose undo came first: it must not run any more."""


class Expired(msgspec.Struct, frozen=True):
    """An action of a transaction behind the purge horizon. It must not run now, but it may have run before."""


class Empty(msgspec.Struct, frozen=True):
    """An undo whose do never ran, and now never will: there is nothing to undo."""


class Mismatch(msgspec.Struct, frozen=True):
    """The key belongs to a different request."""


Claim = First | Replay | Unfinished | Suspended | Expired | Empty | Mismatch


class Row(msgspec.Struct, frozen=True):
    """What the table holds of one effect; of an old transaction it may have held more."""

    fingerprint: bytes
    answer: bytes | None
    inserted_by: Operation
    is_old: bool = False


class Barrier(Protocol):
    """Claims and answers inside the caller's transaction.

    A batch holds at most one entry for each (transaction, step): a do, its confirm and its undo never share a batch.
    """

    async def claim(self, entries: Sequence[Entry]) -> Sequence[Claim]:
        """One claim for each entry, in order."""
        ...

    async def answer(self, answers: Sequence[tuple[Key, bytes]]) -> None:
        """Keeps the answers of effects claimed in this or an earlier transaction."""
        ...

    async def forget(self, keys: Sequence[Key]) -> None:
        """Lets go of claims that this transaction was the First to make: nothing was done under them after all."""
        ...


def do_key(key: Key) -> Key:
    """The do that belongs to an undo."""
    return Key(key.transaction_id, key.step, Operation.DO)


def read_claim(
    entry: Entry, inserted: bool, do_inserted: bool, own: Row | None, do: Row | None, *, is_old: bool = False
) -> Claim:
    """What the rows say: whether this transaction inserted them, and what stood there before.

    `is_old` is for an inserted one: there may have been others, which are forgotten.
    """
    if entry.key.operation is Operation.UNDO:
        return _read_undo(entry, inserted, do_inserted, own, do, is_old=is_old)
    return _read_do(entry, inserted, own, is_old=is_old)


def _read_do(entry: Entry, inserted: bool, own: Row | None, *, is_old: bool) -> Claim:
    if inserted:
        return Expired() if is_old and entry.key.operation is Operation.DO else First()
    assert own is not None, f"{entry.key} is neither new nor there"
    if own.inserted_by is Operation.UNDO:
        # Behind the horizon this row may have replaced the purged row of an action that did run.
        return Expired() if own.is_old else Suspended()
    if own.fingerprint != entry.fingerprint:
        return Mismatch()
    return Unfinished() if own.answer is None else Replay(own.answer)


def _read_undo(
    entry: Entry, inserted: bool, do_inserted: bool, own: Row | None, do: Row | None, *, is_old: bool
) -> Claim:
    if not inserted:
        assert own is not None, f"{entry.key} is neither new nor there"
        if own.fingerprint != entry.fingerprint:
            return Mismatch()
        if own.answer is not None:
            return Replay(own.answer)
        is_old = own.is_old
    if do_inserted or (do is not None and do.inserted_by is Operation.UNDO):
        return Unfinished() if is_old else Empty()
    assert do is not None, f"the do of {entry.key} is neither new nor there"
    return First(do.answer) if inserted and do.answer is not None else Unfinished(do.answer)


def check_batch(entries: Sequence[Entry]) -> None:
    """A batch with two entries of one step is a bug: the batcher's key keeps them apart."""
    steps = {(entry.key.transaction_id, entry.key.step) for entry in entries}
    assert len(steps) == len(entries), "a do and its undo, or two repeats, share a batch"
