"""A lint test that forbids fixed sleeps in tests, except in loops, in fake clocks, in `work_for` and `sleep(0)`."""

import ast
from collections.abc import Iterator

from tests.repository.architecture.source_files import callee_name, modules


def sleeps_outside_loops(node: ast.AST, looping: bool = False) -> Iterator[int]:
    """Yield the line numbers of non-zero `sleep` calls, except in a loop or in a clock's own `sleep` method."""
    looping = looping or (
        isinstance(node, ast.AsyncFunctionDef) and node.name in {"sleep", "work_for"}
    )
    if isinstance(node, ast.Call) and callee_name(node) == "sleep" and not looping:
        first = node.args[0].value if node.args and isinstance(node.args[0], ast.Constant) else None
        # A name as the first argument declares a saga's step.
        if first != 0 and not isinstance(first, str) and ast.unparse(node.func) != "saga.sleep":
            yield node.lineno
    for child in ast.iter_child_nodes(node):
        yield from sleeps_outside_loops(
            child, looping or isinstance(node, ast.While | ast.For | ast.AsyncFor)
        )


def test_no_test_sleeps_for_a_duration() -> None:
    found = [
        f"{path}:{line}" for path, tree in modules("tests") for line in sleeps_outside_loops(tree)
    ]
    assert found == []
