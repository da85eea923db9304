"""Deliberate bugs in the plain examples of the outbox and choreography, for mutation testing."""

from tests.mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = ()
