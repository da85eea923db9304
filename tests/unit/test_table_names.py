"""Tests that the framework's SQL names its tables with `dockyard.`, so that they can be in a schema of their own."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from dockyard.db.table_names import ROUTINES, SEQUENCES, TABLES, qualify

LIBRARIES = Path(__file__).parents[2] / "libs"
MIGRATIONS = LIBRARIES / "dockyard/migrations/versions"
TABLE = rf"(?:{'|'.join(TABLES)})\b(?![.(])"
UNQUALIFIED = re.compile(
    rf"""
    \b(?:FROM|JOIN|INTO|UPDATE|USING|TABLE|TRUNCATE|ANALYZE|ONLY)\s+{TABLE}
    | \b(?:FROM|USING)\s+[\w.]+(?:\s+AS\s+\w+)?,\s*{TABLE}
    | (?<![\w.])(?:{"|".join(ROUTINES)})\(
    | '\w+_seq'
    """,
    re.VERBOSE,
)


def read_strings() -> Iterator[tuple[str, str]]:
    """Yield the place and the value of each string in the libraries, except docstrings and migrations."""
    for path in LIBRARIES.rglob("*.py"):
        source = path.read_text()
        if path.parent != MIGRATIONS and re.search("SELECT|INSERT|UPDATE|DELETE|FROM|TABLE|TRUNCATE", source):
            nodes = list(ast.walk(ast.parse(source)))
            docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
            for node in nodes:
                if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
                    yield f"{path.relative_to(LIBRARIES)}:{node.lineno}", node.value


def test_every_statement_names_the_schema() -> None:
    found = [f"{place}: {name}" for place, value in read_strings() for name in UNQUALIFIED.findall(value)]
    assert found == [], "write `dockyard.` before the name"


def test_every_table_and_routine_of_the_migrations_is_listed() -> None:
    source = "".join(path.read_text() for path in MIGRATIONS.glob("*.py"))
    assert set(re.findall(r"CREATE TABLE (\w+)", source)) == set(TABLES) - {"dockyard_version"}
    assert set(re.findall(r"CREATE (?:FUNCTION|PROCEDURE) (\w+)", source)) == set(ROUTINES)


@pytest.mark.parametrize("name", [TABLES[0], ROUTINES[0], SEQUENCES[0]])
def test_the_schema_is_replaced_or_left_out(name: str) -> None:
    assert qualify(f"SELECT dockyard.{name}", "user") == f'SELECT "user".{name}'
    assert qualify(f"SELECT dockyard.{name}", "") == f"SELECT {name}"


def test_other_names_and_data_stay() -> None:
    sql = "SELECT 'dockyard.events' FROM events, dockyard.rooms, dockyard.events_of_rooms, my_dockyard.events"
    assert qualify(sql, "other") == sql
