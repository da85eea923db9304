"""What the OpenAPI document says of every operation's answers: each status with its body and its headers.

Routes name what they answer when all goes well; which errors may come follows from what an operation takes.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel

from libs.edge.problems import PROBLEM, TITLES, Problem

Responses = dict[int | str, dict[str, Any]]

_SCHEMAS = "#/components/schemas/"
_RETRY_AFTER = "Retry-After"
# They ask nobody: neither the database nor another service.
_ALONE = frozenset({"/healthz", "/metrics"})
# Generators for languages with integers of several widths take 32 bits unless they are told otherwise.
_INT32_MAX = 2**31 - 1
# The framework's errors, which nobody is answered with.
_UNUSED = ("HTTPValidationError", "ValidationError")


@dataclass(frozen=True, slots=True)
class AnswerHeader:
    """A header that an answer always has."""

    name: str
    description: str
    pattern: str


@dataclass(frozen=True, slots=True)
class Operation:
    method: str
    path: str
    document: Mapping[str, Any]

    @property
    def takes_body(self) -> bool:
        return "requestBody" in self.document

    @property
    def takes_anything(self) -> bool:
        return self.takes_body or bool(self.document.get("parameters"))

    @property
    def writes(self) -> bool:
        return self.method != "get"

    @property
    def names_one(self) -> bool:
        return "{" in self.path

    @property
    def asks_others(self) -> bool:
        return self.path not in _ALONE


# 405 is missing: it answers methods that an address, and so the document, does not have.
_ERRORS: Mapping[int, Callable[[Operation], bool]] = {
    400: lambda operation: operation.takes_anything,
    404: lambda operation: operation.names_one,
    409: lambda operation: operation.writes,
    413: lambda operation: operation.takes_body,
    415: lambda operation: operation.takes_body,
    422: lambda operation: operation.takes_anything,
    429: lambda operation: operation.asks_others,
    500: lambda _: True,
    503: lambda operation: operation.asks_others,
    504: lambda operation: operation.writes,
}
# Nothing happened, so it is always said when to try again; with the others sometimes.
_RETRY_LATER = frozenset({429, 503})
_RETRY_PERHAPS = frozenset({409, 504})


def answers(*statuses: int, model: type[BaseModel] | None = None, headers: Iterable[AnswerHeader] = ()) -> Responses:
    """For a route's `responses`: what it answers with these statuses, beyond what the framework sees by itself."""
    told = {
        header.name: {
            "description": header.description,
            "required": True,
            "schema": {"type": "string", "pattern": header.pattern},
        }
        for header in headers
    }
    return {status: {**({"model": model} if model else {}), "headers": told} for status in statuses}


def problem(status: int) -> dict[str, Any]:
    """An error of this status, as the document describes it."""
    told: dict[str, Any] = {
        "description": TITLES[status],
        "content": {PROBLEM: {"schema": {"$ref": f"{_SCHEMAS}{Problem.__name__}"}}},
    }
    if status in _RETRY_LATER | _RETRY_PERHAPS:
        told["headers"] = {
            _RETRY_AFTER: {
                "description": "Seconds to wait before the retry",
                "required": status in _RETRY_LATER,
                "schema": {"type": "integer", "minimum": 1},
            }
        }
    return told


def complete(document: dict[str, Any]) -> dict[str, Any]:
    """The framework's document, with every error that an operation can answer, and how wide integers are."""
    for path, operations in document["paths"].items():
        for method, told in operations.items():
            operation = Operation(method, path, told)
            errors = {str(status): problem(status) for status, comes in _ERRORS.items() if comes(operation)}
            kept = {status: one for status, one in told["responses"].items() if status != "422"}
            told["responses"] = dict(sorted({**kept, **errors}.items()))
            _copy_examples(told.get("parameters", ()))
    schema = Problem.model_json_schema(ref_template=_SCHEMAS + "{model}")
    parts = schema.pop("$defs")
    schemas = document.setdefault("components", {}).setdefault("schemas", {})
    for name in _UNUSED:
        schemas.pop(name, None)
    schemas.update({**parts, Problem.__name__: schema})
    _tell_widths(document)
    return document


def _copy_examples(parameters: Iterable[dict[str, Any]]) -> None:
    """Copy each schema's first example to its parameter, which is where Swagger UI looks for an initial value."""
    for parameter in parameters:
        if examples := parameter["schema"].get("examples"):
            parameter["example"] = examples[0]


def _tell_widths(node: Any) -> None:
    if isinstance(node, dict):
        if node.get("type") == "integer" and node.get("maximum", math.inf) > _INT32_MAX:
            node["format"] = "int64"
        for part in node.values():
            _tell_widths(part)
    elif isinstance(node, list):
        for part in node:
            _tell_widths(part)
