"""Tests of docs/framework.md: its first example runs, and its other examples and its list of names match the code."""

import re
import runpy
from pathlib import Path

import pytest

import dockyard
from dockyard.db.schema import create_revision, migrate
from tests.architecture.source_files import ROOT
from tests.conftest import DatabaseFactory
from tests.running_service import run_service

GUIDE = (ROOT / "docs/framework.md").read_text()
# The first line of each example is a comment with the path of its file.
EXAMPLE = re.compile(r"^```(?:python|toml)\n(?:# )?(?P<path>[^\n]*)\n(?P<code>.*?)^```$", re.MULTILINE | re.DOTALL)
FIRST_EXAMPLE, *EXCERPTS = EXAMPLE.findall(GUIDE + (ROOT / "README.md").read_text())


async def test_the_first_example_completes_or_compensates(make_database: DatabaseFactory, tmp_path: Path) -> None:
    path, code = FIRST_EXAMPLE
    main = tmp_path / path
    main.parent.mkdir()
    main.write_text(code)
    service = runpy.run_path(str(main))["service"]
    url = await make_database("guide")
    await create_revision(url, service.metadata, service.migrations, "add rooms")
    await migrate(url, service.migrations)

    async with run_service(service, url, background_tasks=True) as trips:
        assert (await trips.http.post("/trips", json={"budget": 100})).json() == "completed"
        reserved = await trips.rows("SELECT trip_id FROM rooms")
        assert len(reserved) == 1
        assert (await trips.http.post("/trips", json={"budget": 50})).json() == "compensated"
        assert await trips.rows("SELECT trip_id FROM rooms") == reserved


@pytest.mark.parametrize(("path", "code"), EXCERPTS, ids=[path for path, _ in EXCERPTS])
def test_an_excerpt_has_only_lines_of_its_file_in_their_order(path: str, code: str) -> None:
    remaining_lines = iter((ROOT / path).read_text().splitlines())
    assert [line for line in code.splitlines() if line and line not in remaining_lines] == []


def test_the_table_lists_exactly_the_everyday_names() -> None:
    first_cells = re.findall(r"^\| (`.*?) \|", GUIDE.partition("## What is public")[2], re.MULTILINE)
    assert set(re.findall(r"\w+", " ".join(first_cells))) == set(vars(dockyard)["__all__"])
