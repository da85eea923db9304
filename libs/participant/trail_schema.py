"""A trail as participants tell it: over gRPC as a message, over REST as a model."""

from datetime import datetime

from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.bodies import ResponseBody
from libs.participant.trail import Trail


def trail_message(trail: Trail) -> participant_pb2.Trail:
    return participant_pb2.Trail(
        events=[
            participant_pb2.TrailEvent(
                at_unix_ms=_unix_ms(one.at), description=one.description, step=one.step, detail=one.detail
            )
            for one in trail.events
        ],
        holds=[
            participant_pb2.HoldInterval(
                description=one.description,
                since_unix_ms=_unix_ms(one.since),
                until_unix_ms=0 if one.until is None else _unix_ms(one.until),
            )
            for one in trail.holds
        ],
        active_effects=[
            participant_pb2.ActiveEffect(description=one.description, step=one.step, final=one.final)
            for one in trail.active_effects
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


class TrailOut(ResponseBody):
    """What was done for a transaction; `forgotten` when that is not kept any more because it ended long ago."""

    transaction_id: str
    events: list[TrailEventOut]
    holds: list[HoldIntervalOut]
    active_effects: list[ActiveEffectOut]
    purged: bool


def trail_out(transaction_id: str, trail: Trail) -> TrailOut:
    """Convert a trail to its REST model."""
    return TrailOut(
        transaction_id=transaction_id,
        events=TrailEventOut.from_each(trail.events),
        holds=HoldIntervalOut.from_each(trail.holds),
        active_effects=ActiveEffectOut.from_each(trail.active_effects),
        purged=trail.purged,
    )
