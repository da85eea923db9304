"""Tests that expired holds and prepared transactions are resolved by the coordinator that created them."""

from collections.abc import Sequence

import pytest

from dockyard import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.participant.termination import CoordinatorDirectory, CoordinatorOutcome, parse_outcome
from dockyard.v1 import coordination_pb2
from tests.framework.participant.expired_holds import EXPIRE_HOLDS, FixedCoordinator
from tests.framework.participant.hotels import RESERVE, Rooms, service
from tests.framework.participant.stub_coordinator import serve_coordinator
from tests.support.jobs import run_jobs
from tests.support.running_service import RunningService, run_service
from tests.support.socket_servers import closed_port
from tests.support.waiting import until

HOLD, PREPARE = ExecutionMode.RESERVE, ExecutionMode.PREPARE
SELECT_PHASES = "SELECT transaction_id, phase FROM journal ORDER BY transaction_id, number"
# More than one page of holds, which expired first and whose ids sort first.
INSERT_STUCK_HOLDS = """
    INSERT INTO dockyard.holds (transaction_id, step, action, coordinator, mode, fingerprint, result, expires_at)
    SELECT 'stuck-' || number, 'reserve', 'reserve', 'trips', 'reserve', '', '', now() - interval '1 h'
      FROM generate_series(1, 120) AS number
"""


async def poll(hotels: RunningService, outcome: CoordinatorOutcome) -> list[str]:
    """Resolve the expired holds of the coordinator `trips`, and return the ids that it was asked about."""
    coordinator, runtime = FixedCoordinator(outcome), hotels.context.get(ParticipantRuntime)
    runtime.context.get(CoordinatorDirectory).add("trips", coordinator)
    await runtime.holds.sweep()
    await run_jobs(runtime.context, "hold:")
    return coordinator.requested_ids


@pytest.mark.parametrize(
    ("mode", "outcome", "phases"),
    [
        (HOLD, CoordinatorOutcome.CONFIRM, ["try", "try", "confirm", "confirm"]),
        (HOLD, CoordinatorOutcome.CANCEL, ["try", "try", "cancel", "cancel"]),
        (PREPARE, CoordinatorOutcome.CONFIRM, ["act", "act"]),
        (PREPARE, CoordinatorOutcome.CANCEL, []),
    ],
)
async def test_all_steps_are_resolved_once_after_they_expire_and_are_decided(
    hotels: RunningService, mode: ExecutionMode, outcome: CoordinatorOutcome, phases: list[str]
) -> None:
    for hotel in ("alpha", "beta"):
        await hotels.execute(
            RESERVE, "t1", Rooms(hotel), step=hotel, mode=mode, coordinator="trips"
        )
    assert await poll(hotels, outcome) == []

    await hotels.rows(EXPIRE_HOLDS)
    assert await poll(hotels, CoordinatorOutcome.UNDECIDED) == ["t1"]
    assert await poll(hotels, outcome) == ["t1"]
    assert await poll(hotels, outcome) == []
    late = Operation.CONFIRM if outcome is CoordinatorOutcome.CONFIRM else Operation.UNDO
    await hotels.execute(RESERVE, "t1", None, late, step="alpha", mode=mode, coordinator="trips")

    assert [phase for _, phase in await hotels.rows(SELECT_PHASES)] == phases
    assert (
        await hotels.rows("SELECT FROM pg_prepared_xacts WHERE database = current_database()") == []
    )


@pytest.mark.real_timeouts
async def test_hold_timeout_comes_from_the_command_or_the_settings(hotels: RunningService) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=HOLD, hold_timeout_ms=7_200_000)
    await hotels.execute(RESERVE, "t2", Rooms(), mode=HOLD)

    timeouts = await hotels.rows(
        "SELECT floor(extract(epoch FROM expires_at - created_at) / 60)"
        " FROM dockyard.holds JOIN dockyard.barrier USING (transaction_id)"
        " ORDER BY transaction_id"
    )
    assert timeouts == [(120,), (1,)]


