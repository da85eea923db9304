"""A trail as participants tell it: over gRPC as a message, over REST as a model."""

from datetime import datetime

from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.bodies import ResponseBody
from libs.participant.trail import Trail


def trail_message(trail: Trail) -> participant_pb2.Trail:
    return participant_pb2.Trail(
        moments=[
            participant_pb2.Moment(at_unix_ms=_unix_ms(one.at), what=one.what, step=one.step, detail=one.detail)
            for one in trail.moments
        ],
        kept=[
            participant_pb2.Keeping(
                what=one.what,
                since_unix_ms=_unix_ms(one.since),
                until_unix_ms=0 if one.until is None else _unix_ms(one.until),
            )
            for one in trail.kept
        ],
        standing=[participant_pb2.Standing(what=one.what, step=one.step, final=one.final) for one in trail.standing],
        forgotten=trail.forgotten,
    )


def _unix_ms(at: datetime) -> int:
    return round(at.timestamp() * 1000)


class MomentOut(ResponseBody):
    at: datetime
    what: str
    step: str
    detail: str


class KeepingOut(ResponseBody):
    """How long something was kept from others; `until` is null while it still is."""

    what: str
    since: datetime
    until: datetime | None


class StandingOut(ResponseBody):
    """What was not taken back; until it is final it is only held, authorised or prepared."""

    what: str
    step: str
    final: bool


class TrailOut(ResponseBody):
    """What was done for a transaction; `forgotten` when that is not kept any more because it ended long ago."""

    transaction_id: str
    moments: list[MomentOut]
    kept: list[KeepingOut]
    standing: list[StandingOut]
    forgotten: bool


def trail_out(transaction_id: str, trail: Trail) -> TrailOut:
    """Convert a trail to its REST model."""
    return TrailOut(
        transaction_id=transaction_id,
        moments=MomentOut.from_each(trail.moments),
        kept=KeepingOut.from_each(trail.kept),
        standing=StandingOut.from_each(trail.standing),
        forgotten=trail.forgotten,
    )
