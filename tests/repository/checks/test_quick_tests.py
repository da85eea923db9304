"""Tests that `make test` covers every guarantee and every pattern of the README."""

import re
import subprocess

from tests.repository.architecture.source_files import ROOT
from tests.repository.docs.readme_blocks import pattern_rows
from tests.repository.mutants.worktrees import PYTEST
from tests.support.quick_tests import QUICK_TESTS, selects


def test_make_test_runs_a_test_on_real_servers_for_each_guarantee_and_pattern() -> None:
    tests = [test for test, covered in QUICK_TESTS.items() if covered]
    plan = subprocess.check_output([*PYTEST, "--setup-plan", *tests], cwd=ROOT, text=True)
    on_servers = re.findall(r"(tests/\S+) \(fixtures used: .*\b(?:postgres|redis)_server\b", plan)
    guarantees = re.findall(r"\bG\d+\b", (ROOT / "docs/explanation/guarantees.md").read_text())

    assert [test for test in tests if not any(selects(test, found) for found in on_servers)] == []
    patterns = (row["pattern"] for row in pattern_rows())
    assert {name for test in tests for name in QUICK_TESTS[test]} >= {*guarantees, *patterns}


def test_the_section_of_a_guarantee_names_its_tests_in_make_test() -> None:
    for section in (ROOT / "docs/explanation/guarantees.md").read_text().split("\n## "):
        guarantees, named = (
            re.findall(r"\bG\d+\b", section.partition("\n")[0]),
            re.findall(r"`(tests/\S+)`", section),
        )
        for test, covered in QUICK_TESTS.items():
            assert set(covered).isdisjoint(guarantees) or any(
                selects(name, test) for name in named
            ), test
