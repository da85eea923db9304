"""A lint test that keeps shared helpers in support modules, so that a test file can move or go on its own."""

import ast
from collections.abc import Iterator

import pytest

from tests.repository.architecture.source_files import ROOT, modules


def is_test_file(module: str) -> bool:
    name = module.rpartition(".")[2]
    has_test_name = name.startswith("test_") or name.endswith("_checks") or name == "conftest"
    path = ROOT / f"{module.replace('.', '/')}.py"
    return module.startswith("tests.") and has_test_name and path.exists()


def imported_test_files(tree: ast.Module) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from filter(is_test_file, (alias.name for alias in node.names))
        elif isinstance(node, ast.ImportFrom) and node.module:
            submodules = (f"{node.module}.{alias.name}" for alias in node.names)
            yield from filter(is_test_file, (node.module, *submodules))


def test_no_file_imports_from_a_test_file() -> None:
    found = [
        f"{path}: {module}" for path, tree in modules() for module in imported_test_files(tree)
    ]

    assert found == [], "move what these files share to a module that has no tests"


@pytest.mark.parametrize(
    "statement",
    [
        "from tests.conftest import MAX_PROCESSES",
        "from tests import conftest",
        "import tests.repository.checks.test_runner",
        "from tests.cli.generator.wheel_checks import ROOT",
    ],
    ids=["name", "module", "test", "checks"],
)
def test_each_form_of_import_is_found(statement: str) -> None:
    assert list(imported_test_files(ast.parse(statement)))
