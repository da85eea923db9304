"""The tracking of a choreography by the service that starts it: progress, deadlines, waits and parking. See ADR 3.

Each unfinished flow has one timer. Progress only moves the deadline in the flow's row. The timer locks that row
when it fires, and schedules itself again if the deadline has moved.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Any, NamedTuple

from sqlalchemy import ScalarSelect, SQLColumnExpression, Text, column, select, table

from dockyard.choreography import tracked_rows as sql
from dockyard.choreography.declarations import Choreography, ChoreographyStep
from dockyard.choreography.reactions import publish, publish_failure
from dockyard.choreography.tracked_rows import ABORTED, ENDED, PARKED, WAITING
from dockyard.choreography.unread_answers import UnreadAnswers
from dockyard.clock import is_sortable_id, min_id_at
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.inputs import copy_input
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.connection import Row
from dockyard.db.purge import SECONDS_PER_DAY
from dockyard.errors import (
    ConflictError,
    DockyardError,
    NotFoundError,
    RejectedError,
    ceil_ms,
    check_timeout,
)
from dockyard.handlers.invocations import invoke_handlers
from dockyard.handlers.signatures import check_handler, name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.idempotency.results import is_final_refusal
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.subscriptions import ReceivedEvent
from dockyard.payloads import Codec, codec_for, to_safe_text
from dockyard.personal_data import marked_fields
from dockyard.redaction import redact, redact_code
from dockyard.saga.declaration.run import Failure, to_abort_failure
from dockyard.saga.log.entries import WAIT_TIMED_OUT
from dockyard.saga.steps.undo_other_saga import success_events
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import restore_context, use_context
from dockyard.timers.firing import declare_timers
from dockyard.transaction import Transaction, must_be_awaited
from dockyard.validation import KEYWORD

Hook = Callable[[Transaction, Any], Awaitable[object]]

# An aborted choreography gets this many times the usual timeout to be compensated. No client waits for that, and an
# unavailable participant needs time to recover.
COMPENSATION_TIMEOUT_FACTOR = 10
# Lets the participant's last poll, at the end of a wait, win against the abort.
WAIT_GRACE = timedelta(seconds=5)
NEW_ID_REMEDY = "start each flow with its own `tx.new_id(prefix)`, and put the id of what it changes into the event"
TRACKED = table(
    "tracked_choreographies",
    column("transaction_id", Text),
    column("parked_reason", Text),
    schema="dockyard",
).alias("dockyard_tracked")

log = get_logger(__name__)


class _Start(NamedTuple):
    transaction_id: str
    traceparent: str
    at: datetime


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
    """The starting service's record of a choreography's flows. Get one from `Service.track`.

    It only listens to the participants' events, each of which restarts its flow's deadline. A flow that makes no
    progress in time is aborted. If its compensation then stalls for ten times as long, it is parked until an operator
    acts or a late event arrives. Flows appear in the admin API, the audit and the metrics.

    All hooks are optional. Each takes effect at most once for a flow, whose id is `tx.id`, while that flow is locked.
    """

    def __init__(
        self,
        choreography: Choreography,
        kind: str,
        timeout_seconds: float | Callable[[], float],
        timeout_code: str,
        describe: Callable[[Any], str],
    ) -> None:
        if not callable(timeout_seconds):
            check_timeout(timeout_seconds)

        self.choreography = choreography
        self.kind = KEYWORD.check("kind", kind)
        self._timeout_seconds = timeout_seconds
        self._timeout_code = timeout_code
        self._describe = describe

        self._deadline = _DeadlineCommand(
            f"{kind}:deadline", self._enforce_deadline, codec_for(None)
        )
        self._hooks: dict[str, Hook] = {}
        # By the type of a `pending` event: its step, and what that waits for.
        self._waits: dict[type, tuple[ChoreographyStep, str]] = {}

    def start(self, tx: Transaction, flow_id: str, event: object) -> None:
        """Publish the first event of a new flow, and start its deadline, if and when `tx` commits.

        Args:
            tx: The transaction that stores the flow together with the caller's other writes.
            flow_id: A new id from `tx.new_id`, which all handlers of the flow get as `tx.id`. The commit fails with
                `ConflictError` if another flow or a saga has it, even one that has ended.
            event: The choreography's `started` event, which by default is the request of its first action.

        Raises:
            ValueError: If the id has another form, or is so old that an earlier flow with it may have been purged.
        """
        clock = tx.unit.context.clock
        days = tx.unit.context.settings.transaction_history_retention_days
        oldest_kept_ms = max(0, clock.unix_ms() - round(days * SECONDS_PER_DAY * 1000))
        if not _is_new_id(flow_id, oldest_kept_ms):
            raise ValueError(f"{flow_id!r} is not a new id: {NEW_ID_REMEDY}")

        ttl_ms = ceil_ms(self._get_timeout_seconds(tx.unit))
        publish(_for_flow(tx, flow_id), self.choreography, self.choreography.started, event, ttl_ms)
        tx.unit.defer(self._write_starts, _Start(flow_id, tx.traceparent, clock.now()))

    def on_success[HookT: Hook](self, hook: HookT) -> HookT:
        """Declare `async def hook(tx, event)`, which gets the last step's `completed` event as the flow completes.

        It does not run after an abort. Its errors mean the same as those of a saga's pivot: `RejectedError`,
        `ConflictError`, `NotFoundError` and the other errors that forbid a retry abort the flow instead. After any
        other error it is retried, and the flow is aborted at its deadline.
        """
        return self._add_hook("on_success", hook, "event")

    def on_failure[HookT: Hook](self, hook: HookT) -> HookT:
        """Declare `async def hook(tx, failure)`, which runs when all steps are compensated, or a flow is closed.

        `failure` is a `dockyard.saga.Failure`, with the code of the abort if there was one, or else of the rejection.
        """
        return self._add_hook("on_failure", hook, "failure")

    def on_abort[HookT: Hook](self, hook: HookT) -> HookT:
        """Declare `async def hook(tx, failure)`, which commits with an abort, before the steps are compensated.

        If it raises `RejectedError`, `ConflictError` or `NotFoundError` after a timeout, the flow is parked. It
        cannot continue, because its late steps are skipped. So refuse only for a reason that an operator can remove.
        """
        return self._add_hook("on_abort", hook, "failure")

    def on_pending[HookT: Hook](self, event_type: type, waits_for: str) -> Callable[[HookT], HookT]:
        """Declare `async def hook(tx, event) -> datetime`, which returns until when a pending step may take.

        Until then the backlog metrics omit the flow. Five seconds later it is aborted with `wait-timed-out`.

        Args:
            event_type: The `pending` event of a `ChoreographyStep`.
            waits_for: What the step waits for, for operators, such as "the hotel's confirmation".
        """
        steps = {step.pending: step for step in self.choreography.steps}
        if event_type not in steps:
            raise ValueError(
                f"{event_type.__name__} is not the `pending` event of a step of {self.choreography.name}"
            )

        self._waits[event_type] = steps[event_type], waits_for
        return lambda hook: self._add_hook(event_type.__name__, hook, "event")

    def prefetch[HookT: Hook](self, hook: HookT) -> HookT:
        """Declare `async def hook(tx, flow_ids)`, which loads and returns the rows for a group of flows that end."""
        return self._add_hook("prefetch", hook, "flow_ids")

    async def lock(self, tx: Transaction, flow_id: str) -> None:
        """Lock a flow, if it exists. A handler that may `abort` calls this before it changes what the hooks change."""
        await sql.lock(tx.connection, self.kind, flow_id)

    @must_be_awaited
    async def abort(self, tx: Transaction, flow_id: str, code: str, message: str) -> bool:
        """Publish the event that compensates all steps, if and when `tx` commits. Return False if the flow has ended.

        Raises:
            NotFoundError: If no earlier transaction has started such a flow.
        """
        payloads = tx.unit.payloads
        failure = to_abort_failure(redact_code(code, payloads), redact(message, payloads))
        tx = _for_flow(tx, flow_id)

        row = await sql.lock(tx.connection, self.kind, flow_id)
        if row is None:
            raise NotFoundError(f"choreography {flow_id} not found")
        if row.status == ENDED:
            return False

        aborted = self.choreography.aborted
        values = {"id": flow_id, "code": failure.code, "event": aborted.__name__}
        if not row.failure_code:
            await self._run_hook("on_abort", tx, failure)

        first_code = row.failure_code or failure.code
        publish_failure(tx, self.choreography, aborted, first_code, failure.message)

        rows = await tx.connection.execute(sql.ABORT, {**values, **self._values(tx.unit)})
        self._set_timers(tx.unit, rows)
        return True

    def parked_reason(self, transaction_id: SQLColumnExpression[str]) -> ScalarSelect[str]:
        """Return a SQL expression for the reason why a flow is parked, or NULL if it is not."""
        reason = TRACKED.c.parked_reason
        return (
            select(reason)
            .where(TRACKED.c.transaction_id == transaction_id, reason != "")
            .scalar_subquery()
        )

    async def close(self, tx: Transaction, failure: Failure) -> None:
        """End the flow `tx.id` without waiting for its compensation. The admin API calls this."""
        await self._run_hook("on_failure", tx, failure)
        tx.unit.defer(self._write_ends, _End(tx.id, failure.code))

    def open(self, context: FrameworkContext, broker: RedisStreamsBroker | None) -> None:
        """Start the deadlines, the metrics and the purge. The service calls this at startup."""
        for step in self.choreography.steps:
            if step.action.participant != context.name:
                context.peer_address(step.action.participant)
            step_key = (self.kind, step.action.participant, step.action.name)
            context.get(success_events)[step_key] = step.completed.__name__

        must_wait = None
        if broker:
            must_wait = UnreadAnswers(context, broker, self.choreography.topic).may_include
        declare_timers(context, self._deadline, must_wait, is_deadline=True)

        context.get(sql.start_maintenance)

    async def handle(self, batch: Sequence[ReceivedEvent]) -> None:
        """Log the participants' events, and end the flows whose last event has arrived."""
        first = self.choreography.steps[0]
        last = self.choreography.steps[-1]

        endings: list[tuple[ReceivedEvent, Failure | None]] = []
        for received, row in await self._record(batch):
            event = received.event
            event_type = type(event)
            if event_type in {first.rejected, first.compensated}:
                if row.status != ENDED:
                    failure = to_abort_failure(row.failure_code or event.code, event.message)
                    endings.append((received, failure))
                elif not row.failure_code:
                    raise ConflictError(
                        f"{received.tx.id} has completed, but its first step is not in effect"
                    )
            elif row.status in {ABORTED, ENDED}:
                continue  # The participant of a late success compensates it.
            elif event_type is last.completed:
                endings.append((received, None))
            elif event_type in self._waits:
                await self._wait(received.tx, event)

        if endings:
            await self._end(batch[0].tx.unit, endings)

    async def _end(
        self, unit: UnitOfWork, endings: Sequence[tuple[ReceivedEvent, Failure | None]]
    ) -> None:
        """Run `on_success` or `on_failure` for flows, and end them."""

        async def prefetch(part: slice) -> object:
            flow_ids = [received.tx.id for received, _ in endings[part]]
            return await self._hooks["prefetch"](Transaction(unit), flow_ids)

        invocations = []
        for received, failure in endings:
            if failure:
                invocation = self._build_invocation("on_failure", received.tx, failure)
            else:
                invocation = self._build_invocation("on_success", received.tx, received.event)
            invocations.append(invocation)

        outcomes = await invoke_handlers(
            unit, invocations, prefetch if "prefetch" in self._hooks else None
        )

        for (received, failure), outcome in zip(endings, outcomes, strict=True):
            if failure is None and isinstance(outcome, DockyardError) and is_final_refusal(outcome):
                await self.abort(received.tx, received.tx.id, outcome.code, outcome.message)
            elif isinstance(outcome, Exception):
                raise outcome
            else:
                unit.defer(self._write_ends, _End(received.tx.id, failure.code if failure else ""))

    async def _wait(self, tx: Transaction, event: object) -> None:
        """Begin the wait for a pending step, unless this or a later step has reported before.

        Each participant has its own stream, so a later step's event can arrive first, as after a restart.
        """
        step, waits_for = self._waits[type(event)]
        steps = self.choreography.steps
        remaining = steps[steps.index(step) :]
        reports = [event_type.__name__ for later in remaining for event_type in later.events]
        count = await tx.connection.scalar(sql.COUNT_EVENTS, {"id": tx.id, "events": reports})
        if count > 1:
            return

        until = await self._run_hook(type(event).__name__, tx, event)
        if not isinstance(until, datetime) or until.utcoffset() is None:
            raise TypeError(
                f"an `on_pending` hook must return a datetime with a time zone, not {until!r}"
            )

        ended_by = [step.completed.__name__, step.rejected.__name__]
        deadline_at = until + WAIT_GRACE - tx.unit.context.time_offset
        values = {
            "id": tx.id,
            "waits_for": waits_for,
            "ended_by": ended_by,
            "deadline_at": deadline_at,
        }
        rows = await tx.connection.execute(sql.WAIT, values)
        self._set_timers(tx.unit, rows)

    async def _record(self, batch: Sequence[ReceivedEvent]) -> list[tuple[ReceivedEvent, Row]]:
        """Log the events of known flows, and return each with the locked row of its flow."""
        unit = batch[0].tx.unit
        values = {
            "ids": [received.tx.id for received in batch],
            "events": [type(received.event).__name__ for received in batch],
            "details": [to_safe_text(self._describe_event(received.event)) for received in batch],
        }
        rows = await unit.connection.execute(sql.RECORD, {**values, **self._values(unit)})
        self._set_timers(unit, (row for row in rows if row.status != row.old_status))

        flows = {row.transaction_id: row for row in rows}
        if unknown := [received.tx.id for received in batch if received.tx.id not in flows]:
            log.warning(
                "tracker ignored the events of unknown flows",
                extra={"kind": self.kind, "keys": unknown},
            )

        return [(received, flows[received.tx.id]) for received in batch if received.tx.id in flows]

    def _describe_event(self, event: object) -> str:
        try:
            detail = str(self._describe(copy_input(event)))
            event_type: type = type(event)
            return redact(detail, event) if detail and marked_fields(event_type) else detail
        except Exception as error:  # noqa: BLE001  (a bug in a label must not stop the choreography)
            return f"`describe` raised {type(error).__name__}"

    def _add_hook[HookT: Hook](self, name: str, hook: HookT, parameter: str) -> HookT:
        check_handler(hook, "tx", parameter)
        if self._hooks.setdefault(name, hook) is not hook:
            raise ValueError(
                f"the choreography {self.choreography.name} already has a hook for {name}"
            )
        return hook

    def _build_invocation(self, name: str, tx: Transaction, argument: object) -> Invocation[object]:
        hook = self._hooks.get(name, _do_nothing)
        with use_context(restore_context(tx.traceparent)):
            return Invocation(name_of(hook), partial(hook, tx, argument))

    async def _run_hook(self, name: str, tx: Transaction, argument: object) -> object:
        invocation = self._build_invocation(name, tx, argument)
        return await run_handler(tx.unit.context.settings, tx.connection, invocation)

    async def _write_starts(self, unit: UnitOfWork, starts: Sequence[_Start]) -> None:
        ids, traceparents, times = map(list, zip(*starts, strict=True))
        values = {"ids": ids, "traceparents": traceparents, "times": times}
        rows = await unit.connection.execute(sql.START, {**values, **self._values(unit)})
        if reused := Counter(ids) - Counter(row.transaction_id for row in rows):
            raise ConflictError(f"the id {min(reused)} is already in use: {NEW_ID_REMEDY}")

        self._set_timers(unit, rows)

    async def _write_ends(self, unit: UnitOfWork, ends: Sequence[_End]) -> None:
        ids = [end.transaction_id for end in ends]
        codes = [end.code for end in ends]
        await unit.connection.execute(sql.END, {"ids": ids, "codes": codes, "kind": self.kind})

        for flow_id in ids:
            Transaction(unit).cancel_timer(self._deadline, flow_id)

    def _set_timers(self, unit: UnitOfWork, rows: Iterable[Row]) -> None:
        for row in rows:
            tx = Transaction(unit, traceparent=row.traceparent)
            due_at = row.deadline_at + unit.context.time_offset
            tx.schedule(self._deadline, None, at=due_at, key=row.transaction_id)

    def _get_timeout_seconds(self, unit: UnitOfWork) -> float:
        timeout = self._timeout_seconds
        seconds = timeout() if callable(timeout) else timeout
        return seconds + unit.context.settings.breakpoint_seconds

    def _values(self, unit: UnitOfWork) -> Mapping[str, object]:
        seconds = self._get_timeout_seconds(unit)
        return {
            "kind": self.kind,
            "seconds": seconds,
            "undo_seconds": seconds * COMPENSATION_TIMEOUT_FACTOR,
        }

    async def _enforce_deadline(self, tx: Transaction, _: None) -> None:
        row = await sql.lock(tx.connection, self.kind, tx.id)
        if row is None or row.status in {PARKED, ENDED}:
            return

        last_event = row.last_event or self.choreography.started.__name__
        stall = f"timed out waiting for the next event after {last_event}"
        if not row.is_overdue:
            self._set_timers(tx.unit, [row])
        elif row.status == ABORTED:
            await _park(
                tx,
                f"{stall}; look for a dead letter, or a participant that is down or has not joined",
            )
        elif row.status == WAITING:
            await self._abort_or_park(tx, WAIT_TIMED_OUT, f"timed out waiting for {row.waits_for}")
        else:
            await self._abort_or_park(tx, self._timeout_code, stall)

    async def _abort_or_park(self, tx: Transaction, code: str, message: str) -> None:
        try:
            async with tx.unit.savepoint():
                await self.abort(tx, tx.id, code, message)
        except (RejectedError, ConflictError, NotFoundError) as error:
            remedy = "its late steps are skipped, so remove the reason why `on_abort` refuses, and compensate it"
            await _park(
                tx, f"the choreography stalled and cannot be aborted: {error.message}; {remedy}"
            )
        else:
            extra = {"transaction_id": tx.id, "code": code}
            tx.after_commit(lambda: log.warning("stalled choreography aborted", extra=extra))


