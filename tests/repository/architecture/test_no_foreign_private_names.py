"""A lint test: libraries and services may not use private names of third-party packages, which can disappear."""

import ast
from collections.abc import Iterator

import pytest

from tests.repository.architecture.source_files import callee_name, modules

# Documented by the standard library: parts of named tuples, `os._exit` and `sys._current_frames`.
PUBLIC = frozenset({"_asdict", "_current_frames", "_exit", "_fields", "_make", "_replace"})


def is_private(name: str) -> bool:
    return name.startswith("_") and not name.endswith("__") and name not in PUBLIC


def imported_paths(node: ast.AST) -> list[str]:
    match node:
        case ast.Import(names=names):
            return [alias.name for alias in names]
        case ast.ImportFrom(module=module, names=names):
            return [f"{module}.{alias.name}" for alias in names]
        case _:
            return []


def accessed_attribute(node: ast.AST) -> str:
    match node:
        case ast.Attribute(attr=name):
            return name
        case ast.Call(args=[_, ast.Constant(value=str(name)), *_]) if callee_name(node) in (
            "getattr",
            "setattr",
            "hasattr",
        ):
            return name
        case _:
            return ""


def own_attributes(tree: ast.Module) -> Iterator[str]:
    """Yield the names of the methods, class attributes and instance attributes that a module defines."""
    for node in ast.walk(tree):
        match node:
            case (
                ast.FunctionDef(name=name)
                | ast.AsyncFunctionDef(name=name)
                | ast.Name(id=name, ctx=ast.Store())
                | ast.Attribute(value=ast.Name(id="self"), attr=name, ctx=ast.Store())
            ):
                yield name


def foreign_private_names(
    tree: ast.Module, inherited: frozenset[str] = frozenset()
) -> Iterator[str]:
    """Yield the private names that a module imports from another package, or accesses without defining them.

    Args:
        tree: The syntax tree to search.
        inherited: Attributes to allow on `self`, because a base class in another of our modules may define them.
    """
    own = set(own_attributes(tree))
    for node in ast.walk(tree):
        for path in imported_paths(node):
            if path.partition(".")[0] != "dockyard" and any(map(is_private, path.split("."))):
                yield path
        name = accessed_attribute(node)
        if (
            is_private(name)
            and name not in own
            and not (name in inherited and ast.unparse(node) == f"self.{name}")
        ):
            yield name


def test_no_private_name_of_another_package_is_used() -> None:
    trees = dict(modules("libs", "services", "lab"))
    ours = frozenset(name for tree in trees.values() for name in own_attributes(tree))
    assert [
        f"{path}: {name}"
        for path, tree in trees.items()
        for name in foreign_private_names(tree, ours)
    ] == []


@pytest.mark.parametrize(
    ("source", "found"),
    [
        ("from uvicorn._types import Scope", ["uvicorn._types.Scope"]),
        ("from fastapi.routing import _context", ["fastapi.routing._context"]),
        ("import grpc._cython", ["grpc._cython"]),
        ("breaker._state_storage = None", ["_state_storage"]),
        ("getattr(pool, '_lock')", ["_lock"]),
        ("class Pool(redis.Pool):\n def size(self): return self._size", ["_size"]),
        ("class Pool:\n def __init__(self, other): self._size = other._size", []),
        ("url._replace(path=type(url).__name__)", []),
    ],
)
def test_the_check_finds_private_names(source: str, found: list[str]) -> None:
    assert list(foreign_private_names(ast.parse(source))) == found
