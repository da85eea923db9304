"""The saga log interface: durable, append-only storage of sagas, with fencing against stale writers.

See docs/explanation/coordination.md and docs/operate/replicas.md.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from enum import StrEnum
from typing import Any, NamedTuple, Protocol

import msgspec
from opentelemetry.context import Context

from dockyard.errors import LockTimeoutError
from dockyard.saga.log.entries import (
    AnyLogEntry,
    CancelRequested,
    Ended,
    ForceClosed,
    Parked,
    Resumed,
    Skipped,
    Started,
    Suspended,
    TakenOver,
    UndoDecided,
    WokeUp,
)
from dockyard.saga.state_machine import FORCED

RUNNING = "running"
WAITING = "waiting"
COMPENSATING = "compensating"
PARKED = "parked"
ENDED = "ended"
# A marker that is never stored. A resumed saga is running or compensating, depending on its earlier entries.
RESUMED = "resumed"


# The total size of the ordinary sagas of one kind that a replica runs at once. Its urgent ones may have as much again.
MAX_RUNNING_BYTES = 8 * 1024 * 1024


class SagaInstance(msgspec.Struct, frozen=True):
    """The stored record of a saga run, with its input, its trace context and its owner.

    Attributes:
        saga_id: The unique id of the instance.
        saga: The name of the definition.
        version: The version of the definition.
        input: The value that the steps build their commands from, as `Codec.pack_json` returns it.
        traceparent: The W3C trace context of the request that started the saga.
        started_at: When the saga was created.
        trace_context: The request's full context, with tracestate and baggage. It is not stored.
        owner_token: The fencing token of the process that may write the saga's log (`dockyard.cluster`), or 0.
        sensitive: The top-level keys that are erased from the stored input when the saga ends. It is not loaded.
        steps_hash: Identifies the steps that the saga started with. See `dockyard.saga.coordinator.versions`.
        woke_at: When the saga last woke up from a wait, if it has.
        business_key: What the saga is about, or empty.
        turn: Sagas with the same value run one after another. See `SagaLog.pass_turns`.
    """

    saga_id: str
    saga: str
    version: int
    input: Any
    traceparent: str
    started_at: datetime
    trace_context: Context | None = None
    owner_token: int = 0
    sensitive: tuple[str, ...] = ()
    steps_hash: str = ""
    woke_at: datetime | None = None
    business_key: str = ""
    turn: str | None = None


class LogRecord(msgspec.Struct, frozen=True):
    """A saga log entry with its sequence number and timestamp."""

    seq: int
    at: datetime
    entry: AnyLogEntry


class StoredSaga(msgspec.Struct, frozen=True):
    """A saga instance as loaded from storage, with its status and its whole log, oldest entry first.

    `abort` is the abort in the saga's row, which the log may not show yet. `wake_at` is when a waiting saga wakes up.
    A saga `is_urgent` if it has a hold or a prepared transaction, or must compensate. While it waits for the turn of
    its business key, `blocked_by` has the id and the status of the first saga with that key. `size_bytes` is the size
    of its input and its entries as JSON.
    """

    instance: SagaInstance
    status: str
    records: Sequence[LogRecord]
    abort: CancelRequested | None = None
    wake_at: datetime | None = None
    is_urgent: bool = False
    blocked_by: str | None = None
    size_bytes: int = 0

    @property
    def entries(self) -> list[AnyLogEntry]:
        """The log without its sequence numbers and times."""
        return [record.entry for record in self.records]


class LogAppendRequest(msgspec.Struct, frozen=True):
    """A list of records to append to one saga's log, with the writer's fencing token.

    The log rejects the append unless `owner_token` owns the saga. `Started`, `TakenOver` and `WokeUp` claim the saga
    for that token, and `Suspended` gives it up. Admin actions use token 0, which skips the check and leaves the saga
    without an owner.

    Attributes:
        saga_id: The id of the saga.
        records: The records, which follow the last one in the log.
        owner_token: The writer's fencing token.
        decides_commit: True if the records include the decision to commit, which competes with an abort.
        is_urgent: Stored with a claim or a new status, unless it is None. See `StoredSaga`.
    """

    saga_id: str
    records: Sequence[LogRecord]
    owner_token: int = 0
    decides_commit: bool = False
    is_urgent: bool | None = None

    @property
    def is_claim(self) -> bool:
        """True if the records begin with an entry that makes the writer the saga's owner."""
        return isinstance(self.records[0].entry, Started | TakenOver | WokeUp)

    @property
    def wait_seconds(self) -> float | None:
        """For how long the records suspend the saga, or None if they do not.

        Both times are from the writer's clock, so the log can add their difference to its own.
        """
        for record in self.records:
            if isinstance(record.entry, Suspended):
                return (record.entry.until - record.at).total_seconds()
        return None