def list_hook_replacements(choreography: Choreography) -> Mapping[type, Sequence[type]]:
    """Map each failure event to the events that it replaces in the starter's event queue, if they have failed.

    These trigger `on_success` and `on_pending`, which a failed flow no longer needs. If such a hook has a bug, its dead
    letter must not block the starter's own compensation or `on_failure`.
    """
    pending = [step.pending for step in choreography.steps if step.pending]
    triggers = (choreography.steps[-1].completed, *pending)
    return dict.fromkeys(choreography.failure_events, triggers)


async def _park(tx: Transaction, reason: str) -> None:
    await tx.connection.execute(sql.PARK, {"id": tx.id, "reason": to_safe_text(reason)})

    extra = {"transaction_id": tx.id, "reason": reason}
    tx.after_commit(lambda: log.error("choreography parked", extra=extra))


def _is_new_id(flow_id: str, oldest_kept_ms: int) -> bool:
    if not is_sortable_id(flow_id):
        return False

    prefix, _, _ = flow_id.rpartition("_")
    return flow_id >= min_id_at(prefix, oldest_kept_ms)


def _for_flow(tx: Transaction, flow_id: str) -> Transaction:
    return Transaction(tx.unit, flow_id, traceparent=tx.traceparent)


async def _do_nothing(_tx: Transaction, _argument: object) -> None:
    pass
