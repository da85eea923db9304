"""Tests of how `dockyard compare` counts the lines of code of each checkout mode, such as saga or TCC."""

from pathlib import Path

import pytest

from lab.compare.lines_of_code import (
    SourceFileOrDefinition,
    count_lines,
    count_mode_lines,
    find_missing_units,
    list_source_units,
)
from lab.compare.plan import COORDINATION_MODES

SOURCE = '''"""A module docstring.

A second paragraph."""

import os  # A trailing comment.

# A comment.
LIMIT: int = 3


@decorated
def wait(
    seconds: float,
) -> str:
    """A function docstring."""

    # An indented comment.
    return """a string
    of two lines"""


TABLE = {
    "a": 1,
}
'''


def test_every_listed_source_unit_exists() -> None:
    assert find_missing_units() == []


def test_source_units_do_not_overlap() -> None:
    units = [(unit.path, unit.name) for unit in list_source_units()]
    whole_files = {path for path, name in units if not name}

    assert len(set(units)) == len(units)
    assert not {path for path, name in units if name} & whole_files


@pytest.mark.parametrize("coordination", COORDINATION_MODES)
def test_each_mode_has_code_of_its_own(coordination: str) -> None:
    own, _ = count_mode_lines(coordination)

    assert own > 0


def test_blank_lines_comments_and_docstrings_do_not_count(tmp_path: Path) -> None:
    (tmp_path / "one.py").write_text(SOURCE)

    def count(name: str) -> int:
        return count_lines(SourceFileOrDefinition("one.py", name, frozenset()), tmp_path)

    assert count("wait") == 6
    assert count("LIMIT") == 1
    assert count("TABLE") == 3
    assert count("") == 11
    assert count("missing") == 0
    assert count_lines(SourceFileOrDefinition("two.py", "", frozenset()), tmp_path) == 0
