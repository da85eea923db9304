"""A test that docs/reference/shop-options.md lists exactly the framework's options that the shop sets.

It matches calls by name, and sees only keyword arguments and `SAGA_OPTIONS`. Hooks and deployment files are listed by
hand.
"""

import ast
import re
from collections.abc import Iterator

from dockyard import ServiceSettings
from tests.repository.architecture.source_files import ROOT, callee_name, modules

PAGE = ROOT / "docs/reference/shop-options.md"
SHOP_DIRECTORIES = ("services/", "libs/shop/")
# The optional arguments that carry the data of one call, and change no behaviour.
DATA_ARGUMENT = re.compile(
    r"(\w+Error|ActionLabels|DistributedTransactionSummary|Timeline\w*|__init__|child_span|follow|get|refresh)\(.*"
    r"|post\(headers=\)|(execute|undo)\(key=\)"
)


def list_framework_options() -> Iterator[str]:
    """Yield each optional parameter of the public API, as `function(parameter=)`."""
    class_name = ""
    for line in (ROOT / "libs/public-api.txt").read_text(encoding="utf-8").splitlines():
        if found := re.match(r"class [\w.]+\.(\w+)", line):
            class_name = found[1]
        elif found := re.search(r"def [\w.]*?(\w+)[\[(]", line):
            name = class_name if found[1] == "__init__" else found[1]
            yield from (
                f"{name}({parameter}=)" for parameter in re.findall(r"(\w+): [^:=]+ = ", line)
            )


def find_options(node: ast.AST, framework_options: set[str]) -> set[str]:
    """Return the framework's options that one call, class or dictionary sets."""
    match node:
        case ast.Call(func=ast.Name(id="partial"), args=[function, *_]):
            return find_options(ast.Call(function, [], node.keywords), framework_options)
        case ast.AnnAssign(target=ast.Name(id="SAGA_OPTIONS"), value=ast.Dict(keys=keys)):
            return {f"Saga({key.value!s}=)" for key in keys if isinstance(key, ast.Constant)}
        # It takes `**options`.
        case ast.Call() if callee_name(node) == "http_client":
            return {f"http_client({keyword.arg}=)" for keyword in node.keywords}
        case ast.Call():
            return {
                f"{callee_name(node)}({keyword.arg}=)" for keyword in node.keywords
            } & framework_options

        case ast.ClassDef(bases=[ast.Name(id="Aggregate")]):
            return {f"Aggregate({keyword.arg}=)" for keyword in node.keywords}
        case ast.ClassDef(bases=[ast.Name(id="ServiceSettings")]):
            fields = {
                ast.unparse(line.target) for line in node.body if isinstance(line, ast.AnnAssign)
            }
            return {
                f"ServiceSettings({name}=)" for name in fields & ServiceSettings.model_fields.keys()
            }
        case _:
            return set()


def test_the_page_lists_each_option_that_the_shop_sets() -> None:
    framework_options = {
        option for option in list_framework_options() if not DATA_ARGUMENT.fullmatch(option)
    }
    trees = [
        tree for path, tree in modules("services", "libs") if path.startswith(SHOP_DIRECTORIES)
    ]
    nodes = [node for tree in trees for node in ast.walk(tree)]

    used = {option for node in nodes for option in find_options(node, framework_options)}
    listed = set(re.findall(r"`(\w+\(\w+=\))`", PAGE.read_text(encoding="utf-8")))

    assert not used - listed, (
        f"make these the default, or explain them in {PAGE.name}: {sorted(used - listed)}"
    )
    assert not listed - used, (
        f"the shop no longer sets these, so delete them from {PAGE.name}: {sorted(listed - used)}"
    )