@pytest.mark.parametrize("outcome", [CoordinatorOutcome.CONFIRM, CoordinatorOutcome.CANCEL])
async def test_hold_of_a_prepared_transaction_that_ended_before_a_crash_is_removed(
    hotels: RunningService, outcome: CoordinatorOutcome
) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=PREPARE, coordinator="trips")
    ending = "COMMIT" if outcome is CoordinatorOutcome.CONFIRM else "ROLLBACK"
    await hotels.rows(f"{ending} PREPARED 'dockyard/hotels/t1 reserve'")
    await hotels.rows(EXPIRE_HOLDS)

    assert await poll(hotels, outcome) == ["t1"]
    assert await hotels.rows("SELECT FROM dockyard.holds") == []


async def test_each_hold_is_resolved_by_its_own_coordinator_while_others_are_down(
    hotels_url: str,
) -> None:
    holds = {"a": "down", "b": "unknown", "c": "", "no-1": "trips", "yes-1": "trips"}
    async with serve_coordinator() as address:
        with closed_port() as port:
            peers = {"trips": address, "down": f"127.0.0.1:{port}"}
            async with run_service(
                service, hotels_url, background_tasks=True, peers=peers, hold_timeout_seconds=0.2
            ) as hotels:
                for name, coordinator in holds.items():
                    await hotels.execute(
                        RESERVE,
                        name,
                        Rooms(),
                        mode=HOLD,
                        coordinator=coordinator,
                        hold_timeout_ms=1,
                    )

                async def are_resolved() -> bool:
                    return not await hotels.rows(
                        "SELECT FROM dockyard.holds WHERE coordinator = 'trips'"
                    )

                await until(are_resolved)
                completions = [row for row in await hotels.rows(SELECT_PHASES) if row[1] != "try"]

    assert completions == [("no-1", "cancel"), ("yes-1", "confirm")]


class PartlyUndecidedCoordinator(FixedCoordinator):
    """A coordinator that cannot decide the transactions whose ids start with "stuck"."""

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        return [
            CoordinatorOutcome.UNDECIDED if key.startswith("stuck") else self.outcome
            for key in transaction_ids
        ]


async def test_undecided_holds_do_not_block_later_ones(hotels: RunningService) -> None:
    await hotels.rows(INSERT_STUCK_HOLDS)
    await hotels.execute(RESERVE, "t1", Rooms(), mode=HOLD, coordinator="trips")
    await hotels.rows(EXPIRE_HOLDS)
    hotels.context.get(CoordinatorDirectory).add(
        "trips", PartlyUndecidedCoordinator(CoordinatorOutcome.CONFIRM)
    )
    await hotels.context.get(ParticipantRuntime).holds.sweep()
    assert await hotels.rows("SELECT key FROM dockyard.jobs") == [("t1 reserve",)]


async def test_the_dead_letter_of_a_hold_goes_when_the_coordinator_ends_the_hold(
    hotels: RunningService,
) -> None:
    await hotels.execute(RESERVE, "t1", Rooms(), mode=HOLD, coordinator="trips")
    await hotels.rows(EXPIRE_HOLDS)
    coordinator, holds = (
        FixedCoordinator(CoordinatorOutcome.CONFIRM),
        hotels.context.get(ParticipantRuntime).holds,
    )
    hotels.context.get(CoordinatorDirectory).add("trips", coordinator)
    await holds.sweep()
    await hotels.rows("UPDATE dockyard.jobs SET parked = true")
    await holds.sweep()
    assert (coordinator.requested_ids, await hotels.rows("SELECT parked FROM dockyard.jobs")) == (
        ["t1"],
        [(True,)],
    )
    await hotels.execute(RESERVE, "t1", None, Operation.CONFIRM, mode=HOLD, coordinator="trips")
    await holds.sweep()
    assert await hotels.rows("SELECT FROM dockyard.jobs") == []


def test_unknown_outcome_is_parsed_as_undecided() -> None:
    """Check that an unknown transaction outcome, such as one from a newer coordinator, is parsed as undecided."""
    values = [coordination_pb2.OUTCOME_CONFIRM, coordination_pb2.OUTCOME_UNSPECIFIED, 99]
    assert [parse_outcome(value) for value in values] == [
        CoordinatorOutcome.CONFIRM,
        CoordinatorOutcome.UNDECIDED,
        CoordinatorOutcome.UNDECIDED,
    ]
