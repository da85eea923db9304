"""The test suite that every action with a compensation must pass."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import pytest

from dockyard.context.framework_context import commit_failpoints
from dockyard.participant.action import Action
from dockyard.testing.action_client import CONFIRM, DO, UNDO, ActionClient, Operation
from dockyard.testing.running_system import RunningSystem


@dataclass(frozen=True, slots=True)
class Scenario:
    """The commands of one distributed transaction. Each scenario ends with the action reversed."""

    name: str
    is_tcc: bool
    operations: Sequence[Operation]


SAGA = Scenario("saga", False, (DO, UNDO))
TCC_CANCEL = Scenario("tcc-cancel", True, (DO, UNDO))
TCC_CONFIRM = Scenario("tcc-confirm", True, (DO, CONFIRM, UNDO))
# The scenario and the command that run each of an action's handlers.
HANDLERS = {
    "action": (SAGA, DO),
    "compensate": (SAGA, UNDO),
    "try": (TCC_CONFIRM, DO),
    "confirm": (TCC_CONFIRM, CONFIRM),
    "cancel": (TCC_CANCEL, UNDO),
}


class ParticipantContract[RequestT](ABC):
    """Tests that an action takes effect once and is fully reversed, despite duplicates, reordering and crashes.

    Subclass it under a name that starts with `Test`. The tests send commands to the participant's internal gRPC port,
    as a coordinator does. They have their own credential, so no service needs to call the participant yet:

    ```python
    class TestReserveRooms(ParticipantContract[RoomRequest]):
        action = RESERVE_ROOMS

        def make_request(self, system: RunningSystem) -> RoomRequest:
            hotel_id = system.new_id("hotel")
            staff = system.http("hotels", scopes=["staff:hotels"])
            staff.put(f"/hotels/{hotel_id}", json={"rooms": 10}).raise_for_status()
            return RoomRequest(hotel_id=hotel_id, rooms=2)

        def observe(self, system: RunningSystem, request: RoomRequest) -> object:
            return system.query("hotels", select(Hotel.booked).where(Hotel.id == request.hotel_id))
    ```

    Attributes:
        action: The action to test. It must have a compensation.
        has_tcc: Set it to False if the action has no `try_`, `confirm` and `cancel`. Defaults to True.
    """

    action: Action[RequestT, Any]
    has_tcc = True

    @abstractmethod
    def make_request(self, system: RunningSystem) -> RequestT:
        """Create the data that the action needs, and return a request that it accepts. Each test calls this once."""

    @abstractmethod
    def observe(self, system: RunningSystem, request: RequestT) -> object:
        """Return the state that the action changes and its compensation restores, such as a number of booked rooms.

        Values are compared with `==`, also between transactions, so leave out generated ids and times.
        """

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        """Run each test with the scenarios or handlers that the action has."""
        scenarios = [SAGA, TCC_CANCEL, TCC_CONFIRM] if self.has_tcc else [SAGA]
        if "contract_scenario" in metafunc.fixturenames:
            metafunc.parametrize("contract_scenario", scenarios, ids=lambda scenario: scenario.name)
        if "contract_handler" in metafunc.fixturenames:
            names = [name for name, (scenario, _) in HANDLERS.items() if scenario in scenarios]
            metafunc.parametrize("contract_handler", names)

    @pytest.fixture
    def action_client(self, system: RunningSystem) -> Iterator[ActionClient]:
        """Provide a client that afterwards reverses what a failed test has left, so that no hold stays open."""
        with ActionClient(system, self.action) as client:
            yield client

    def test_compensation_restores_the_state(
        self, system: RunningSystem, action_client: ActionClient, contract_scenario: Scenario
    ) -> None:
        """The action changes the observed state, and compensating or cancelling it restores that state."""
        request = self.make_request(system)
        before = self.observe(system, request)
        *_, done, undone = self._run(system, action_client, contract_scenario, request)

        if contract_scenario is not TCC_CANCEL:  # A hold need not be visible.
            assert done != before, "the action did not change what `observe` returns"
        assert undone == before, "the compensation did not restore the state"
        system.audit()

    def test_duplicates_have_no_effect(
        self, system: RunningSystem, action_client: ActionClient, contract_scenario: Scenario
    ) -> None:
        """A repeated command returns the first result and changes nothing."""
        request = self.make_request(system)
        send = action_client.begin(request, is_tcc=contract_scenario.is_tcc)

        for operation in contract_scenario.operations:
            result = send(operation)
            state = self.observe(system, request)
            assert send(operation) == result, "a duplicate got another result"
            assert self.observe(system, request) == state, "a duplicate changed the state"

    def test_early_compensation_blocks_the_action(
        self, system: RunningSystem, action_client: ActionClient, contract_scenario: Scenario
    ) -> None:
        """A compensation that overtakes its action does nothing, and the late action is rejected."""
        request = self.make_request(system)
        before = self.observe(system, request)

        send = action_client.begin(request, is_tcc=contract_scenario.is_tcc)
        send(UNDO)
        assert self.observe(system, request) == before, (
            "a compensation without an action changed the state"
        )

        for operation in contract_scenario.operations[:-1]:
            send(operation, expect_rejection=True)
            assert self.observe(system, request) == before, (
                "a command after its compensation changed the state"
            )

    @pytest.mark.parametrize("commit", ["before-commit", "after-commit"])
    def test_crash_changes_nothing(
        self, system: RunningSystem, action_client: ActionClient, contract_handler: str, commit: str
    ) -> None:
        """If the participant is killed around a handler's commit, the retry leads to the same state as no crash."""
        scenario, operation = HANDLERS[contract_handler]
        before_commit, after_commit = commit_failpoints(self.action.participant)
        crashes = {operation: before_commit if commit == "before-commit" else after_commit}

        request = self.make_request(system)
        system.wait_until_settled()
        expected = self._run(system, action_client, scenario, request)
        actual = self._run(system, action_client, scenario, request, crashes)
        assert actual == expected, "a crash changed the states"

    def _run(
        self,
        system: RunningSystem,
        client: ActionClient,
        scenario: Scenario,
        request: RequestT,
        crashes: dict[Operation, str] | None = None,
    ) -> list[object]:
        """Run a scenario as a new distributed transaction, and return the observed state after each command."""
        send = client.begin(request, is_tcc=scenario.is_tcc)
        states = []
        for operation in scenario.operations:
            point = crashes.get(operation) if crashes else None
            if point:
                with system.crash_at(self.action.participant, point, audit=False):
                    send(operation)
            else:
                send(operation)

            states.append(self.observe(system, request))
        return states
