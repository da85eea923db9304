"""The participants' audit trails of a transaction, for timelines and for checking an operator's evidence."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime

from dockyard.core.context import ServiceContext
from dockyard.errors import DockyardError
from dockyard.saga.admin.rules import ActiveEffect, EffectsReport
from dockyard.saga.admin.types import HoldInterval, TimelineEntry, TimelineEntryKind
from dockyard.v1 import participant_pb2, participant_pb2_grpc

TrailOrError = participant_pb2.Trail | DockyardError


async def fetch_trails(
    context: ServiceContext, participants: Sequence[str], transaction_id: str, timeout_seconds: float
) -> Mapping[str, TrailOrError]:
    """Ask the participants concurrently, and return each one's trail or error."""
    request = participant_pb2.GetTrailRequest(transaction_id=transaction_id)

    async def fetch(participant: str) -> TrailOrError:
        client = context.grpc_client(participant)
        stub = client.stub(participant_pb2_grpc.ParticipantServiceStub)
        try:
            trail: participant_pb2.Trail = (await client.read(stub.GetTrail, request, timeout_seconds)).trail
        except DockyardError as error:
            return error
        return trail

    async with asyncio.TaskGroup() as group:
        tasks = {participant: group.create_task(fetch(participant)) for participant in participants}
    return {participant: task.result() for participant, task in tasks.items()}


def to_effects_report(service: str, trail: TrailOrError) -> EffectsReport:
    """Return the effects that are still in place according to a trail."""
    if isinstance(trail, DockyardError):
        return EffectsReport(service, unavailable_reason=trail.message)
    if trail.purged:
        return EffectsReport(service, unavailable_reason="its records of this transaction have been purged")
    return EffectsReport(
        service, tuple(ActiveEffect(effect.step, effect.description, effect.final) for effect in trail.active_effects)
    )


def to_entries(service: str, trail: TrailOrError, now: datetime) -> Iterator[TimelineEntry]:
    """Yield a trail's timeline entries, and a placeholder at `now` for records that are missing."""
    if isinstance(trail, DockyardError):
        yield TimelineEntry(now, service, "unavailable", detail=trail.message, kind=TimelineEntryKind.UNAVAILABLE)
        return
    for event in trail.events:
        at = _from_unix_ms(event.at_unix_ms)
        yield TimelineEntry(at, service, event.description, event.step, 0, event.detail, TimelineEntryKind.EFFECT)
    if trail.purged:
        yield TimelineEntry(now, service, "records purged", kind=TimelineEntryKind.PURGED)


def to_holds(service: str, trail: TrailOrError) -> Iterator[HoldInterval]:
    """Yield the periods in which a participant held resources."""
    for hold in () if isinstance(trail, DockyardError) else trail.holds:
        until = _from_unix_ms(hold.until_unix_ms) if hold.until_unix_ms else None
        yield HoldInterval(hold.description, service, _from_unix_ms(hold.since_unix_ms), until)


def _from_unix_ms(unix_ms: int) -> datetime:
    return datetime.fromtimestamp(unix_ms / 1000, UTC)
