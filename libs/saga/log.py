"""Where sagas are remembered."""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any, Protocol

import msgspec
from opentelemetry.context import Context

from libs.saga.entries import AnyEntry, Ended, ForceClosed, Parked, Resumed, Skipped, TakenOver, UndoDecided
from libs.saga.state_machine import FORCED

RUNNING = "running"
COMPENSATING = "compensating"
PARKED = "parked"
ENDED = "ended"
# Not a status: an operator let it go on, and whether it goes on or back the whole log says.
RESUMED = "resumed"


class SagaInstance(msgspec.Struct, frozen=True):
    """A saga to run: its definition's name and version, what it is about, and the trace it belongs to.

    `runner` is the fencing token of the process that may write its log (`libs.cluster`); with 0, any
    process may take it over. `trace_context` adds the request's tracestate and baggage; the log stores only
    `traceparent`.
    """

    saga_id: str
    saga: str
    version: int
    input: Any
    traceparent: str
    started_at: datetime
    trace_context: Context | None = None
    owner_token: int = 0


class LogRecord(msgspec.Struct, frozen=True):
    """A log entry with its place in the log and its time."""

    seq: int
    at: datetime
    entry: AnyEntry


class StoredSaga(msgspec.Struct, frozen=True):
    """An instance with its whole log, oldest line first."""

    instance: SagaInstance
    status: str
    records: Sequence[LogRecord]


class LogAppend(msgspec.Struct, frozen=True):
    """Lines to add to one saga's log.

    They are refused unless the `runner` may write there. TakenOver among them makes it so. Without a runner they are an
    operator's, and the saga is nobody's afterwards.
    """

    saga_id: str
    records: Sequence[LogRecord]
    owner_token: int = 0

    @property
    def is_takeover(self) -> bool:
        return any(isinstance(record.entry, TakenOver) for record in self.records)


def status_after(records: Sequence[LogRecord]) -> tuple[str, str, str] | None:
    """The status these lines lead to, with outcome and parked reason; None when they do not change it.

    RESUMED stands for compensating in a log that holds UndoDecided, and for running in any other.
    """
    for record in reversed(records):
        match record.entry:
            case Ended(outcome=outcome):
                return ENDED, outcome, ""
            case ForceClosed():
                return ENDED, FORCED, ""
            case Parked(reason=reason):
                return PARKED, "", reason
            case UndoDecided():
                return COMPENSATING, "", ""
            case Resumed() | Skipped():
                return RESUMED, "", ""
    return None


class LogConflictError(Exception):
    """Another coordinator runs these sagas now, or has written other lines in the same places."""

    def __init__(self, saga_ids: Collection[str]) -> None:
        super().__init__(*saga_ids)
        self.saga_ids = saga_ids


class SagaLog(Protocol):
    """The promise: what `write` took survives, and of two writers of one saga one finds out."""

    async def write(self, appends: Sequence[LogAppend]) -> Collection[str]:
        """Adds the lines of many sagas in one transaction.

        Writing the same lines again changes nothing. A saga that another process runs by now, or that has another line
        in the place of one of these, keeps its log as it is, and is in the answer: somebody else went on with it.
        """
        ...

    async def list_unfinished(self, after: str, limit: int, excluded_owners: Collection[int] = ()) -> Mapping[str, int]:
        """The ids, in order, of sagas that are neither ended nor parked, after this id, and who runs each.

        Without those that any of the `others` runs.
        """
        ...

    async def load(self, saga_ids: Sequence[str]) -> Mapping[str, StoredSaga]:
        """The sagas that exist among these, without those that this process cannot read: a newer one wrote them."""
        ...
