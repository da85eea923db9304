"""A planted bug: one edit that breaks a promise, and the tests whose work it is to notice."""

import ast
from dataclasses import dataclass
from pathlib import Path


class StaleMutantError(ValueError):
    """The code that the bug was written for has changed: write the bug anew."""


@dataclass(frozen=True, slots=True)
class Mutant:
    """`old`, which stands in the file exactly once, becomes `new`; then one of `tests` must fail.

    `tests` are pytest's names (files, or single tests), of the part that the bug is in: a bug that only the whole
    platform notices far away is found too late and explained by nobody.
    """

    name: str
    path: str
    old: str
    new: str
    tests: tuple[str, ...]

    def apply(self, text: str) -> str:
        """The file's text with the bug. Raises Stale."""
        count = text.count(self.old)
        if count != 1:
            raise StaleMutantError(f"{self.name}: its code stands {count} times in {self.path}, not once")
        mutated = text.replace(self.old, self.new)
        try:
            ast.parse(mutated)
        except SyntaxError as error:
            raise StaleMutantError(f"{self.name}: with it {self.path} is no program any more: {error}") from error
        return mutated

    def check(self, root: Path) -> None:
        """Raises Stale when it cannot be planted any more."""
        self.apply((root / self.path).read_text(encoding="utf-8"))
