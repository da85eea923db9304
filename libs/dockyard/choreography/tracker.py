"""The tracking of a choreography by the service that starts it: progress, deadlines, waits and parking. See ADR 3.

Each unfinished choreography has one timer. Progress only moves the deadline in the choreography's row. The timer locks
that row when it fires, and schedules itself again if the deadline has moved.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Any, NamedTuple, TypeVar
from weakref import WeakSet

from sqlalchemy import ScalarSelect, SQLColumnExpression, Text, column, select, table

from dockyard.choreography import tracked_rows as sql
from dockyard.choreography.tracked_rows import ABORTED, ENDED, PARKED, WAITING
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.connection import Row
from dockyard.errors import ConflictError, NotFoundError, RejectedError, StartupError
from dockyard.handlers.signatures import check_handler, name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.messaging.subscriptions import ReceivedEvent, SubscriptionHandler
from dockyard.messaging.topics import Topic
from dockyard.participant.action import Action
from dockyard.payloads import Codec, codec_for, to_safe_text
from dockyard.saga.log_entries import WAIT_TIMED_OUT
from dockyard.saga.run import Failure, to_abort_failure
from dockyard.saga.undo import success_events
from dockyard.telemetry.logs import get_logger
from dockyard.timers.firing import declare_timers
from dockyard.timers.scheduler import Scheduler
from dockyard.transaction import Transaction, must_be_awaited
from dockyard.validation import KEYWORD, TRANSACTION_ID

Hook = Callable[[Transaction, Failure], Awaitable[None]]
HookT = TypeVar("HookT", bound=Hook)

# An aborted choreography gets this many times the usual timeout to be compensated. No client waits for that, and an
# unavailable participant needs time to recover.
COMPENSATION_TIMEOUT_FACTOR = 10
# Lets the participant's last poll, at the end of a wait, win against the abort.
WAIT_GRACE = timedelta(seconds=5)
TRACKED = table(
    "tracked_choreographies", column("transaction_id", Text), column("parked_reason", Text), schema="dockyard"
).alias("dockyard_tracked")

log = get_logger(__name__)


class TrackedStep(NamedTuple):
    """A participant's action, and the type of the event that reports each of its outcomes, or that it is pending."""

    action: Action[Any, Any]
    completed: type[Any]
    rejected: type[Any]
    compensated: type[Any] | None = None
    pending: type[Any] | None = None


class _Start(NamedTuple):
    transaction_id: str
    traceparent: str
    at: datetime


class _Wait(NamedTuple):
    id: str
    waits_for: str
    deadline_at: datetime
    ended_by: list[str]


class _End(NamedTuple):
    transaction_id: str
    code: str


@dataclass(eq=False)
class _DeadlineCommand:
    name: str
    function: Callable[[Transaction, None], Awaitable[None]]
    request_codec: Codec[None]
    timeout_seconds: float | None = None


