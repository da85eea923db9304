"""Deliberate bugs in the plain examples of event sourcing and CQRS, for mutation testing."""

from tests.mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = ()
