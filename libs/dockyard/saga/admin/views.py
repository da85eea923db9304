"""Pure functions that describe stored sagas for operators, as summaries and as timelines."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import cast

from dockyard.saga import timeline
from dockyard.saga.admin.rules import FORCE_CLOSED, SagaTarget
from dockyard.saga.admin.trails import TrailOrError, to_entries, to_holds
from dockyard.saga.admin.types import Timeline, TimelineEntry, TimelineEntryKind, TransactionStatus, TransactionSummary
from dockyard.saga.definition import RemoteCall
from dockyard.saga.log import StoredSaga
from dockyard.saga.run import transaction_id_of
from dockyard.saga.state_machine import FORCED, SagaPhase, SagaState, current_step
from dockyard.telemetry.tracing import parse_trace_id

STATUS_BY_PHASE: Mapping[SagaPhase, TransactionStatus] = {
    SagaPhase.RUNNING: "running",
    SagaPhase.COMMITTING: "running",
    SagaPhase.COMPENSATING: "compensating",
    SagaPhase.PARKED_RUNNING: "parked",
    SagaPhase.PARKED_COMMITTING: "parked",
    SagaPhase.PARKED_COMPENSATING: "parked",
    SagaPhase.ENDED: "ended",
}


def summarise(target: SagaTarget) -> TransactionSummary:
    """Return the summary of a saga, without its age."""
    instance, records, state = target.stored.instance, target.stored.records, target.state
    return TransactionSummary(
        transaction_id=instance.saga_id,
        kind=instance.saga,
        status=STATUS_BY_PHASE[state.phase],
        phase=str(state.phase),
        reason=state.outcome or state.parked or "",
        waits_for=target.waits_for,
        started_at=instance.started_at,
        since=timeline.last_progress_at(records) if records else instance.started_at,
        skippable=target.skippable,
        step=current_step(target.saga.plan, state),
        version=instance.version,
        failure=_describe_failure(state),
    )


def _describe_failure(state: SagaState) -> str:
    if state.undo is not None:
        return ": ".join(filter(None, (state.undo.code, state.undo.message)))
    return f"{FORCE_CLOSED}: closed by an operator" if state.outcome == FORCED else ""


def summarise_undeclared(stored: StoredSaga) -> TransactionSummary:
    """Return the summary of a saga whose version this replica does not declare, and therefore cannot run."""
    instance, records = stored.instance, stored.records
    return TransactionSummary(
        transaction_id=instance.saga_id,
        kind=instance.saga,
        status=cast(TransactionStatus, stored.status),
        phase="unknown-version",
        waits_for=f"a replica that declares version {instance.version} of {instance.saga}",
        started_at=instance.started_at,
        since=timeline.last_progress_at(records) if records else instance.started_at,
        version=instance.version,
    )


def build_timeline(
    service: str, own: Timeline | None, sagas: Sequence[SagaTarget], trails: Mapping[str, TrailOrError], now: datetime
) -> Timeline:
    """Merge a service's own timeline, the logs of the transaction's sagas (oldest first) and the audit trails."""
    base = _timeline_of_sagas(sagas, own) if sagas else own
    assert base is not None, "a timeline needs a saga or the service's own part"
    entries = [
        *(own.entries if own else ()),
        *(entry for saga in sagas for entry in _log_entries(service, saga)),
        *(entry for name, trail in trails.items() for entry in to_entries(name, trail, now)),
    ]
    holds = [hold for name, trail in trails.items() for hold in to_holds(name, trail)]
    return replace(
        base,
        entries=tuple(sorted(entries, key=lambda entry: entry.at)),
        holds=tuple(sorted(holds, key=lambda hold: hold.since)),
    )


def _timeline_of_sagas(sagas: Sequence[SagaTarget], own: Timeline | None) -> Timeline:
    newest = sagas[-1]
    instance, records = newest.stored.instance, newest.stored.records
    waits_for = timeline.describe_wait(newest.saga.plan, records)
    return Timeline(
        transaction_id=transaction_id_of(instance.saga_id),
        trace_id=own.trace_id if own else parse_trace_id(sagas[0].stored.instance.traceparent),
        kind=instance.saga,
        state=timeline.describe_state(newest.state),
        waits_for=waits_for,
        waits_since=(records[-1].at if records else instance.started_at) if waits_for else None,
        steps=own.steps if own else (),
    )


def _log_entries(service: str, target: SagaTarget) -> Iterator[TimelineEntry]:
    remote = {
        step.name: step.do.action.participant for step in target.saga.plan.steps if isinstance(step.do, RemoteCall)
    }
    for event in timeline.saga_events(target.stored):
        actor = remote.get(event.step, service)
        yield TimelineEntry(
            event.at, actor, event.description, event.step, event.attempt, event.detail, TimelineEntryKind.LOG
        )