def status_after(records: Sequence[LogRecord]) -> tuple[str, str, str] | None:
    """Return the (status, outcome, parked reason) that new log records give a saga, or None if unchanged.

    The caller must resolve the status `RESUMED`: it means compensating if the whole log contains `UndoDecided`, and
    running otherwise.
    """
    for record in reversed(records):
        match record.entry:
            case Ended(outcome=outcome):
                return ENDED, outcome, ""
            case ForceClosed():
                return ENDED, FORCED, ""
            case Parked(reason=reason):
                return PARKED, "", reason
            case Suspended():
                return WAITING, "", ""
            case UndoDecided():
                return COMPENSATING, "", ""
            case Resumed() | Skipped():
                return RESUMED, "", ""
    return None


class Verdict(StrEnum):
    """The result of one append.

    Attributes:
        WRITTEN: The records are durable, from this write or from an identical earlier one.
        CONFLICT: Another process owns the saga, or has used a sequence number. Nothing was written.
        LOCKED: Another transaction has locked the saga's row. Nothing was written.
    """

    WRITTEN = "written"
    CONFLICT = "conflict"
    LOCKED = "locked"


# The abort is the result of a decision to commit that came too late. Nothing was written then.
AppendResult = Verdict | CancelRequested


class LogConflictError(Exception):
    """Error raised when a saga log write loses to another writer."""


def row_locked_error() -> LockTimeoutError:
    """Return the error for an append whose verdict is `LOCKED`."""
    return LockTimeoutError("another transaction is changing the saga; retry")


class Room(NamedTuple):
    """The numbers of further ordinary and urgent sagas of one kind that a replica can run, and their total sizes.

    The saga that reaches a size still fits, so no saga is too large to run.
    """

    ordinary: int
    urgent: int
    ordinary_bytes: int = MAX_RUNNING_BYTES
    urgent_bytes: int = MAX_RUNNING_BYTES


class SagaLog(Protocol):
    """The interface of the durable, append-only log that sagas are recovered from.

    A successful write survives a crash. If two processes write to the same saga, one of them gets a conflict.
    """

    async def write(self, appends: Sequence[LogAppendRequest], /) -> Sequence[AppendResult]:
        """Append records to the logs of different sagas atomically, and return the result of each append.

        One saga's result does not affect the others. Repeating a write whose outcome is in doubt changes nothing.
        """
        ...

    async def find_runnable(
        self,
        rooms: Mapping[str, Room],
        excluded_owners: Collection[int],
        excluded_ids: Collection[str],
    ) -> Mapping[str, StoredSaga | None]:
        """Load the sagas that are running, compensating or due to wake up, as many of each kind as there is room for.

        Those that were interrupted come first, and then those that have been due for longest. A saga that this process
        cannot decode is None.
        """
        ...

    async def pass_turns(self, turns: Collection[str] | None, /) -> None:
        """Make the next saga of each turn runnable, unless an unfinished one has that turn. None selects all turns.

        A saga with a turn is stored as queued, so its start takes no lock. It shares the turn of a saga whose id is a
        prefix of its own, such as `ID/cancel` that of `ID`.
        """
        ...

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        """Load sagas with their whole logs, keyed by saga id.

        Unknown ids are omitted, and so are sagas that this process cannot decode, such as those of a newer release.
        """
        ...
