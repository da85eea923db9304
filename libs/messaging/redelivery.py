"""Messages that were set aside get their turn while their group goes on with the others."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from libs.kernel.errors import InDoubtError, UnavailableError
from libs.messaging.event import Delivery
from libs.messaging.retry_queue import RetryQueue
from libs.messaging.tracing import process_spans
from libs.runtime import lag_registry
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger

# How often a message may fail by its own fault before it is parked.
FAILURES_MAX = 5
# The pause after a message's first failure, doubled each time, and the longest.
RETRY_DELAY_SECONDS, RETRY_DELAY_SECONDS_MAX = 0.1, 5.0
# How long those who have their turn together wait for a row that somebody locks; and then each of them, if that failed:
# they could not all wait for long, one after another.
LOCK_TIMEOUT_MS, SHORT_LOCK_TIMEOUT_MS = 2000, 50
# How often an idle loop looks for what another process set aside, or an operator let go.
POLL_INTERVAL_SECONDS = 2.0
BATCH_SIZE_MAX = 100
# A pause that is over for so long belongs to a message that somebody else took.
RETRY_STATE_TTL_SECONDS = 60.0

AfterCommit = Callable[[], None]
# Has the effects of these deliveries on the connection; answers what is to be done once they are committed.
MessageHandler = Callable[[Connection, Sequence[Delivery]], Awaitable[AfterCommit | None]]

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class RetryState:
    """How often a message was tried here, and when it is tried again."""

    attempts: int
    retry_at: float


class RedeliveryWorker:
    """Gives each subject's first message its turn, again and again.

    All together at first: many may want one row, and by the time that each had waited for it alone others would have
    given them up. If that fails, each has a turn of its own, in which it hardly waits.

    A message that fails because something is away, locked or contended is tried for ever. One that fails by its own
    fault is parked after `FAILURES_MAX` turns, and what follows on its subject waits behind it.
    """

    def __init__(self, database: Database, group: str, apply: MessageHandler, clock: Clock) -> None:
        self._database = database
        self._group = group
        self._apply = apply
        self._clock = clock
        self._retries: dict[int, RetryState] = {}
        self._wakeup = asyncio.Event()

    def wake(self) -> None:
        """Something was set aside: look now."""
        self._wakeup.set()

    async def run_once(self) -> None:
        if not (await self._report_backlog() and await self.step()):
            await self._wait()

    async def step(self) -> int:
        """Gives their turn to those who may have it now; how many had it. Raises Unavailable or InDoubt."""
        now = self._clock.monotonic()
        self._retries = {
            row_id: retry for row_id, retry in self._retries.items() if retry.retry_at > now - RETRY_STATE_TTL_SECONDS
        }
        not_due = [row_id for row_id, retry in self._retries.items() if retry.retry_at > now]
        async with self._database.read() as connection:
            due = await RetryQueue(connection, self._group).find_due(not_due, BATCH_SIZE_MAX)
        lock_timeout_ms = LOCK_TIMEOUT_MS
        if len(due) > 1:
            applied = await self._retry_batch(due)
            if applied is not None:
                return applied
            lock_timeout_ms = SHORT_LOCK_TIMEOUT_MS
        for row_id in due:
            await self._retry_one(row_id, lock_timeout_ms)
        return len(due)

    async def _retry_batch(self, row_ids: Sequence[int]) -> int | None:
        """How many are applied: 0 where somebody else has them.

        None if that fails: whose fault it was shows when each has its own turn.
        """
        try:
            if not await self._redeliver(row_ids, LOCK_TIMEOUT_MS):
                return 0
        except Exception as error:  # noqa: BLE001  (whatever an effect raises: each message has a turn of its own then)
            extra = {"group": self._group, "messages": len(row_ids), "error": repr(error)}
            log.info("messages that waited have their turns one by one", extra=extra)
            return None
        for row_id in row_ids:
            self._retries.pop(row_id, None)
        return len(row_ids)

    async def _retry_one(self, row_id: int, lock_timeout_ms: int) -> None:
        attempts = self._retries[row_id].attempts if row_id in self._retries else 0
        try:
            if await self._redeliver([row_id], lock_timeout_ms):
                self._retries.pop(row_id, None)
                return
        except (UnavailableError, InDoubtError) as error:
            extra = {"group": self._group, "message_id": row_id, "error": error.message}
            log.info("a message waits for others", extra=extra)
        except Exception as error:  # noqa: BLE001  (the outermost loop of a message: the error is kept beside it)
            await self._record_failure(row_id, error)
        delay_seconds = min(RETRY_DELAY_SECONDS * 2 ** min(attempts, 10), RETRY_DELAY_SECONDS_MAX)
        self._retries[row_id] = RetryState(attempts + 1, self._clock.monotonic() + delay_seconds)

    async def _redeliver(self, row_ids: Sequence[int], lock_timeout_ms: int) -> bool:
        """Whether any is applied; False when somebody else has them at this moment."""
        with ExitStack() as spans:
            async with self._database.transaction() as connection:
                deliveries = await RetryQueue(connection, self._group).dequeue(row_ids, lock_timeout_ms)
                if not deliveries:
                    return False
                after_commit = await self._apply(
                    connection, spans.enter_context(process_spans(self._group, deliveries))
                )
            if after_commit is not None:
                after_commit()
        return True

    async def _record_failure(self, row_id: int, error: Exception) -> None:
        async with self._database.transaction() as connection:
            retry_queue = RetryQueue(connection, self._group)
            dead_lettered = await retry_queue.record_failure(row_id, f"{type(error).__name__}: {error}", FAILURES_MAX)
        if dead_lettered:
            log.error("message parked", extra={"group": self._group, "message_id": row_id}, exc_info=error)

    async def _report_backlog(self) -> bool:
        """Whether anything waits; how much, and for how long, is a metric."""
        async with self._database.read() as connection:
            dead_lettered, deferred, lag_seconds = await RetryQueue(connection, self._group).count()
        component = f"deferred messages of {self._group}"
        lag_registry.report_lag(component, lag_seconds, self._clock)
        metrics.PARKED_ITEMS.labels(component).set(dead_lettered)
        return deferred > 0

    async def _wait(self) -> None:
        """Returns when something was set aside, when a pause is over, or after a while."""
        now = self._clock.monotonic()
        delay_seconds = min(
            (retry.retry_at - now for retry in self._retries.values() if retry.retry_at > now),
            default=POLL_INTERVAL_SECONDS,
        )
        try:
            async with asyncio.timeout(min(delay_seconds, POLL_INTERVAL_SECONDS)):
                await self._wakeup.wait()
        except TimeoutError:
            return
        finally:
            self._wakeup.clear()
