"""Tests of the check that keeps the release workflow from publishing under the wrong version."""

import re
from pathlib import Path

import pytest

from dockyard_cli.generator.files import write_files
from tests.repository.architecture.source_files import ROOT
from tests.repository.checks.versions import VERSION_LINES, find_disagreements


@pytest.mark.parametrize(
    ("ending", "disagreeing"), [(" - 2030-01-31", []), (" (unreleased)", ["CHANGELOG.md"])]
)
def test_the_repository_needs_only_a_date_in_the_changelog_to_be_released(
    tmp_path: Path, ending: str, disagreeing: list[str]
) -> None:
    texts = {name: (ROOT / name).read_text() for name in VERSION_LINES}
    heading, version = re.findall(r"^(## (\S+).*)", texts["CHANGELOG.md"], re.MULTILINE)[0]
    texts["CHANGELOG.md"] = texts["CHANGELOG.md"].replace(heading, f"## {version}{ending}")
    write_files({tmp_path / name: text for name, text in texts.items()})

    assert [
        problem.split()[0] for problem in find_disagreements(tmp_path, f"v{version}")
    ] == disagreeing
    assert [problem.split()[0] for problem in find_disagreements(tmp_path, f"v{version}0")] == [
        *VERSION_LINES
    ]
    assert find_disagreements(tmp_path, version)
