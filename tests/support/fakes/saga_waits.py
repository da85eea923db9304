"""In-memory waits for models and simulations. They pass the same conformance suite as the table `saga_waits`."""

from datetime import timedelta
from typing import Any, NamedTuple, Self

from dockyard.clock import Clock
from dockyard.saga.declaration.definition import WaitActivity
from dockyard.saga.log.entries import ConditionDecided, Ended, ForceClosed, Skipped, UndoDecided
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.waits import SignalOutcome, pending_error, timed_out_error
from tests.support.fakes.saga_log import MemorySagaLog

SIGNAL, TIMEOUT = "signal", "timeout"


class WaitRow(NamedTuple):
    """A row of `saga_waits`. Its methods are the statements that change it."""

    deadline: float | None = None
    outcome: str = ""
    signal: Any = None

    def is_open(self, now: float) -> bool:
        return not self.outcome and (self.deadline is None or self.deadline > now)

    def attempt(self, now: float, timeout: float) -> Self:
        if self.deadline is None:
            return self._replace(deadline=now + timeout)
        return self if self.outcome or self.is_open(now) else self._replace(outcome=TIMEOUT)

    def send(self, now: float, signal: Any, *, is_reachable: bool) -> tuple[Self, SignalOutcome]:
        if is_reachable and self.is_open(now):
            outcome = SignalOutcome.KEPT if self.deadline is None else SignalOutcome.ACCEPTED
            return self._replace(outcome=SIGNAL, signal=signal), outcome
        return self, SignalOutcome.DUPLICATE if self.signal == signal else SignalOutcome.TOO_LATE


class MemoryWaits:
    """The counterpart of `WaitRunner` and `store_signal`."""

    def __init__(self, log: MemorySagaLog, clock: Clock) -> None:
        self._log = log
        self._clock = clock
        self._rows: dict[tuple[str, str], WaitRow] = {}

    async def execute(self, activity: WaitActivity, attempt: ActivityAttempt) -> Any:
        assert isinstance(attempt.wait_timeout, timedelta)
        key, now = (attempt.saga_id, attempt.step), self._clock.monotonic()
        row = self._rows[key] = self._rows.get(key, WaitRow()).attempt(
            now, attempt.wait_timeout.total_seconds()
        )
        if row.outcome == SIGNAL:
            return row.signal
        if row.outcome == TIMEOUT:
            raise timed_out_error(attempt.step)
        assert row.deadline is not None
        raise pending_error(activity, timedelta(seconds=max(row.deadline - now, 0.001)))

    async def store_signal(self, saga_id: str, step: str, signal: Any) -> SignalOutcome:
        stored = (await self._log.load([saga_id]))[saga_id]
        is_reachable = stored.abort is None and not any(
            _closes(record.entry, step) for record in stored.records
        )
        row = self._rows.get((saga_id, step), WaitRow())
        self._rows[saga_id, step], outcome = row.send(
            self._clock.monotonic(), signal, is_reachable=is_reachable
        )
        return outcome


def _closes(entry: object, step: str) -> bool:
    if isinstance(entry, Skipped):
        return entry.step == step
    return isinstance(entry, UndoDecided | Ended | ForceClosed) or entry == ConditionDecided(
        step, False
    )
