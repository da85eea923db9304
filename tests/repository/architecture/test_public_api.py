"""Tests of the public API: it changes only on purpose, is documented, suffices for applications, and has no shop."""

import ast
import inspect
import re
from collections import Counter
from difflib import unified_diff
from importlib import import_module
from itertools import pairwise
from pathlib import Path

import pytest
from griffe import Class

from docs.builder.public_api import LIBS, PUBLIC_MODULES, SNAPSHOT, PublicApi
from tests.repository.architecture.source_files import parse_file, text_files

APPLICATIONS = ("services/", "libs/shop", "examples/", "libs/dockyard_cli/generator/templates/")
IMPORT = re.compile(r"^ *(?:lazy )?from (dockyard[\w.]*) import (\([^)]*\)|[^#\n]*)", re.MULTILINE)
# The usual names of the variables that hold the objects with internal members.
VARIABLE_CLASSES = {
    "context": "ServiceContext",
    "service": "Service",
    "settings": "ServiceSettings",
    "tx": "Transaction",
}

NAME_FROM_MODULE = re.compile(
    r"`@?(?:Security\()?(\w+)[^`\n]*` from (dockyard(?:\.[a-z]+)?)\b(?!\.toml)"
)
# "Order" and "stock" are also ordinary words, so only the forms that name the shop's concepts count.
SHOP_WORDS = re.compile(
    r"\b(shops?|products?|skus?|cards?|shipments?|shipping|checkouts?|payments?|psp|inventory|carriers?|customers?"
    r"|orders|ord|order (id|service|status|placed|confirmed)|(an|per|each|every) order|(in|of|the|held) stock)\b"
)


@pytest.fixture(scope="module")
def api() -> PublicApi:
    return PublicApi()


def find_shop_words(text: str) -> list[str]:
    """Return the shop's terms in prose or code. Identifiers are split into words first."""
    words = re.sub(r"(?<=[a-z])(?=[A-Z])|[_-]", " ", text).lower()
    # SQLAlchemy's pool has an event of this name, and GitHub has an action.
    return [
        match[0]
        for match in SHOP_WORDS.finditer(
            re.sub(r'"checkout", self| on checkout|actions/checkout', "", words)
        )
    ]


def defining_file(module: str, name: str) -> Path:
    """Return the file from which a public module takes a name."""
    path = LIBS / module.replace(".", "/")
    if not path.is_dir():
        return path.with_suffix(".py")
    imports = (
        node for node in parse_file(path / "__init__.pyi").body if isinstance(node, ast.ImportFrom)
    )
    source = next(node.module for node in imports if name in (alias.name for alias in node.names))
    return path / f"{(source or name).replace('.', '/')}.py"


def is_documented(module: str, name: str) -> bool:
    """Return whether an exported name has a docstring. That of a constant or alias follows its assignment."""
    value = getattr(import_module(module), name)
    for statement, following in pairwise(
        [*parse_file(defining_file(module, name)).body, ast.Pass()]
    ):
        match statement:
            case (
                ast.Assign(targets=[ast.Name(id=id_)])
                | ast.AnnAssign(target=ast.Name(id=id_))
                | ast.TypeAlias(name=ast.Name(id=id_))
            ) if id_ == name:
                return isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant)
    # A dataclass without a docstring gets its signature as one.
    return bool(value.__doc__) and not value.__doc__.startswith(f"{name}(")


@pytest.mark.parametrize("module", PUBLIC_MODULES)
def test_every_exported_name_resolves_and_has_a_docstring(module: str) -> None:
    names = import_module(module).__all__
    assert names and import_module(module).__doc__
    assert [name for name in names if not is_documented(module, name)] == []


@pytest.mark.parametrize(
    "package", [name for name in PUBLIC_MODULES if (LIBS / name.replace(".", "/")).is_dir()]
)
def test_no_exported_name_is_hidden_by_a_module(package: str) -> None:
    """Importing a module sets the package's attribute of that name, which would replace the exported object."""
    directory = LIBS / package.replace(".", "/")
    for name in import_module(package).__all__:
        if (directory / name).is_dir() or (directory / f"{name}.py").is_file():
            assert defining_file(package, name).stem == name and inspect.ismodule(
                getattr(import_module(package), name)
            )


def test_the_libraries_do_not_mention_the_shop() -> None:
    texts = {path: text for path, text in text_files() if path.startswith("libs/dockyard")}
    assert "libs/dockyard/errors.py" in texts

    # It finds the installed shop, or says how to get it.
    del texts["libs/dockyard_cli/bundled_system.py"]
    assert {path: words for path, text in texts.items() if (words := find_shop_words(text))} == {}


def test_the_public_api_has_not_changed(api: PublicApi) -> None:
    accepted, current = SNAPSHOT.read_text().splitlines(), api.format().splitlines()
    if current != accepted:
        pytest.fail(
            "The public API has changed. If that is intended, run `make api-accept`, and describe the change in"
            " CHANGELOG.md (see docs/reference/stability.md)."
            " If only Dockyard uses a new member, give it an underscore or list"
            " it in libs/internal.toml.\n"
            + "\n".join(unified_diff(accepted, current, "accepted", "now", lineterm="")),
            pytrace=False,
        )


def test_each_name_is_exported_from_one_place() -> None:
    counts = Counter(name for module in PUBLIC_MODULES for name in import_module(module).__all__)
    assert [name for name, count in counts.items() if count > 1] == []


def test_applications_import_only_public_names() -> None:
    """The import contract sees neither names, nor modules outside a package, nor the generator's templates."""
    public = {
        f"{module}.{name}" for module in PUBLIC_MODULES for name in import_module(module).__all__
    }
    imported = {
        f"{module}.{name}"
        for path, text in text_files()
        if path.startswith(APPLICATIONS)
        for module, names in IMPORT.findall(text)
        for name in re.findall(r"\w+", re.sub(r" as \w+|\{[{%].*?[%}]\}", "", names))
    }
    assert "dockyard.testing.simulate" in imported
    assert {name for name in imported - public if not name.startswith("dockyard.v1")} == set()


def test_applications_use_no_internal_member_of_the_main_classes(api: PublicApi) -> None:
    """An internal member has no underscore, so neither ruff nor mypy objects to it."""
    internal: set[str] = set()
    for variable, class_name in VARIABLE_CLASSES.items():
        cls = api.exported[f"dockyard.{class_name}"]
        assert isinstance(cls, Class)
        internal |= {f"{variable}.{name}" for name in cls.members.keys() - api.members(cls).keys()}
    assert {"service.registry", "tx.unit"} <= internal
    texts = {path: text for path, text in text_files() if path.startswith(APPLICATIONS)}
    uses = {
        (path, use) for path, text in texts.items() for use in re.findall(r"\b(?=(\w+\.\w+))", text)
    }
    assert {(path, use) for path, use in uses if use in internal} == set()


def test_messages_and_documents_name_only_import_paths_that_exist() -> None:
    """A text can give a path as `dockyard.auth.Name`, or as "`name` from dockyard.auth"."""
    public = {
        f"{module}.{name}" for module in PUBLIC_MODULES for name in import_module(module).__all__
    }
    named = set()
    for path, text in text_files():
        if path.startswith(("libs/", "docs/")):
            named.update(re.findall(r"[`(](dockyard(?:\.[a-z]+)?\.[A-Z]\w+)", text))
            named.update(f"{module}.{name}" for name, module in NAME_FROM_MODULE.findall(text))
    assert "dockyard.auth.access_rule" in named
    assert named - public == set()
