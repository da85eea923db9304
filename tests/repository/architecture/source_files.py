"""Access to the repository's files as text and as syntax trees, for the architecture tests."""

import ast
import os
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[3]
CODE_DIRECTORIES: Final = ("libs", "services", "lab", "examples", "proto", "tests")
# Tool output and generated code are not checked.
SKIPPED_DIRECTORIES: Final = frozenset(
    {
        ".git",
        ".venv",
        "__pycache__",
        ".cache",
        ".dockyard",
        ".hypothesis",
        "build",
        "dist",
        "node_modules",
    }
)
GENERATED_SUFFIXES: Final = ("_pb2.py", "_pb2.pyi", "_pb2_grpc.py", "_pb2_grpc.pyi")

# `libs/dockyard/errors.py`, `libs/dockyard/`, `libs/dockyard/errors.py::RejectedError`
MENTION = re.compile(
    r"`(?P<path>(?:libs|services|lab|examples|proto|tests|docs|requirements|deploy|k8s)/[\w./-]*?)(?:::(?P<name>[\w.]+))?`"
)


@cache
def files() -> tuple[Path, ...]:
    """Return all files in the repository, sorted, except those in caches and tool directories."""
    found: list[Path] = []
    for directory, subdirectories, names in os.walk(ROOT):
        subdirectories[:] = [
            name
            for name in subdirectories
            if name not in SKIPPED_DIRECTORIES and not name.endswith("_cache")
        ]
        found += [Path(directory, name) for name in names if not name.endswith(".pyc")]
    return tuple(sorted(found))


def text_files() -> Iterator[tuple[str, str]]:
    """Yield the relative path and the content of every hand-written text file."""
    for path in files():
        if not path.name.endswith(GENERATED_SUFFIXES):
            try:
                yield str(path.relative_to(ROOT)), path.read_text(encoding="utf-8")
            except UnicodeDecodeError:
                continue


def modules(*packages: str) -> Iterator[tuple[str, ast.Module]]:
    """Yield the relative path and syntax tree of every hand-written module in `packages` (default: all)."""
    for path in files():
        relative = path.relative_to(ROOT)
        if (
            path.suffix == ".py"
            and relative.parts[0] in (packages or CODE_DIRECTORIES)
            and not path.name.endswith(GENERATED_SUFFIXES)
        ):
            yield str(relative), parse_file(path)


@cache
def parse_file(path: Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), str(path))


def callee_name(call: ast.Call) -> str:
    """Return the last name component of the called function, such as `sleep` for `asyncio.sleep(1)`."""
    match call.func:
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name
        case _:
            return ""


@cache
def defined_names(path: Path) -> frozenset[str]:
    """Return the names that a module defines: functions, classes, constants and members as `Class.member`."""
    return frozenset(_names(parse_file(path), ""))


def _names(node: ast.AST, prefix: str) -> Iterator[str]:
    for child in ast.iter_child_nodes(node):
        match child:
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                yield prefix + name
            case ast.ClassDef(name=name):
                yield prefix + name
                yield from _names(child, f"{prefix}{name}.")
            case ast.Assign(targets=targets):
                yield from (
                    prefix + target.id for target in targets if isinstance(target, ast.Name)
                )
            case ast.AnnAssign(target=ast.Name(id=name)):
                yield prefix + name