class ChoreographyTracker:
    """The record of one kind of choreography. Pass it to `Service.coordinator`, with or without sagas.

    Also pass it as `tracker` to the subscriber of the participants' events. Before that handler runs, each event is
    logged, restarts its choreography's deadline, and locks the choreography, so that no abort can commit meanwhile.
    The handler gets only the events of this tracker's choreographies, and a step's events only from its participant.

    A choreography that makes no progress in time is aborted. If its compensation then stalls for ten times as long, it
    is parked until an operator acts or a late event arrives. It appears in the admin API, the audit and the metrics.

    Args:
        kind: The name that operators see. Keep it for as long as choreographies of this kind are unfinished.
        start_event: The type of the event with which the service starts the choreography.
        abort_event: The type of the event that `on_abort` publishes.
        steps: The participants' steps, in order, for the timeline and for checking an operator's evidence. Each
            participant must be a peer of the service.
        is_chain: True if each step runs on the previous one's `completed` event, and is compensated on the next one's
            `rejected` or `compensated` event. For the first and the last step, these are the start and the abort event.
            The timeline then names the event to which each participant reacted. Defaults to False.
        timeout_seconds: How long the next event may take, or a function that returns it. Defaults to 30.
        timeout_code: The failure code of a choreography that has missed that timeout.
        describe: Returns the detail that the timeline shows for an event. By default there is none. If it raises,
            the timeline shows the error's type instead.
    """

    def __init__(
        self,
        kind: str,
        *,
        start_event: type,
        abort_event: type,
        steps: Sequence[TrackedStep],
        is_chain: bool = False,
        timeout_seconds: float | Callable[[], float] = 30.0,
        timeout_code: str = "choreography-timed-out",
        describe: Callable[[Any], str] = lambda _: "",
    ) -> None:
        self.kind = KEYWORD.check("kind", kind)
        self.start_event = start_event
        self.steps = tuple(steps)
        self.is_chain = is_chain
        self.abort_event = abort_event
        self._timeout_seconds = timeout_seconds
        self._timeout_code = timeout_code
        self._describe = describe
        self._deadline = _DeadlineCommand(f"{kind}:deadline", self._enforce_deadline, codec_for(None))
        self._on_abort: Hook | None = None
        self._on_close: Hook | None = None
        self._has_subscriber = False
        self._may_complete: WeakSet[Transaction] = WeakSet()

    def on_abort(self, hook: HookT) -> HookT:
        """Declare `async def hook(tx, failure)`, which publishes the event that makes all participants compensate.

        It is required. `tx.id` is the transaction id. The hook runs again if an operator retries the compensation. If
        it raises `RejectedError`, `ConflictError` or `NotFoundError` after a timeout, the choreography is parked.
        """
        check_handler(hook, "tx", "failure")
        self._on_abort = hook
        return hook

    def on_close(self, hook: HookT) -> HookT:
        """Declare `async def hook(tx, failure)`, which updates the service's records when an operator closes one."""
        check_handler(hook, "tx", "failure")
        self._on_close = hook
        return hook

    def start(self, tx: Transaction, transaction_id: str) -> None:
        """Start tracking a choreography when `tx` commits. The id must be the key of all its events."""
        self._require_declared(tx)
        now = tx.unit.context.clock.now()
        tx.unit.defer(self._write, _Start(TRANSACTION_ID.check("id", transaction_id), tx.traceparent, now))

    def may_complete(self, tx: Transaction) -> bool:
        """Return whether the choreography was neither aborted nor ended when the subscriber got `tx` and its event."""
        return tx in self._may_complete

    def follow(self, topic: Topic, event_types: Collection[type], handler: SubscriptionHandler) -> SubscriptionHandler:
        """Wrap a subscriber. Raises `ValueError` if a service other than its participant may publish a step's event."""
        topic.require_types_by_publisher()
        for event_type in event_types:
            participants = {step.action.participant for step in self.steps if event_type in step[1:]}
            if participants and (others := set(topic.publishers_of(event_type)) - participants):
                raise ValueError(
                    f"{event_type.__name__} reports a step of {', '.join(sorted(participants))}, but topic"
                    f" {topic.name!r} accepts it from {', '.join(sorted(others))}; correct its `publishers`"
                )
        self._has_subscriber = True

        async def record_and_handle(batch: Sequence[ReceivedEvent]) -> None:
            if own := await self._record(batch):
                await handler(own)

        return record_and_handle

    def wait(
        self, tx: Transaction, transaction_id: str, waits_for: str, *, until: datetime, ended_by: Collection[type]
    ) -> None:
        """Let a running choreography wait, without counting as lag or as unfinished work, when `tx` commits.

        Args:
            tx: The transaction, usually that of the event which reports the wait.
            transaction_id: The choreography's id.
            waits_for: What it waits for, for operators, such as "the hotel's confirmation".
            until: The end of the wait. Five seconds later, the choreography is aborted with `wait-timed-out`.
            ended_by: The event types that end the wait. Others are only logged, because they may be older than it.
                If one has been recorded already, the wait does not begin, so a second wait needs other types.
        """
        if until.utcoffset() is None:
            raise ValueError(f"`until` needs a time zone, but is {until}")
        names = [event.__name__ for event in ended_by]
        tx.unit.defer(self._write, _Wait(transaction_id, to_safe_text(waits_for), until + WAIT_GRACE, names))

    def end(self, tx: Transaction, transaction_id: str, failure_code: str = "") -> None:
        """End a choreography when `tx` commits: as compensated if there is a code, or else as completed."""
        tx.unit.defer(self._write, _End(transaction_id, to_safe_text(failure_code)))

    async def lock(self, tx: Transaction, transaction_id: str) -> None:
        """Lock a choreography, if it exists. Call this before changing what `on_abort` changes."""
        await sql.lock(tx.connection, self.kind, transaction_id)

    @must_be_awaited
    async def abort(self, tx: Transaction, transaction_id: str, code: str, message: str) -> bool:
        """Run `on_abort` and start the compensation's deadline. Return False if the choreography has ended.

        Raises:
            NotFoundError: If no earlier transaction has started such a choreography.
        """
        failure = to_abort_failure(code, message)
        if (row := await sql.lock(tx.connection, self.kind, transaction_id)) is None:
            raise NotFoundError(f"choreography {transaction_id} not found")
        if row.status == ENDED:
            return False
        await _invoke_hook(self._on_abort, tx, transaction_id, failure)
        values = {"id": transaction_id, "code": failure.code, "event": self.abort_event.__name__}
        self._set_timers(tx.unit, await tx.connection.execute(sql.ABORT, {**values, **self._values(tx.unit)}))
        return True

    def parked_reason(self, transaction_id: SQLColumnExpression[str]) -> ScalarSelect[str]:
        """Return a SQL expression for the reason why a choreography is parked, or NULL if it is not."""
        reason = TRACKED.c.parked_reason
        return select(reason).where(TRACKED.c.transaction_id == transaction_id, reason != "").scalar_subquery()

    async def close(self, tx: Transaction, transaction_id: str, failure: Failure) -> None:
        """Run `on_close` and end a choreography, without waiting for its compensation. The admin API calls this."""
        await _invoke_hook(self._on_close, tx, transaction_id, failure)
        self.end(tx, transaction_id, failure.code)

    def open(self, context: FrameworkContext) -> None:
        """Start the deadlines, the metrics and the purge. The service calls this at startup."""
        if self._on_abort is None:
            raise StartupError(f"the choreography {self.kind} cannot be aborted: declare its `on_abort` hook")
        if not self._has_subscriber:
            raise StartupError(f"the choreography {self.kind} gets no events: pass it as `tracker` to `subscribe`")
        event_types = [event_type for step in self.steps for event_type in step[1:]]
        for step in self.steps:
            context.peer_address(step.action.participant)
            if event_types.count(step.completed) == 1:  # A type that reports several outcomes proves none of them.
                key = self.kind, step.action.participant, step.action.name
                context.get(success_events)[key] = step.completed.__name__
        declare_timers(context, self._deadline)
        context.get(sql.start_maintenance)

    async def _record(self, batch: Sequence[ReceivedEvent]) -> list[ReceivedEvent]:
        """Log the events of this tracker's choreographies, and return them."""
        unit = batch[0].tx.unit
        values = {
            "ids": [received.tx.id for received in batch],
            "events": [type(received.event).__name__ for received in batch],
            "details": [to_safe_text(self._describe_event(received.event)) for received in batch],
        }
        rows = await unit.connection.execute(sql.RECORD, {**values, **self._values(unit)})
        self._set_timers(unit, (row for row in rows if row.status != row.old_status))
        statuses = {row.transaction_id: row.status for row in rows}
        if unknown := [received.tx.id for received in batch if received.tx.id not in statuses]:
            log.info("tracker ignored the events of other transactions", extra={"kind": self.kind, "keys": unknown})
        own = [received for received in batch if received.tx.id in statuses]
        self._may_complete.update(received.tx for received in own if statuses[received.tx.id] not in {ABORTED, ENDED})
        return own

    def _describe_event(self, event: object) -> str:
        try:
            return str(self._describe(event))
        except Exception as error:  # noqa: BLE001  (a bug in a label must not stop the choreography)
            return f"`describe` raised {type(error).__name__}"

    def _require_declared(self, tx: Transaction) -> None:
        if self._deadline.name not in tx.unit.context.get(Scheduler).commands:
            raise ValueError(f"the choreography {self.kind} was not passed to `service.coordinator`")

    async def _write(self, unit: UnitOfWork, changes: Sequence[_Start | _Wait | _End]) -> None:
        """Write a unit's changes in the order in which they can happen to one choreography."""
        execute, shared = unit.connection.execute, self._values(unit)
        if starts := [change for change in changes if isinstance(change, _Start)]:
            values = dict(zip(("ids", "traceparents", "times"), map(list, zip(*starts, strict=True)), strict=True))
            self._set_timers(unit, await execute(sql.START, {**values, **shared}))
        for wait in (change for change in changes if isinstance(change, _Wait)):
            self._set_timers(unit, await execute(sql.WAIT, {**wait._asdict(), **shared}))
        if ends := [change for change in changes if isinstance(change, _End)]:
            ids = [end.transaction_id for end in ends]
            await execute(sql.END, {"ids": ids, "codes": [end.code for end in ends], **shared})
            for transaction_id in ids:
                Transaction(unit).cancel_timer(self._deadline, transaction_id)

    def _set_timers(self, unit: UnitOfWork, rows: Iterable[Row]) -> None:
        for row in rows:
            tx = Transaction(unit, traceparent=row.traceparent)
            tx.schedule(self._deadline, None, at=row.deadline_at, key=row.transaction_id)

    def _values(self, unit: UnitOfWork) -> Mapping[str, object]:
        timeout = self._timeout_seconds
        seconds = (timeout() if callable(timeout) else timeout) + unit.context.settings.breakpoint_seconds
        return {"kind": self.kind, "seconds": seconds, "undo_seconds": seconds * COMPENSATION_TIMEOUT_FACTOR}

    async def _enforce_deadline(self, tx: Transaction, _: None) -> None:
        row = await sql.lock(tx.connection, self.kind, tx.id)
        if row is None or row.status in {PARKED, ENDED}:
            return
        stall = f"timed out waiting for the next event after {row.last_event or self.start_event.__name__}"
        if not row.is_overdue:
            self._set_timers(tx.unit, [row])
        elif row.status == ABORTED:
            await _park(tx, stall)
        elif row.status == WAITING:
            await self._abort_or_park(tx, WAIT_TIMED_OUT, f"timed out waiting for {row.waits_for}")
        else:
            await self._abort_or_park(tx, self._timeout_code, stall)

    async def _abort_or_park(self, tx: Transaction, code: str, message: str) -> None:
        try:
            async with tx.unit.savepoint():
                await self.abort(tx, tx.id, code, message)
        except (RejectedError, ConflictError, NotFoundError) as error:
            await _park(tx, f"the choreography stalled and cannot be aborted: {error.message}")
        else:
            extra = {"transaction_id": tx.id, "code": code}
            tx.after_commit(lambda: log.warning("stalled choreography aborted", extra=extra))


async def _park(tx: Transaction, reason: str) -> None:
    await tx.connection.execute(sql.PARK, {"id": tx.id, "reason": to_safe_text(reason)})
    tx.after_commit(lambda: log.error("choreography parked", extra={"transaction_id": tx.id, "reason": reason}))


async def _invoke_hook(hook: Hook | None, tx: Transaction, transaction_id: str, failure: Failure) -> None:
    if hook is not None:
        invoke = partial(hook, Transaction(tx.unit, transaction_id, traceparent=tx.traceparent), failure)
        await run_handler(tx.unit.context.settings, tx.connection, Invocation(name_of(hook), invoke))
