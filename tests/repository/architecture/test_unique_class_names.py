"""Tests that a search for a class of the libraries finds exactly one definition."""

import ast
from collections import defaultdict

from tests.repository.architecture.source_files import modules


def test_no_two_classes_of_the_libraries_share_a_name() -> None:
    places: dict[str, list[str]] = defaultdict(list)
    for path, tree in modules("libs"):
        for node in ast.walk(tree):
            if isinstance(node, ast.ClassDef) and path.startswith("libs/dockyard"):
                places[node.name].append(f"{path}:{node.lineno}")

    assert {name: found for name, found in places.items() if len(found) > 1} == {}
