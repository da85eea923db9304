"""List of all mutants for mutation testing.

Each mutant quotes source code and needs updating when that code changes, so only the core logic is covered.
"""

from tests.mutants.mutant import Mutant
from tests.mutants.parts import barrier, domains, resilience, sagas

MUTANTS: tuple[Mutant, ...] = (*barrier.MUTANTS, *sagas.MUTANTS, *resilience.MUTANTS, *domains.MUTANTS)
