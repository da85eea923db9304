"""All mutants. They cover only the pure cores and the barrier, because each one depends on the text of its source."""

from tests.mutants.mutant import Mutant
from tests.mutants.parts import barrier, domains, resilience, sagas

MUTANTS: tuple[Mutant, ...] = (*barrier.MUTANTS, *sagas.MUTANTS, *resilience.MUTANTS, *domains.MUTANTS)
