"""Deliberate bugs in the plain examples of resilience and tracing, for mutation testing."""

from tests.mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = ()
