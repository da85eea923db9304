"""Definition of a mutant: a source edit that introduces a bug, and the tests that must detect it."""

import ast
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from tests.support.quick_tests import selects


class StaleMutantError(ValueError):
    """Error raised when a mutation test's text replacement or test no longer fits the source code."""


@dataclass(frozen=True, slots=True)
class Mutant:
    """A deliberate bug for mutation testing, defined as a text replacement in one source file.

    Attributes:
        name: A description of the bug.
        path: The file to change, relative to the repository root.
        old: The text to replace, which must occur exactly once.
        new: The replacement.
        tests: Pytest node ids, of which at least one must fail. Choose tests of the mutated component, because an
            end-to-end failure is slow and does not point to the cause.
    """

    name: str
    path: str
    old: str
    new: str
    tests: tuple[str, ...]

    def apply(self, text: str) -> str:
        """Return the source text with the mutation applied.

        Raises:
            StaleMutantError: If `old` does not occur exactly once, or the result is not valid Python.
        """
        count = text.count(self.old)
        if count != 1:
            raise StaleMutantError(
                f"mutant {self.name!r} matches {count} times in {self.path}, not once; update it"
            )
        mutated = text.replace(self.old, self.new)
        try:
            ast.parse(mutated)
        except SyntaxError as error:
            raise StaleMutantError(
                f"mutant {self.name!r} causes a syntax error in {self.path}: {error}"
            ) from error
        return mutated

    def check(self, root: Path, ci_tests: Collection[str]) -> None:
        """Raise `StaleMutantError` unless the mutant fits the source tree at `root`, and CI runs each of its tests."""
        self.apply((root / self.path).read_text(encoding="utf-8"))
        for test in self.tests:
            if not any(selects(test, found) for found in ci_tests):
                raise StaleMutantError(
                    f"mutant {self.name!r} names {test}, which CI does not run; name another test"
                )
