"""Tests that expired holds and prepared transactions are resolved by the coordinator that created them."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager

import pytest

from dockyard import ExecutionMode
from dockyard.errors import RejectedError
from dockyard.execution.barrier import Operation
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.runtime import ParticipantRuntime
from dockyard.participant.termination import CoordinatorDirectory, CoordinatorOutcome, HoldResolver, parse_outcome
from dockyard.v1 import coordination_pb2
from tests.integration.edge.servers import closed_port
from tests.integration.participant.hotels import RESERVE, Rooms, service
from tests.integration.participant.stub_coordinator import serve_coordinator
from tests.running_service import RunningService, run_service
from tests.waiting import until

HOLD, PREPARE = ExecutionMode.RESERVE, ExecutionMode.PREPARE
EXPIRE_HOLDS = "UPDATE dockyard.holds SET expires_at = now() - interval '1 s'"
SELECT_PHASES = "SELECT transaction_id, phase FROM journal ORDER BY transaction_id, number"
# More than one page of holds, which expired first and whose ids sort first.
INSERT_STUCK_HOLDS = """
    INSERT INTO dockyard.holds (transaction_id, step, action, coordinator, mode, fingerprint, result, expires_at)
    SELECT 'stuck-' || number, 'reserve', 'reserve', 'trips', 'reserve', '', '', now() - interval '1 h'
      FROM generate_series(1, 120) AS number
"""


class FixedCoordinator:
    """A coordinator that reports one outcome for every transaction, and records the requested ids."""

    def __init__(self, outcome: CoordinatorOutcome) -> None:
        self.outcome = outcome
        self.requested_ids: list[str] = []

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        self.requested_ids += transaction_ids
        return [self.outcome] * len(transaction_ids)

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        return ()

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        return ()

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        raise AssertionError("a hold is never pending")


async def poll(hotels: RunningService, mode: ExecutionMode, outcome: CoordinatorOutcome) -> list[str]:
    """Resolve the expired holds of the coordinator `trips`, and return the ids that it was asked about."""
    coordinator, runtime = FixedCoordinator(outcome), hotels.context.get(ParticipantRuntime)
    runtime.context.get(CoordinatorDirectory).add("trips", coordinator)
    async with asyncio.TaskGroup() as tasks:
        await runtime.holds.poll("trips", mode, tasks)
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
        await hotels.execute(RESERVE, "t1", Rooms(hotel), step=hotel, mode=mode, coordinator="trips")
    assert await poll(hotels, mode, outcome) == []

    await hotels.rows(EXPIRE_HOLDS)
    assert await poll(hotels, mode, CoordinatorOutcome.UNDECIDED) == ["t1"]
    assert await poll(hotels, mode, outcome) == ["t1"]
    assert await poll(hotels, mode, outcome) == []
    late = Operation.CONFIRM if outcome is CoordinatorOutcome.CONFIRM else Operation.UNDO
    await hotels.execute(RESERVE, "t1", None, late, step="alpha", mode=mode, coordinator="trips")

    assert [phase for _, phase in await hotels.rows(SELECT_PHASES)] == phases
    assert await hotels.rows("SELECT FROM pg_prepared_xacts WHERE database = current_database()") == []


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

    assert await poll(hotels, PREPARE, outcome) == ["t1"]
    assert await hotels.rows("SELECT FROM dockyard.holds") == []


async def test_each_hold_is_resolved_by_its_own_coordinator_while_others_are_down(hotels_url: str) -> None:
    holds = {"a": "down", "b": "unknown", "c": "", "no-1": "trips", "yes-1": "trips"}
    async with serve_coordinator() as address:
        with closed_port() as port:
            peers = {"trips": address, "down": f"127.0.0.1:{port}"}
            async with run_service(
                service, hotels_url, background_tasks=True, peers=peers, hold_timeout_seconds=0.2
            ) as hotels:
                for name, coordinator in holds.items():
                    await hotels.execute(RESERVE, name, Rooms(), mode=HOLD, coordinator=coordinator, hold_timeout_ms=1)

                async def are_resolved() -> bool:
                    return not await hotels.rows("SELECT FROM dockyard.holds WHERE coordinator = 'trips'")

                await until(are_resolved)
                completions = [row for row in await hotels.rows(SELECT_PHASES) if row[1] != "try"]

    assert completions == [("no-1", "cancel"), ("yes-1", "confirm")]


class PartlyUndecidedCoordinator(FixedCoordinator):
    """A coordinator that cannot decide the transactions whose ids start with "stuck"."""

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        return [CoordinatorOutcome.UNDECIDED if key.startswith("stuck") else self.outcome for key in transaction_ids]


@asynccontextmanager
async def resolving(
    hotels: RunningService, coordinator: FixedCoordinator, before_execute: Callable[[str], Awaitable[None]]
) -> AsyncIterator[None]:
    """Run a hold resolver that awaits `before_execute` with the transaction id of each of its commands."""
    runtime = hotels.context.get(ParticipantRuntime)
    hotels.context.get(CoordinatorDirectory).add("trips", coordinator)

    async def execute(command: ActionCommand) -> object:
        await before_execute(command.transaction_id)
        return await runtime.execute(command)

    async with asyncio.TaskGroup() as tasks:
        resolver = tasks.create_task(HoldResolver(hotels.context, runtime.get_action, execute).run())
        yield
        resolver.cancel()


async def hold_until_resolved(hotels: RunningService, transaction_id: str) -> None:
    await hotels.execute(RESERVE, transaction_id, Rooms(), mode=HOLD, coordinator="trips", hold_timeout_ms=1)

    async def is_resolved() -> bool:
        return (transaction_id, "confirm") in await hotels.rows(SELECT_PHASES)

    await until(is_resolved)


@pytest.mark.parametrize("fault", ["undecided", "rejects", "raises", "hangs"])
async def test_holds_that_cannot_be_resolved_do_not_block_later_ones(hotels: RunningService, fault: str) -> None:
    async def misbehave(transaction_id: str) -> None:
        if not transaction_id.startswith("stuck"):
            return
        if fault == "hangs":
            await asyncio.Event().wait()
        raise RejectedError("no") if fault == "rejects" else OSError("a bug")

    await hotels.rows(INSERT_STUCK_HOLDS)
    coordinator_class = PartlyUndecidedCoordinator if fault == "undecided" else FixedCoordinator
    async with resolving(hotels, coordinator_class(CoordinatorOutcome.CONFIRM), misbehave):
        await hold_until_resolved(hotels, "t1")
        await hold_until_resolved(hotels, "t2")


async def test_failed_confirm_is_retried(hotels: RunningService) -> None:
    attempts: Counter[str] = Counter()

    async def fail_once(transaction_id: str) -> None:
        attempts[transaction_id] += 1
        if attempts[transaction_id] == 1:
            raise OSError("reset")

    async with resolving(hotels, FixedCoordinator(CoordinatorOutcome.CONFIRM), fail_once):
        await hold_until_resolved(hotels, "t1")
    assert attempts == {"t1": 2}


def test_unknown_outcome_is_parsed_as_undecided() -> None:
    """Check that an unknown transaction outcome, such as one from a newer coordinator, is parsed as undecided."""
    values = [coordination_pb2.OUTCOME_CONFIRM, coordination_pb2.OUTCOME_UNSPECIFIED, 99]
    assert [parse_outcome(value) for value in values] == [
        CoordinatorOutcome.CONFIRM,
        CoordinatorOutcome.UNDECIDED,
        CoordinatorOutcome.UNDECIDED,
    ]
