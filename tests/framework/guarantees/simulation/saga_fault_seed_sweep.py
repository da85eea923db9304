"""Thousands of small saga fault simulations, each with its own seed. The stage `simulate` runs them.

`DOCKYARD_SEEDS` is the number of seeds and `DOCKYARD_SEED` is the first one. Use them to reproduce a failure.
"""

import os

import pytest

from tests.framework.guarantees.simulation.saga_simulation import (
    FAULT_PROFILES,
    SagaFaultSimulation,
    check_invariants,
)
from tests.framework.guarantees.simulation.waiting_saga_simulation import WaitingSagaSimulation

FIRST_SEED = int(os.environ.get("DOCKYARD_SEED", "0"))
SEED_COUNT = int(os.environ.get("DOCKYARD_SEEDS", "2000"))
SEEDS_PER_TEST = 50
SAGAS_PER_RUN = 6


@pytest.mark.parametrize("first_seed", range(FIRST_SEED, FIRST_SEED + SEED_COUNT, SEEDS_PER_TEST))
async def test_every_saga_completes_or_is_fully_compensated(first_seed: int) -> None:
    for seed in range(first_seed, min(first_seed + SEEDS_PER_TEST, FIRST_SEED + SEED_COUNT)):
        profile_name = [*FAULT_PROFILES][seed % len(FAULT_PROFILES)]
        simulation = SagaFaultSimulation(FAULT_PROFILES[profile_name], seed, SAGAS_PER_RUN)
        waiting = WaitingSagaSimulation(FAULT_PROFILES[profile_name], seed, SAGAS_PER_RUN)
        try:
            await simulation.run()
            await check_invariants(simulation)
            await waiting.run()
            await waiting.check_invariants()
        except BaseException as error:
            command = f"DOCKYARD_SEEDS=1 make check-all STAGES=simulate ARGS=--seed={seed}"
            error.add_note(f"{profile_name}: reproduce with `{command}`")
            raise
