"""A trail as participants tell it: over gRPC as a message, over REST as a model."""

from datetime import datetime

from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.bodies import ResponseBody
from libs.participant.audit_trail import AuditTrail


def trail_to_proto(trail: AuditTrail) -> participant_pb2.Trail:
    return participant_pb2.Trail(
        events=[
            participant_pb2.TrailEvent(
                at_unix_ms=_unix_ms(item.at), description=item.description, step=item.step, detail=item.detail
            )
            for item in trail.events
        ],
        holds=[
            participant_pb2.HoldInterval(
                description=item.description,
                since_unix_ms=_unix_ms(item.since),
                until_unix_ms=0 if item.until is None else _unix_ms(item.until),
            )
            for item in trail.holds
        ],
        active_effects=[
            participant_pb2.ActiveEffect(description=item.description, step=item.step, final=item.final)
            for item in trail.active_effects
        ],
        purged=trail.purged,
    )


def _unix_ms(at: datetime) -> int:
    return round(at.timestamp() * 1000)


class TrailEventOut(ResponseBody):
    at: datetime
    description: str
    step: str
    detail: str


class HoldIntervalOut(ResponseBody):
    """How long something was kept from others; `until` is null while it still is."""

    description: str
    since: datetime
    until: datetime | None


class ActiveEffectOut(ResponseBody):
    """What was not taken back; until it is final it is only held, authorised or prepared."""

    description: str
    step: str
    final: bool


class AuditTrailOut(ResponseBody):
    """What was done for a transaction; `forgotten` when that is not kept any more because it ended long ago."""

    transaction_id: str
    events: list[TrailEventOut]
    holds: list[HoldIntervalOut]
    active_effects: list[ActiveEffectOut]
    purged: bool


def trail_to_response(transaction_id: str, trail: AuditTrail) -> AuditTrailOut:
    """Convert a trail to its REST model."""
    return AuditTrailOut(
        transaction_id=transaction_id,
        events=TrailEventOut.from_objects(trail.events),
        holds=HoldIntervalOut.from_objects(trail.holds),
        active_effects=ActiveEffectOut.from_objects(trail.active_effects),
        purged=trail.purged,
    )
