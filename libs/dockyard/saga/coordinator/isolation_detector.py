"""Detection of a coordinator replica that is cut off from a participant while another replica is not.

Each replica that holds a lease and gets a response from all participants writes a shared heartbeat. A replica that is
not connected reads it. A fresh heartbeat means that the fault is its own. A stale one means that the participant is
down for everyone, and handing sagas over would not help. See docs/operate/replicas.md.
"""

import asyncio
from collections.abc import Sequence
from typing import NoReturn

from sqlalchemy import text

from dockyard.clock import Clock
from dockyard.cluster.membership import ClusterMembership
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.telemetry.logs import get_logger

CHECK_INTERVAL_SECONDS = 1.0
HEALTH_CHECK_TIMEOUT_SECONDS = 1.0
# These checks take longer than a heartbeat stays fresh, so the last one before a general outage isolates no replica.
# Likewise, one late heartbeat does not end an isolation.
CHECKS_UNTIL_CHANGE = 4

WRITE_HEARTBEAT = text("UPDATE dockyard.coordinator_heartbeat SET at = clock_timestamp()")
# A heartbeat from the future was written before the database's clock was set back.
IS_HEARTBEAT_FRESH = text(
    "SELECT at BETWEEN clock_timestamp() - interval '2.5 s' AND clock_timestamp() FROM dockyard.coordinator_heartbeat"
)

log = get_logger(__name__)


class IsolationDetector:
    """A detector that tells a coordinator replica when to leave its sagas to the others. Run `run` in the background.

    Attributes:
        isolated: Set while this replica cannot reach a participant and another replica can reach all of them.
        may_work: The opposite of `isolated`, for tasks that wait until the isolation ends.
    """

    def __init__(
        self,
        participants: Sequence[GrpcServiceClient],
        membership: ClusterMembership,
        database: Database,
        clock: Clock,
    ) -> None:
        self._participants = participants
        self._membership = membership
        self._database = database
        self._clock = clock

        self._has_had_peers = False
        self._unreachable: list[str] = []
        self.isolated = asyncio.Event()
        self.may_work = asyncio.Event()
        self.may_work.set()

    def check(self) -> None:
        """Raise `UnavailableError` with the code `replica-isolated` while this replica is isolated."""
        if self.isolated.is_set():
            raise UnavailableError(
                f"this replica cannot reach {', '.join(self._unreachable)}; retry on another one",
                code="replica-isolated",
            )

    async def run(self) -> NoReturn:
        """Check the connections to the participants periodically, until cancelled."""
        contrary_checks = 0
        while True:
            await self._clock.sleep(CHECK_INTERVAL_SECONDS)
            # An isolated replica has left the cluster, but it still depends on the heartbeat.
            self._has_had_peers |= bool(self._membership.peer_tokens)
            if not self._has_had_peers:
                continue

            unreachable = [
                client.name for client in self._participants if not client.is_connected()
            ]
            try:
                is_worse_off = await self._exchange_heartbeat(is_connected=not unreachable)
            except UnavailableError, InDoubtError:
                continue  # Without the database, no saga runs here in either state.

            self._unreachable = unreachable
            contrary_checks = 0 if is_worse_off == self.isolated.is_set() else contrary_checks + 1
            if not unreachable or contrary_checks >= CHECKS_UNTIL_CHANGE:
                contrary_checks = 0
                self._update(is_isolated=is_worse_off)

    async def _exchange_heartbeat(self, *, is_connected: bool) -> bool:
        """Write the heartbeat if this replica can work. Return whether it cannot, and another one can."""
        if not is_connected:
            async with self._database.read() as connection:
                return bool(await connection.scalar(IS_HEARTBEAT_FRESH))

        if self._membership.token and await self._are_participants_responding():
            async with self._database.read() as connection:
                await connection.execute(WRITE_HEARTBEAT)
        return False

    async def _are_participants_responding(self) -> bool:
        # A connection is no proof: replicas lose theirs to a frozen participant up to several seconds apart.
        checks = (
            client.is_responding(HEALTH_CHECK_TIMEOUT_SECONDS) for client in self._participants
        )
        return all(await asyncio.gather(*checks))

    def _update(self, *, is_isolated: bool) -> None:
        if is_isolated and not self.isolated.is_set():
            log.warning(
                "replica is isolated and hands over its sagas",
                extra={"unreachable": self._unreachable},
            )
            self.may_work.clear()
            self.isolated.set()
        elif not is_isolated and self.isolated.is_set():
            log.info("replica is no longer isolated")
            self.isolated.clear()
            self.may_work.set()
