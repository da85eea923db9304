"""Pure functions that describe a tracked choreography to operators, from its row, its events and the audit trails."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

from dockyard.admin.audit_trail import AuditTrail, TrailOutcome
from dockyard.admin.timeline_entries import Trails, format_time
from dockyard.admin.types import (
    DistributedTransactionStatus,
    DistributedTransactionSummary,
    StepProgress,
    StepStatus,
    Timeline,
    TimelineEntry,
    TimelineEntryKind,
)
from dockyard.choreography.declarations import Choreography, ChoreographyStep
from dockyard.choreography.tracked_rows import ABORTED, ENDED, PARKED, RUNNING, WAITING
from dockyard.db.connection import Row
from dockyard.errors import format_error
from dockyard.idempotency.barrier import Operation
from dockyard.telemetry.tracing import parse_trace_id

MESSAGE = TimelineEntryKind.MESSAGE
RECEIVED = "received "
ADMIN_STATUSES: dict[str, DistributedTransactionStatus] = {
    RUNNING: "running",
    WAITING: "waiting",
    ABORTED: "compensating",
    PARKED: "parked",
    ENDED: "ended",
}


def summarise(row: Row) -> DistributedTransactionSummary:
    """Return a choreography as an item of the admin API's lists."""
    status = ADMIN_STATUSES[row.status]
    awaited = _describe_wait(row)
    if row.status in {RUNNING, ABORTED, PARKED}:
        since = row.last_progress_at.isoformat(timespec="milliseconds")
        blocker = "an operator" if row.status == PARKED else awaited
        awaited = f"{blocker} since {since}"

    return DistributedTransactionSummary(
        transaction_id=row.transaction_id,
        kind=row.kind,
        status=status,
        phase=status,
        reason=row.parked_reason or row.outcome,
        waits_for=awaited,
        started_at=row.started_at,
        since=row.last_progress_at,
        failure=format_error(row.failure_code),
        wake_at=row.deadline_at if row.status == WAITING else None,
    )


def build_timeline(
    service: str, choreography: Choreography, row: Row, events: Sequence[Row], own: Timeline | None
) -> Timeline:
    """Return a choreography's timeline. The entries of `own`, if given, replace those for its start, abort and end."""
    is_undoing = row.status == RUNNING and row.last_event in _backward_events(choreography.steps)
    entries = own.entries if own else _lifecycle_entries(service, row)
    return Timeline(
        transaction_id=row.transaction_id,
        trace_id=parse_trace_id(row.traceparent),
        kind=row.kind,
        state=row.outcome or ("compensating" if is_undoing else ADMIN_STATUSES[row.status]),
        waits_for=_describe_wait(row),
        waits_since=None if row.status == ENDED else row.last_progress_at,
        entries=(*entries, *_consumed_entries(service, events)),
        steps=tuple(_describe_steps(choreography, row, events)),
    )


def hide_event_details(timeline: Timeline) -> Timeline:
    """Return a timeline without what `describe` has taken from the events, which may have a user's own text."""
    entries = [
        replace(entry, detail="") if entry.description.startswith(RECEIVED) else entry
        for entry in timeline.entries
    ]
    return replace(timeline, entries=tuple(entries))


def _describe_wait(row: Row) -> str:
    if row.status == WAITING:
        return f"{row.waits_for} until {format_time(row.deadline_at)}"
    if row.status == PARKED:
        return f"an operator: {row.parked_reason}"
    if row.status == ENDED:
        return ""
    if row.last_event:
        return f"the next event after {row.last_event}"
    return "the first participant event"


def _backward_events(steps: Sequence[ChoreographyStep]) -> Collection[str]:
    return {event.__name__ for step in steps for event in (step.rejected, step.compensated)}


def _describe_steps(
    choreography: Choreography, row: Row, events: Sequence[Row]
) -> Iterator[StepProgress]:
    """Yield the progress of each participant's step, as far as its events have reached this service."""
    details = {event.event: event.detail for event in events}
    is_ended = row.status == ENDED
    backward_events = _backward_events(choreography.steps)
    is_forward = row.status not in {ABORTED, PARKED} and details.keys().isdisjoint(backward_events)

    next_status: StepStatus = "running" if is_forward and not is_ended else "unknown"
    event_before = choreography.started.__name__

    for stage, step in enumerate(choreography.steps):
        # The names of the step's events, or empty for those that have not arrived.
        completed, rejected, compensated = (
            event.__name__ if event.__name__ in details else ""
            for event in (step.completed, step.rejected, step.compensated)
        )

        status: StepStatus = next_status
        if completed:
            status = "done"
        elif rejected:
            status = "rejected"

        compensation: StepStatus | None = None
        if compensated:
            compensation = "done"
        elif completed and not is_forward and not is_ended:
            compensation = "waiting"

        yield StepProgress(
            name=step.action.name,
            service=step.action.participant,
            stage=stage,
            status=status,
            compensation=compensation,
            detail=details.get(rejected, ""),
            key=step.action.name,
            event_before=event_before,
            # Without a completed step, the event only passes the compensation on.
            event_back=rejected or (compensated if completed else ""),
        )

        event_before = completed
        if status == "running":
            next_status = "waiting"
        elif status == "rejected":
            next_status = "not-run"


