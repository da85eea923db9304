"""Simulation tests of hundreds of sagas with an unreliable network, crashes, freezes and several coordinators.

Every saga must complete or be fully compensated, and no effect may be applied twice. The simulation uses the real
scheduler, an in-memory participant and a manual clock. Faults are drawn from a seed, so a failure can be reproduced.
"""

import pytest

from tests.framework.guarantees.simulation.saga_simulation import (
    FAULT_PROFILES,
    FaultProfile,
    SagaFaultSimulation,
    check_invariants,
)


# The stage `simulate` runs smaller simulations with many more seeds.
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.parametrize("profile", FAULT_PROFILES.values(), ids=FAULT_PROFILES.keys())
async def test_every_saga_completes_or_is_fully_compensated(
    profile: FaultProfile, seed: int
) -> None:
    simulation = SagaFaultSimulation(profile, seed)
    await simulation.run()
    await check_invariants(simulation)
