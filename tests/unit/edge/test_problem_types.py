"""One table explains every problem; the code is read for problems that it lacks, and for those that nobody has."""

import ast
import re
from collections.abc import Iterator, Mapping, Sequence
from importlib import import_module
from types import ModuleType

import grpc
import pytest
from grpc.aio import AioRpcError, Metadata

from libs.edge.grpc_errors import call_error
from libs.edge.problem_types import ADVICE, PROBLEM_TYPES, Advice
from libs.edge.problems import STATUS, TITLES
from libs.kernel.errors import DockyardError
from services.order.domain import Status as OrderStatus
from services.psp.domain import DECLINES
from services.psp.domain import Status as ChargeStatus
from tests.architecture.sources import called, modules
from tests.unit.edge.tree import tree

TABLE = "libs/edge/problem_types.py"
# Here errors are told that no exception of ours stands behind.
EDGE = ("libs/edge/problems.py", "libs/edge/http.py", "libs/edge/http_limits.py")
KEBAB = re.compile(r"[a-z]+(-[a-z]+)+")
# Codes that are put together, and what can come of it.
TEMPLATES: Mapping[str, Sequence[str]] = {
    "order-{}": [f"order-{status}" for status in OrderStatus],
    "charge-{}": [f"charge-{status}" for status in ChargeStatus],
    "grpc-{}": [f"grpc-{code.name.lower().replace('_', '-')}" for code in grpc.StatusCode if code.value[0]],
}


def raised(module: ModuleType, source: ast.Module) -> Iterator[tuple[str, str]]:
    """(code, name of what is called with it) of every `code=…` that does not merely pass one on."""
    for call in ast.walk(source):
        if isinstance(call, ast.Call):
            for keyword in call.keywords:
                if keyword.arg == "code":
                    yield from ((code, called(call)) for code in codes(module, keyword.value))


def codes(module: ModuleType, value: ast.expr) -> Sequence[str]:
    match value:
        case ast.Constant(value=str(code)):
            return [code]
        case ast.Name(id=name) if isinstance(getattr(module, name, None), str):
            return [getattr(module, name)]
        case ast.JoinedStr(values=parts):
            template = "".join(str(part.value) if isinstance(part, ast.Constant) else "{}" for part in parts)
            return TEMPLATES.get(template, [template])
        case _:
            return []


def strings(source: ast.Module) -> Iterator[str]:
    for node in ast.walk(source):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


def everywhere() -> Iterator[tuple[str, str]]:
    for path, source in modules("libs", "services"):
        if "/migrations/" not in path and "/alembic_env/" not in path:
            module = import_module(path.removesuffix(".py").replace("/", "."))
            yield from raised(module, source)


def test_every_code_in_the_source_has_its_entry() -> None:
    found = {code for code, _ in everywhere()}
    assert {"out-of-stock", "unknown-card", "order-shipped", "provider-unreachable"} <= found
    assert found - set(PROBLEM_TYPES) == set()


def test_every_code_of_the_edge_itself_has_its_entry() -> None:
    found = {
        text for path, source in modules("libs") if path in EDGE for text in strings(source) if KEBAB.fullmatch(text)
    }
    assert {"no-such-path", "body-too-large", "idempotency-key-missing"} <= found
    assert found - set(PROBLEM_TYPES) == set()


def test_every_kind_of_error_and_every_decline_has_its_entry() -> None:
    kinds = {kind.default_code for kind in tree(DockyardError) if issubclass(kind, DockyardError)}
    declines = {code for code, _ in DECLINES.values()}
    assert (kinds | declines) - set(PROBLEM_TYPES) == set()


def test_a_code_without_an_entry_is_found() -> None:
    source = 'raise Refused("no", code="crane-taken")\nInvalid("no", code=f"crane-{n}")\nInvalid("no", code=SLACK)'
    module = ModuleType("faulty")
    module.SLACK = "slack-tide"  # type: ignore[attr-defined]
    found = list(raised(module, ast.parse(source)))
    assert found == [("crane-taken", "Refused"), ("crane-{}", "Invalid"), ("slack-tide", "Invalid")]
    assert not {code for code, _ in found} & set(PROBLEM_TYPES)


def test_nothing_is_explained_that_nobody_answers() -> None:
    written = {text for path, source in modules("libs", "services") if path != TABLE for text in strings(source)}
    assert set(PROBLEM_TYPES) - written - {code for made in TEMPLATES.values() for code in made} == set()


def test_the_advice_on_a_code_is_that_on_the_errors_which_have_it() -> None:
    kinds = {kind.__name__: kind for kind in tree(DockyardError)}
    wrong = {
        (code, name)
        for code, name in everywhere()
        if name in kinds and advice_on(kinds[name]) not in PROBLEM_TYPES[code].all_advice
    }
    assert wrong == set()


def advice_on(kind: type[Exception]) -> Advice:
    return next(ADVICE[base] for base in kind.__mro__ if base in ADVICE)


def test_advice_comes_with_the_status_that_the_error_has() -> None:
    assert {kind: advice.status for kind, advice in ADVICE.items()} == STATUS
    assert {advice.status for problem in PROBLEM_TYPES.values() for advice in problem.all_advice} <= set(TITLES)


@pytest.mark.parametrize("code", [code for code in grpc.StatusCode if code is not grpc.StatusCode.OK])
def test_the_advice_on_a_bare_grpc_status_is_that_on_what_it_is_taken_for(code: grpc.StatusCode) -> None:
    error = call_error(AioRpcError(code, Metadata(), Metadata(), "no reason"))
    assert PROBLEM_TYPES[error.code].advice == advice_on(type(error))
