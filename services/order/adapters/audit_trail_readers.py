"""gRPC clients that read what inventory, payment and shipping did for an order (their audit trails).

The trails are used to build order timelines and to check an operator's evidence.
"""

import asyncio
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from dockyard.errors import DockyardError
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from order.admin_ports import ParticipantEffectsReport
from order.read_ports import HoldInterval, ParticipantTimeline, TimelineEntry, TimelineEntryKind
from order.timeline import purged_placeholder

# Timeout for checking an operator's evidence. A participant that does not respond counts as contradicting it.
EVIDENCE_CHECK_TIMEOUT_SECONDS = 5.0


class GrpcAuditTrailReader:
    """Reader that fetches an order's audit trail from all participants concurrently.

    A participant that fails or times out yields an "unavailable" timeline entry instead of an error.
    """

    def __init__(self, clients: Mapping[str, GrpcServiceClient], clock: Clock, timeout_seconds: float) -> None:
        self._clients = clients
        self._timeout_seconds = timeout_seconds
        self._stubs = {
            name: client.stub(participant_pb2_grpc.ParticipantServiceStub) for name, client in clients.items()
        }
        self._clock = clock

    async def fetch(self, order_id: str) -> Sequence[ParticipantTimeline]:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._fetch_history(name, order_id)) for name in self._stubs]
        return [task.result() for task in tasks]

    async def _fetch_history(self, service: str, order_id: str) -> ParticipantTimeline:
        try:
            trail = await self.fetch_trail(service, order_id, self._timeout_seconds)
        except DockyardError as error:
            placeholder = TimelineEntry(
                self._clock.now(), service, "unavailable", detail=error.message, kind=TimelineEntryKind.UNAVAILABLE
            )
            return ParticipantTimeline([placeholder])
        history = _to_history(service, trail)
        return (
            ParticipantTimeline([*history.entries, purged_placeholder(self._clock.now(), service)])
            if trail.purged
            else history
        )

    async def fetch_trail(self, service: str, order_id: str, timeout_seconds: float) -> participant_pb2.Trail:
        """Fetch one participant's audit trail for an order.

        Raises:
            DockyardError: If the participant returns an error, is unavailable or times out.
        """
        request = participant_pb2.GetTrailRequest(transaction_id=order_id)
        trail: participant_pb2.Trail = (
            await self._clients[service].read(self._stubs[service].GetTrail, request, timeout_seconds)
        ).trail
        return trail

    @property
    def services(self) -> Sequence[str]:
        return tuple(self._stubs)


class GrpcParticipantEffectsReader:
    """Reader that asks each participant which effects of an order, such as a charge, are still in place.

    The responses are used to check an operator's evidence for skipping a step or closing a transaction.
    """

    def __init__(self, trails: GrpcAuditTrailReader) -> None:
        self._trails = trails

    async def fetch(self, order_id: str) -> Sequence[ParticipantEffectsReport]:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self._fetch_state(service, order_id)) for service in self._trails.services]
        return [task.result() for task in tasks]

    async def _fetch_state(self, service: str, order_id: str) -> ParticipantEffectsReport:
        try:
            trail = await self._trails.fetch_trail(service, order_id, EVIDENCE_CHECK_TIMEOUT_SECONDS)
        except DockyardError as error:
            return ParticipantEffectsReport(service, unavailable_reason=error.message)
        if trail.purged:
            return ParticipantEffectsReport(service, unavailable_reason="its records of this order have been purged")
        active_effects = tuple(effect.description for effect in trail.active_effects)
        return ParticipantEffectsReport(
            service,
            active_effects,
            is_final=bool(active_effects) and all(effect.final for effect in trail.active_effects),
        )


def _to_history(service: str, trail: participant_pb2.Trail) -> ParticipantTimeline:
    return ParticipantTimeline(
        [
            TimelineEntry(
                _from_unix_ms(item.at_unix_ms),
                service,
                item.description,
                item.step,
                detail=item.detail,
                kind=TimelineEntryKind.EFFECT,
            )
            for item in trail.events
        ],
        [
            HoldInterval(
                item.description,
                service,
                _from_unix_ms(item.since_unix_ms),
                _from_unix_ms(item.until_unix_ms) if item.until_unix_ms else None,
            )
            for item in trail.holds
        ],
    )


def _from_unix_ms(unix_ms: int) -> datetime:
    return datetime.fromtimestamp(unix_ms / 1000, UTC)
