"""Tests that the folders of the tests follow tests/README.md."""

from tests.repository.architecture.source_files import ROOT, modules
from tests.support.quick_tests import QUICK_TESTS, selects

PATHS = [path for path, _ in modules("tests")]
CODE_BY_OWNER = {"framework": "libs/dockyard", "cli": "libs/dockyard_cli", "lab": "lab"}


def list_folders(parent: str) -> set[str]:
    """Return the names of the folders in `parent` that have Python files at any depth."""
    below = (path.removeprefix(parent) for path in PATHS if path.startswith(parent))
    return {path.partition("/")[0] for path in below if "/" in path}


def test_the_top_level_names_the_owner() -> None:
    assert list_folders("tests/") - {"shop", "repository", "support", *CODE_BY_OWNER} == set()


def test_each_folder_is_named_after_a_package_or_is_on_the_map() -> None:
    test_map = (ROOT / "tests/README.md").read_text()
    packages = {
        f"{owner}/{path.stem}"
        for owner, code in CODE_BY_OWNER.items()
        for path in (ROOT / code).iterdir()
    }
    folders = {
        f"{parent}/{name}"
        for parent in (*CODE_BY_OWNER, "framework/guarantees", "repository")
        for name in list_folders(f"tests/{parent}/")
    }

    assert "framework/saga" in folders & packages
    assert {folder for folder in folders - packages if f"]({folder}" not in test_map} == set()


def test_make_test_runs_every_folder_of_unit_tests() -> None:
    unit_tests = [path for path in PATHS if "/unit/" in path]
    missed = [path for path in unit_tests if not any(selects(name, path) for name in QUICK_TESTS)]

    assert unit_tests
    assert missed == [], "move them to tests/OWNER/PACKAGE/unit"
