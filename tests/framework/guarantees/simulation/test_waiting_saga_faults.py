"""Simulation tests of sagas with waits, pending actions, conditions and items, under the faults of `test_saga_faults`.

Signals, aborts and the results of pending actions come at random times. Half of the sagas have timeouts of seconds,
which race with those events. The timeouts of the others outlast the simulation, so a lost wake-up keeps it from ending.
A condition and an item list have another value each time they are evaluated.
"""

import pytest

from dockyard import SignalOutcome
from dockyard.saga.log.entries import WAIT_TIMED_OUT
from dockyard.saga.state_machine import COMPLETED
from tests.framework.guarantees.simulation.saga_simulation import FAULT_PROFILES, FaultProfile
from tests.framework.guarantees.simulation.waiting_saga_simulation import (
    ABORT,
    WaitingSagaSimulation,
)


# The stage `simulate` runs smaller simulations with many more seeds.
@pytest.mark.parametrize("profile", FAULT_PROFILES.values(), ids=FAULT_PROFILES.keys())
async def test_every_waiting_saga_ends_with_the_event_that_won(profile: FaultProfile) -> None:
    simulation = WaitingSagaSimulation(profile, seed=0)

    await simulation.run()

    states = await simulation.check_invariants()
    assert {state.undo.code if state.undo else COMPLETED for state in states} >= {
        COMPLETED,
        WAIT_TIMED_OUT,
        ABORT.code,
    }
    assert {outcome for sent in simulation.signals.values() for _, outcome in sent} == set(
        SignalOutcome
    )
