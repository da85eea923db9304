"""Base classes for request and response bodies, and a route class that parses JSON strictly."""

import json
from collections.abc import Callable, Coroutine, Iterable
from typing import Annotated, Any, Self

from fastapi import HTTPException, Request, Response
from fastapi.routing import APIRoute
from pydantic import BaseModel, ConfigDict, StringConstraints

from libs.kernel.errors import InvalidRequestError
from libs.kernel.field_constraints import FIELD_CONSTRAINTS

# Far more fields than any request has. Each unknown field would cost a validation error.
JSON_KEYS_MAX = 32
# 1,000 products with their prices have 2,001.
JSON_OBJECTS_MAX = 2_500

# From here on a float is not exact (RFC 8259 §6).
EXACT_INTEGER_LIMIT = 2**53

MALFORMED_BODY = "malformed-body"


class RequestBody(BaseModel):
    """A request body, or a part of one. Rejects unknown fields and does not convert strings to numbers."""

    model_config = ConfigDict(extra="forbid", strict=True)


class ResponseBody(BaseModel):
    """A response body, or a part of one. `model_validate` accepts any object that has its fields as attributes."""

    model_config = ConfigDict(from_attributes=True)

    @classmethod
    def from_objects(cls, objects: Iterable[object]) -> list[Self]:
        """Convert each of the objects to this model."""
        return [cls.model_validate(item) for item in objects]


def field_constraints(field: str) -> StringConstraints:
    """Of the text field with this name, whichever protocol it comes by."""
    constraint = FIELD_CONSTRAINTS[field]
    return StringConstraints(strict=True, min_length=1, max_length=constraint.max_length, pattern=constraint.pattern)


def optional_field_constraints(field: str) -> StringConstraints:
    """The same for one that may be empty: that is not given, as in gRPC."""
    constraint = FIELD_CONSTRAINTS[field]
    return StringConstraints(strict=True, max_length=constraint.max_length, pattern=f"^$|{constraint.pattern}")


# What many operations take. A text that many services take has its limits by its name.
PageToken = Annotated[str, optional_field_constraints("page_token")]


def parse_json(body: bytes) -> Any:
    """Parse a JSON body. Raises Invalid if it is malformed, too complex, or ambiguous under RFC 8259."""
    try:
        return json.loads(
            body.decode(),
            object_pairs_hook=_JsonObjectValidator().add,
            parse_constant=_reject_constant,
            parse_float=_parse_number,
        )
    except RecursionError:
        raise InvalidRequestError("the body is nested too deeply", code=MALFORMED_BODY) from None
    except ValueError as error:
        raise InvalidRequestError(f"the body is not JSON in UTF-8: {error}", code=MALFORMED_BODY) from None


class _JsonObjectValidator:
    """Those of one body, as they are read."""

    def __init__(self) -> None:
        self._count = 0

    def add(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        self._count += 1
        if self._count > JSON_OBJECTS_MAX:
            raise InvalidRequestError(f"a body has at most {JSON_OBJECTS_MAX} objects", code=MALFORMED_BODY)
        if len(pairs) > JSON_KEYS_MAX:
            raise InvalidRequestError(
                f"an object has at most {JSON_KEYS_MAX} fields, not {len(pairs)}", code=MALFORMED_BODY
            )
        fields = dict(pairs)
        if len(fields) < len(pairs):
            raise InvalidRequestError("an object names one of its fields twice", code=MALFORMED_BODY)
        return fields


def _parse_number(text: str) -> float | int:
    """2.0 is an integer to JSON Schema, and to languages with one kind of number; beyond 2**53 nobody can tell."""
    number = float(text)
    return int(number) if number.is_integer() and abs(number) < EXACT_INTEGER_LIMIT else number


def _reject_constant(name: str) -> Any:
    raise InvalidRequestError(f"{name} is not JSON", code=MALFORMED_BODY)


class _StrictJsonRequest(Request):
    """A request whose body is parsed by `parse_json`."""

    async def json(self) -> Any:
        try:
            return parse_json(await self.body())
        except InvalidRequestError as error:
            # FastAPI replaces any other exception by a generic message.
            raise HTTPException(400, error.message) from None


class StrictJsonRoute(APIRoute):
    """A route class that rejects ambiguous JSON (duplicate keys, NaN) and JSON that is expensive to validate."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handler = super().get_route_handler()

        async def strict_handler(request: Request) -> Response:
            return await handler(_StrictJsonRequest(request.scope, request.receive))

        return strict_handler