def _lifecycle_entries(service: str, row: Row) -> Iterator[TimelineEntry]:
    yield TimelineEntry(row.started_at, service, f"{row.kind} started")
    if row.aborted_at:
        yield TimelineEntry(row.aborted_at, service, f"{row.kind} aborted")
    if row.outcome:
        reason = format_error(row.failure_code)
        yield TimelineEntry(
            row.last_progress_at, service, f"{row.kind} ended: {row.outcome}", detail=reason
        )


def _consumed_entries(service: str, events: Sequence[Row]) -> Iterator[TimelineEntry]:
    for event in events:
        description = "parked" if event.event == "Parked" else RECEIVED + event.event
        yield TimelineEntry(event.at, service, description, detail=event.detail, kind=MESSAGE)


def credit_reactions(choreography: Choreography, timeline: Timeline, trails: Trails) -> Timeline:
    """Replace the entries for the steps' received events with entries of the participants that published them.

    A participant commits an event together with its effect. So its audit trail proves and dates the event, which this
    service may consume only after the next participant has reacted. Without the trail, the time of receipt is used.
    """
    received = {entry.description: entry for entry in reversed(timeline.entries)}
    replaced = {
        event: RECEIVED + event.__name__ for step in choreography.steps for event in step.events
    }

    times = {event: received[text].at for event, text in replaced.items() if text in received}
    for step in choreography.steps:
        times.update(_list_published(step, trails, timeline.state))

    # A participant also reports a compensation if it had nothing to undo. The event's name would suggest an effect.
    empty = {
        step.compensated: step.action.participant
        for step in choreography.steps
        if step.completed not in times
    }

    entries = [entry for entry in timeline.entries if entry.description not in replaced.values()]
    for step in choreography.steps:
        for event in step.events:
            if event not in times:
                continue

            text = "passed the compensation on" if event in empty else f"published {event.__name__}"
            if trigger := _find_trigger(choreography, step, event, times):
                name = f"{empty[trigger]}'s event" if trigger in empty else trigger.__name__
                text = f"reacted to {name}, {text}"

            receipt = received.get(replaced[event])
            detail = receipt.detail if receipt else ""
            service = step.action.participant
            entries.append(TimelineEntry(times[event], service, text, detail=detail, kind=MESSAGE))

    return replace(timeline, entries=tuple(entries))


def _list_published(
    step: ChoreographyStep, trails: Trails, state: str
) -> Iterator[tuple[type, datetime]]:
    """Yield the type and the time of each event that a step has published, according to its audit trail."""
    trail = trails.get(step.action.participant)
    if not isinstance(trail, AuditTrail):
        return

    forward = {TrailOutcome.APPLIED: step.completed, TrailOutcome.REJECTED: step.rejected}
    # Only an orchestrated saga undoes a completed choreography, and its commands publish no event.
    compensated = None if state == "completed" else step.compensated
    back = {TrailOutcome.APPLIED: compensated, TrailOutcome.NO_EFFECT: compensated}

    for record in trail.events:
        pending = step.pending if record.description == f"{record.step} pending" else None
        by_outcome = forward if record.operation is Operation.DO else back
        event = by_outcome.get(record.outcome, pending)
        if event and record.step == step.action.name:
            yield event, record.at


def _find_trigger(
    choreography: Choreography, step: ChoreographyStep, event: type, times: Mapping[Any, datetime]
) -> type | None:
    """Return the event to which a step reacted with `event`, or None if that is not known."""
    if step.pending in times and event in {step.completed, step.rejected}:
        return None  # An outside system or a compensation has ended the wait.
    if event is not step.compensated:
        return choreography.action_trigger(step)
    if step is choreography.steps[-1]:
        return choreography.aborted

    candidates = choreography.compensation_triggers(step)
    published = [candidate for candidate in candidates if candidate in times]
    return min(published, key=lambda candidate: times[candidate], default=None)
