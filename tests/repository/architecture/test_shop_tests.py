"""Tests that tests/shop can run in a copy of the shop, which has only the framework's public API and plain pytest."""

import ast
import re
import sys
from collections.abc import Iterator
from importlib import import_module

import pytest
from griffe import Class

from docs.builder.public_api import PUBLIC_MODULES, PublicApi
from tests.repository.architecture.source_files import ROOT, modules, parse_file
from tests.support.quick_tests import QUICK_TESTS, selects
from tests.support.shop_system import SHOP

TREES = {path: tree for path, tree in modules("tests") if path.startswith("tests/shop/")}
MAX_LINES = 9000
# A package may be added here if a generated project installs it.
LIBRARIES = {"asyncpg", "grpc", "httpx", "msgspec", "pytest", "rich", "sqlalchemy", "tenacity"}
PACKAGES = {*sys.stdlib_module_names, *LIBRARIES, *SHOP.services, "shop", "shop_cli"}
PUBLIC_NAMES = {
    f"{module}.{name}" for module in PUBLIC_MODULES for name in import_module(module).__all__
}
# What only one folder may use, because a copy without the part lacks those tests.
REMOVABLE_PARTS = {
    "tests/shop/cart/": r"from (shop\.)?cart\b|\"cart\"",
    "tests/shop/reports/": r"from (shop\.)?reports\b|\"reports\"",
    "tests/shop/storefront/": r"storefront",
    "tests/shop/checkout/modes/": r"CoordinationMode\.(?!ORCHESTRATED)[A-Z]|import .*choreograph|choreograph\w* import",
    "tests/shop/kafka/": r"kafka",
}


def find_violations(tree: ast.AST) -> Iterator[str]:
    """Yield what a module uses that a copy of the shop lacks."""
    for node in ast.walk(tree):
        match node:
            case ast.Import(names=names):
                yield from (alias.name for alias in names if not is_importable(alias.name))
            case ast.ImportFrom(module=module, names=names):
                imported = (f"{module}.{alias.name}" for alias in names)
                yield from (name for name in imported if not is_importable(name))
            case ast.AsyncFunctionDef(name=name) if name.startswith("test_"):
                yield f"async def {name}"
            case ast.Attribute(value=ast.Attribute(attr="mark"), attr=marker):
                if marker != "parametrize":
                    yield f"mark.{marker}"
            case ast.Name(id="__file__"):
                yield "__file__"


def is_importable(name: str) -> bool:
    # `dockyard new shop` rewrites the prefix only together with its last dot.
    is_support = name.startswith("tests.shop.support.")
    return is_support or name in PUBLIC_NAMES or name.partition(".")[0] in PACKAGES


def list_parameters(tree: ast.AST) -> set[str]:
    return {node.arg for node in ast.walk(tree) if isinstance(node, ast.arg)}


def test_the_shops_tests_use_only_what_a_copy_has() -> None:
    violations = [(path, found) for path, tree in TREES.items() for found in find_violations(tree)]

    assert "tests/shop/conftest.py" in TREES
    assert violations == []


@pytest.mark.parametrize(
    "source",
    [
        "import hypothesis",
        "import dockyard.clock",
        "from dockyard.errors import RejectedError",
        "from dockyard import clock",
        "from lab import plugin",
        "from tests.support.waiting import eventually",
        "from tests.shop.order.test_api import helper",
        "async def test_order(): ...",
        "pytestmark = pytest.mark.sweep",
        "ROOT = Path(__file__)",
    ],
)
def test_the_check_finds_what_a_copy_lacks(source: str) -> None:
    assert len(list(find_violations(ast.parse(source)))) == 1


def test_the_shops_tests_use_no_fixture_of_this_repository() -> None:
    conftest = parse_file(ROOT / "tests/conftest.py")
    fixtures = {
        node.name
        for node in conftest.body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) and node.decorator_list
    }
    parameters = {name for tree in TREES.values() for name in list_parameters(tree)}

    assert "make_database" in fixtures
    assert parameters & fixtures == set()


def test_the_shops_tests_use_no_internal_member_of_the_system() -> None:
    api = PublicApi()
    system = api.exported["dockyard.testing.RunningSystem"]
    assert isinstance(system, Class)
    platform = system.modules_collection["dockyard_cli.local.platform.LocalPlatform"]
    public = {
        *(f"system.{name}" for name in api.members(system)),
        *(f"platform.{name}" for name in api.members(platform)),
    }

    source = "\n".join(ast.unparse(tree) for tree in TREES.values())
    used = set(re.findall(r"(?<![a-z])(?=((?:system|platform)\.\w+))", source))

    assert "platform.services" in used
    assert used - public == set()


@pytest.mark.parametrize("folder", REMOVABLE_PARTS)
def test_a_removable_part_is_tested_in_one_folder(folder: str) -> None:
    others = [path for path in TREES if not path.startswith(folder)]
    use = re.compile(REMOVABLE_PARTS[folder])

    assert [path for path in others if use.search((ROOT / path).read_text())] == []


def test_make_test_runs_the_shops_tests_that_need_no_system() -> None:
    missing = [
        path
        for path, tree in TREES.items()
        if "/test_" in path
        and list_parameters(tree).isdisjoint({"system", "customer", "staff", "sku"})
        and not any(selects(name, path) for name in QUICK_TESTS)
    ]

    assert missing == [], "add them to tests/quick.txt"


def test_the_shops_tests_stay_small() -> None:
    assert sum((ROOT / path).read_text().count("\n") for path in TREES) < MAX_LINES
