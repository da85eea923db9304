"""Tests that the table of API error types documents every error code in the source code, and no unused code."""

import ast
import re
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from importlib import import_module
from types import ModuleType

import grpc
import pytest
from grpc.aio import AioRpcError, Metadata

from dockyard.errors import DockyardError, InvalidRequestError
from dockyard.grpc.errors import from_rpc_error
from dockyard.http.problem_details import TITLES
from dockyard.http.problem_types import (
    ADVICE_BY_ERROR,
    PROBLEM_TYPES,
    ErrorHandlingAdvice,
    document_error,
)
from order.domain import OrderStatus
from psp.domain import DECLINES, ChargeStatus
from tests.framework.http.unit.error_hierarchy_helpers import walk_subclasses
from tests.repository.architecture.source_files import callee_name, modules
from tests.support.shop_system import SERVICES

TABLE_PATHS = (
    "libs/dockyard/http/problem_types.py",
    "libs/shop/problems.py",
    "services/cart/problems.py",
)
# These modules return error codes without raising a DockyardError.
EDGE_MODULE_PATHS = (
    "libs/dockyard/http/problem_details.py",
    "libs/dockyard/http/app.py",
    "libs/dockyard/http/limits.py",
)
KEBAB = re.compile(r"[a-z]+(-[a-z]+)+")
# Replaces the name of the callee if an error is created with `fields`.
WITH_FIELDS = "an error with fields"
# Codes that are built with an f-string, and their possible values.
TEMPLATES: Mapping[str, Sequence[str]] = {
    "order-{}": [f"order-{status}" for status in OrderStatus],
    "charge-{}": [f"charge-{status}" for status in ChargeStatus],
    "grpc-{}": [
        f"grpc-{code.name.lower().replace('_', '-')}" for code in grpc.StatusCode if code.value[0]
    ],
}


def raised_codes(module: ModuleType, source: ast.Module) -> Iterator[tuple[str, str]]:
    """Yield (error code, name of the callee) for each call in a module with a statically known `code=` argument."""
    for call in ast.walk(source):
        if isinstance(call, ast.Call):
            keywords = {keyword.arg: keyword.value for keyword in call.keywords}
            name = WITH_FIELDS if "fields" in keywords else callee_name(call)
            if "code" in keywords:
                yield from ((code, name) for code in resolve_codes(module, keywords["code"]))


def resolve_codes(module: ModuleType, value: ast.expr) -> Sequence[str]:
    match value:
        case ast.Constant(value=str(code)):
            return [code]
        case ast.Name(id=name) if isinstance(getattr(module, name, None), str):
            return [getattr(module, name)]
        case ast.JoinedStr(values=parts):
            template = "".join(
                str(part.value) if isinstance(part, ast.Constant) else "{}" for part in parts
            )
            return TEMPLATES.get(template, [template])
        case _:
            return []


def string_literals(source: ast.Module) -> Iterator[str]:
    for node in ast.walk(source):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.value


@cache
def all_raised_codes() -> list[tuple[str, str]]:
    for service in SERVICES:
        import_module(f"{service.package}.main")  # Documents the service's own codes.

    codes: list[tuple[str, str]] = []
    for path, source in modules("libs", "services"):
        if "code=" in ast.unparse(source) and not path.startswith(
            ("libs/dockyard_cli/", "libs/shop")
        ):
            module = import_module(path.partition("/")[2].removesuffix(".py").replace("/", "."))
            codes += raised_codes(module, source)
    return codes


def test_every_raised_code_has_a_problem_type() -> None:
    found = {code for code, _ in all_raised_codes()}
    assert {"out-of-stock", "unknown-card", "order-shipped", "provider-unreachable"} <= found
    assert found - set(PROBLEM_TYPES) == set(), "explain these codes with `document_error`"


def test_every_http_layer_code_has_a_problem_type() -> None:
    found = {
        text
        for path, source in modules("libs")
        if path in EDGE_MODULE_PATHS
        for text in string_literals(source)
        if KEBAB.fullmatch(text)
    }
    assert {"no-such-path", "body-too-large", "idempotency-key-missing"} <= found
    assert found - set(PROBLEM_TYPES) == set()


def test_every_default_and_decline_code_has_a_problem_type() -> None:
    kinds = {
        error_class.default_code
        for error_class in walk_subclasses(DockyardError)
        if issubclass(error_class, DockyardError)
    }
    declines = {code for code, _ in DECLINES.values()}
    assert (kinds | declines) - set(PROBLEM_TYPES) == set()


def test_no_problem_type_is_unused() -> None:
    literals = {
        text
        for path, source in modules("libs", "services")
        if path not in TABLE_PATHS
        for text in string_literals(source)
    }
    assert (
        set(PROBLEM_TYPES)
        - literals
        - {code for expansions in TEMPLATES.values() for code in expansions}
        == set()
    )


def test_advice_for_a_code_matches_its_error_classes() -> None:
    kinds = {error_class.__name__: error_class for error_class in walk_subclasses(DockyardError)}
    mismatches = {
        (code, name)
        for code, name in all_raised_codes()
        if name in kinds and advice_for(kinds[name]) not in PROBLEM_TYPES[code].advice
    }
    assert mismatches == set()


def test_a_code_that_is_raised_with_fields_is_explained_as_422() -> None:
    codes = {code for code, name in all_raised_codes() if name == WITH_FIELDS}
    assert "page-token-invalid" in codes
    assert [code for code in codes if PROBLEM_TYPES[code].advice[0].status != 422] == []


def test_a_documented_invalid_request_is_explained_with_both_statuses(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setitem(
        PROBLEM_TYPES, "too-long", PROBLEM_TYPES["internal"]
    )  # Removes the code after the test.
    document_error("too-long", "The ship is too long.", InvalidRequestError)
    assert [advice.status for advice in PROBLEM_TYPES["too-long"].advice] == [422, 400]


def advice_for(error_class: type[Exception]) -> ErrorHandlingAdvice:
    return next(ADVICE_BY_ERROR[base] for base in error_class.__mro__ if base in ADVICE_BY_ERROR)


def test_every_advised_status_has_a_title() -> None:
    assert {
        advice.status for problem in PROBLEM_TYPES.values() for advice in problem.advice
    } <= set(TITLES)


@pytest.mark.parametrize(
    "code", [code for code in grpc.StatusCode if code is not grpc.StatusCode.OK]
)
def test_advice_for_a_bare_grpc_status_matches_the_mapped_error(code: grpc.StatusCode) -> None:
    error = from_rpc_error(AioRpcError(code, Metadata(), Metadata(), "no reason"))
    assert PROBLEM_TYPES[error.code].advice == (advice_for(type(error)),)
