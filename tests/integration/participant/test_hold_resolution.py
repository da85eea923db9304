"""Tests that expired holds and prepared transactions are resolved by the coordinator that created them."""

from collections.abc import Collection, Sequence

import pytest

from dockyard import ExecutionMode
from dockyard.participant.barrier import Operation
from dockyard.participant.coordinators import CoordinatorDirectory
from dockyard.participant.runtime import ParticipantRuntime
from dockyard.participant.transaction_outcome import TransactionOutcome
from dockyard.participant.two_phase import TwoPhaseResource
from tests.integration.edge.servers import closed_port
from tests.integration.participant.hotels import RESERVE, Rooms, service
from tests.integration.participant.stub_coordinator import serve_coordinator
from tests.running_service import RunningService, run_service
from tests.waiting import until

HOLD, PREPARE = ExecutionMode.RESERVE, ExecutionMode.PREPARE
EXPIRE_HOLDS = "UPDATE holds SET expires_at = now() - interval '1 s'"
SELECT_PHASES = "SELECT transaction_id, phase FROM journal ORDER BY transaction_id, number"


class FixedCoordinator:
    """A coordinator that reports one outcome for every transaction, and records the requested ids."""

    def __init__(self, outcome: TransactionOutcome) -> None:
        self.outcome = outcome
        self.requested_ids: list[str] = []

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[TransactionOutcome]:
        self.requested_ids += transaction_ids
        return [self.outcome] * len(transaction_ids)

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        return ()


async def poll(hotels: RunningService, mode: ExecutionMode, outcome: TransactionOutcome) -> list[str]:
    """Resolve the expired holds of the coordinator `trips`, and return the ids that it was asked about."""
    coordinator, runtime = FixedCoordinator(outcome), hotels.context.get(ParticipantRuntime)
    runtime.context.get(CoordinatorDirectory).add("trips", coordinator)
    await runtime.holds.create_resolver("trips", mode).poll()
    return coordinator.requested_ids


@pytest.mark.parametrize(
    ("mode", "outcome", "phases"),
    [
        (HOLD, TransactionOutcome.CONFIRM, ["try", "try", "confirm", "confirm"]),
        (HOLD, TransactionOutcome.CANCEL, ["try", "try", "cancel", "cancel"]),
        (PREPARE, TransactionOutcome.CONFIRM, ["act", "act"]),
        (PREPARE, TransactionOutcome.CANCEL, []),
    ],
)
async def test_all_steps_are_resolved_once_after_they_expire_and_are_decided(
    hotels: RunningService, mode: ExecutionMode, outcome: TransactionOutcome, phases: list[str]
) -> None:
    for hotel in ("alpha", "beta"):
        await hotels.execute(RESERVE, "t1", Rooms(hotel), step=hotel, mode=mode, coordinator="trips")
    assert await poll(hotels, mode, outcome) == []

    await hotels.rows(EXPIRE_HOLDS)
    assert await poll(hotels, mode, TransactionOutcome.UNDECIDED) == ["t1"]
    assert await poll(hotels, mode, outcome) == ["t1"]
    assert await poll(hotels, mode, outcome) == []
    late = Operation.CONFIRM if outcome is TransactionOutcome.CONFIRM else Operation.UNDO
    await hotels.execute(RESERVE, "t1", None, late, step="alpha", mode=mode, coordinator="trips")

    assert [phase for _, phase in await hotels.rows(SELECT_PHASES)] == phases
    assert await hotels.rows("SELECT FROM pg_prepared_xacts WHERE database = current_database()") == []


async def test_hold_timeout_comes_from_the_command_or_the_settings(hotels: RunningService) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=HOLD, hold_timeout_ms=7_200_000)
    await hotels.execute(RESERVE, "t2", Rooms(), mode=HOLD)

    timeouts = await hotels.rows(
        "SELECT floor(extract(epoch FROM expires_at - created_at) / 60) FROM holds JOIN barrier USING (transaction_id)"
        " ORDER BY transaction_id"
    )
    assert timeouts == [(120,), (1,)]


@pytest.mark.parametrize("outcome", [TransactionOutcome.CONFIRM, TransactionOutcome.CANCEL])
async def test_hold_of_a_prepared_transaction_that_ended_before_a_crash_is_removed(
    hotels: RunningService, outcome: TransactionOutcome
) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=PREPARE, coordinator="trips")
    store = hotels.context.get(TwoPhaseResource).store
    assert await (store.commit if outcome is TransactionOutcome.CONFIRM else store.roll_back)("t1 reserve")
    await hotels.rows(EXPIRE_HOLDS)

    assert await poll(hotels, PREPARE, outcome) == ["t1"]
    assert await hotels.rows("SELECT FROM holds") == []


async def test_each_hold_is_resolved_by_its_own_coordinator_while_others_are_down(hotels_url: str) -> None:
    holds = {"a": "down", "b": "unknown", "c": "", "no-1": "trips", "yes-1": "trips"}
    async with serve_coordinator() as address:
        with closed_port() as port:
            peers = {"trips": address, "down": f"127.0.0.1:{port}"}
            async with run_service(
                service, hotels_url, background_tasks=True, peers=peers, hold_resolve_interval_seconds=0.01
            ) as hotels:
                for name, coordinator in holds.items():
                    await hotels.execute(RESERVE, name, Rooms(), mode=HOLD, coordinator=coordinator, hold_timeout_ms=1)

                async def are_resolved() -> bool:
                    return not await hotels.rows("SELECT FROM holds WHERE coordinator = 'trips'")

                await until(are_resolved)
                completions = [row for row in await hotels.rows(SELECT_PHASES) if row[1] != "try"]

    assert completions == [("no-1", "cancel"), ("yes-1", "confirm")]
