"""The gRPC and REST representations of a participant's audit trail."""

from datetime import datetime

from dockyard.http.json_bodies import ResponseBody
from dockyard.participant.audit_trail import AuditTrail
from dockyard.v1 import participant_pb2


def trail_to_proto(trail: AuditTrail) -> participant_pb2.Trail:
    """Convert a transaction's audit trail to its protobuf message.

    A reservation or lock that has not ended gets `until_unix_ms` 0.
    """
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
    """The part of a response body that describes one event in a transaction's audit trail, such as "room held"."""

    at: datetime
    description: str
    step: str
    detail: str


class HoldIntervalOut(ResponseBody):
    """The part of a response body that gives the period in which a transaction held or locked a resource.

    `until` is null while it still does.
    """

    description: str
    since: datetime
    until: datetime | None


class ActiveEffectOut(ResponseBody):
    """The part of a response body that describes a transaction's action that is not undone.

    `final` is false while the action is only held or prepared, or is still in progress.
    """

    description: str
    step: str
    final: bool


class AuditTrailOut(ResponseBody):
    """The response body with the audit trail of one distributed transaction at this service.

    `purged` is true if no action is recorded and the transaction is so old that its records may have been deleted.
    """

    transaction_id: str
    events: list[TrailEventOut]
    holds: list[HoldIntervalOut]
    active_effects: list[ActiveEffectOut]
    purged: bool


def trail_to_response(transaction_id: str, trail: AuditTrail) -> AuditTrailOut:
    """Convert a service's audit trail of one distributed transaction to its REST response body."""
    return AuditTrailOut(
        transaction_id=transaction_id,
        events=TrailEventOut.from_objects(trail.events),
        holds=HoldIntervalOut.from_objects(trail.holds),
        active_effects=ActiveEffectOut.from_objects(trail.active_effects),
        purged=trail.purged,
    )
