"""All mutants. They cover only the pure cores and the barrier, because each one depends on the text of its source."""

from tests.mutants.bug import Bug
from tests.mutants.parts import barrier, domains, resilience, sagas

BUGS: tuple[Bug, ...] = (*barrier.BUGS, *sagas.BUGS, *resilience.BUGS, *domains.BUGS)
