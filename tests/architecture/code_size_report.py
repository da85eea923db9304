"""A script that lists long files, long functions and long parameter lists without failing the build."""

import ast
from collections.abc import Iterator

from tests.architecture.source_files import ROOT, modules

FILE_LINES_MAX = 300
FUNCTION_LINES_MAX = 40
PARAMETERS_MAX = 5

FunctionNode = ast.FunctionDef | ast.AsyncFunctionDef


def find_smells() -> Iterator[str]:
    """Yield one message for each file or function that exceeds a size limit."""
    for path, tree in modules():
        lines = len((ROOT / path).read_text(encoding="utf-8").splitlines())
        if lines > FILE_LINES_MAX:
            yield f"{path}: {lines} lines"
        for node in ast.walk(tree):
            if isinstance(node, FunctionNode):
                yield from function_smells(path, node)


def function_smells(path: str, function: FunctionNode) -> Iterator[str]:
    length = (function.end_lineno or function.lineno) - function.lineno + 1
    parameters = len([*function.args.posonlyargs, *function.args.args, *function.args.kwonlyargs])
    if function.args.args and function.args.args[0].arg in {"self", "cls"}:
        parameters -= 1
    if length > FUNCTION_LINES_MAX:
        yield f"{path}:{function.lineno}: {function.name} has {length} lines"
    if parameters > PARAMETERS_MAX:
        yield f"{path}:{function.lineno}: {function.name} takes {parameters} parameters"


if __name__ == "__main__":
    for smell in find_smells():
        print(smell)
