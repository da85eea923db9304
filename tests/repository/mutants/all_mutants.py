"""List of all mutants for mutation testing.

Each mutant quotes source code and needs updating when that code changes, so only the core logic is covered.
"""

from tests.repository.mutants.definitions import (
    access,
    barrier,
    contracts,
    domains,
    embedding,
    erasure,
    events,
    execution,
    jobs,
    kafka,
    migrations,
    plain_events,
    plain_messaging,
    plain_resilience,
    plain_transactions,
    resilience,
    sagas,
    testing_tools,
    three_d_secure,
    timers,
    tracing,
)
from tests.repository.mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = (
    *barrier.MUTANTS,
    *execution.MUTANTS,
    *sagas.MUTANTS,
    *resilience.MUTANTS,
    *testing_tools.MUTANTS,
    *kafka.MUTANTS,
    *timers.MUTANTS,
    *tracing.MUTANTS,
    *events.MUTANTS,
    *jobs.MUTANTS,
    *erasure.MUTANTS,
    *embedding.MUTANTS,
    *domains.MUTANTS,
    *three_d_secure.MUTANTS,
    *access.MUTANTS,
    *contracts.MUTANTS,
    *migrations.MUTANTS,
    *plain_transactions.MUTANTS,
    *plain_messaging.MUTANTS,
    *plain_events.MUTANTS,
    *plain_resilience.MUTANTS,
)
