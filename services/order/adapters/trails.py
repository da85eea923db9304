"""What the participants did for an order, as they say themselves; asked all at once, and not for long."""

import asyncio
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from dockyard_contracts.participant.v1 import participant_pb2
from libs.kernel.errors import DockyardError
from libs.resilience.peer import Peer
from libs.runtime.clock import Clock
from services.order.adapters.participants import CONTRACTS
from services.order.operations import Record
from services.order.read_model import EntryKind, Kept, ServiceTrail, TimelineEntry
from services.order.timeline import forgotten

# Timeout for checking an operator's evidence. A participant that does not respond counts as contradicting it.
CHECK_SECONDS = 5.0


class ParticipantTrails:
    """Asks each service; one that is down or too slow is "unavailable"."""

    def __init__(self, peers: Mapping[str, Peer], clock: Clock, timeout_seconds: float) -> None:
        self._peers = peers
        self._timeout_seconds = timeout_seconds
        self._stubs = {name: peer.stub(CONTRACTS[name].stub) for name, peer in peers.items()}
        self._clock = clock

    async def of(self, order_id: str) -> Sequence[ServiceTrail]:
        async with asyncio.TaskGroup() as group:
            asked = [group.create_task(self._ask(name, order_id)) for name in self._stubs]
        return [task.result() for task in asked]

    async def _ask(self, service: str, order_id: str) -> ServiceTrail:
        try:
            trail = await self.trail(service, order_id, self._timeout_seconds)
        except DockyardError as error:
            missing = TimelineEntry(
                self._clock.now(), service, "unavailable", detail=error.message, kind=EntryKind.UNAVAILABLE
            )
            return ServiceTrail([missing])
        told = _trail(service, trail)
        return ServiceTrail([*told.entries, forgotten(self._clock.now(), service)]) if trail.purged else told

    async def trail(self, service: str, order_id: str, seconds: float) -> participant_pb2.Trail:
        """The service's own record. Raises what it raises, Unavailable or InDoubt."""
        request = CONTRACTS[service].trail(transaction_id=order_id)
        trail: participant_pb2.Trail = (
            await self._peers[service].read(self._stubs[service].GetTrail, request, seconds)
        ).trail
        return trail

    @property
    def services(self) -> Sequence[str]:
        return tuple(self._stubs)


class ParticipantRecords:
    """What stands of an order in each service, for those who check an operator's proof."""

    def __init__(self, trails: ParticipantTrails) -> None:
        self._trails = trails

    async def of(self, order_id: str) -> Sequence[Record]:
        async with asyncio.TaskGroup() as group:
            asked = [group.create_task(self._ask(service, order_id)) for service in self._trails.services]
        return [task.result() for task in asked]

    async def _ask(self, service: str, order_id: str) -> Record:
        try:
            trail = await self._trails.trail(service, order_id, CHECK_SECONDS)
        except DockyardError as error:
            return Record(service, unknown=error.message)
        if trail.purged:
            return Record(service, unknown="what it did is not kept any more")
        standing = tuple(one.description for one in trail.active_effects)
        return Record(service, standing, final=bool(standing) and all(one.final for one in trail.active_effects))


def _trail(service: str, trail: participant_pb2.Trail) -> ServiceTrail:
    return ServiceTrail(
        [
            TimelineEntry(
                _at(one.at_unix_ms), service, one.description, one.step, detail=one.detail, kind=EntryKind.EFFECT
            )
            for one in trail.events
        ],
        [
            Kept(
                one.description, service, _at(one.since_unix_ms), _at(one.until_unix_ms) if one.until_unix_ms else None
            )
            for one in trail.holds
        ],
    )


def _at(unix_ms: int) -> datetime:
    return datetime.fromtimestamp(unix_ms / 1000, UTC)
