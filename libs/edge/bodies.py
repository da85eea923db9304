"""Base classes for request and response bodies, and a route class that parses JSON strictly."""

import json
from collections.abc import Callable, Coroutine, Iterable
from typing import Annotated, Any, Self

from fastapi import HTTPException, Request, Response
from fastapi.routing import APIRoute
from pydantic import BaseModel, ConfigDict, StringConstraints

from libs.kernel.errors import Invalid
from libs.kernel.fields import FIELDS

# Far more fields than any request has. Each unknown field would cost a validation error.
KEYS_MAX = 32
# 1,000 products with their prices have 2,001.
OBJECTS_MAX = 2_500

# From here on a float is not exact (RFC 8259 §6).
INTEGER_END = 2**53

UNREADABLE = "malformed-body"


class Body(BaseModel):
    """A request body, or a part of one. Rejects unknown fields and does not convert strings to numbers."""

    model_config = ConfigDict(extra="forbid", strict=True)


class ResponseBody(BaseModel):
    """A response body, or a part of one. `model_validate` accepts any object that has its fields as attributes."""

    model_config = ConfigDict(from_attributes=True)

    @classmethod
    def from_each(cls, objects: Iterable[object]) -> list[Self]:
        """Convert each of the objects to this model."""
        return [cls.model_validate(one) for one in objects]


def limits(field: str) -> StringConstraints:
    """Of the text field with this name, whichever protocol it comes by."""
    text = FIELDS[field]
    return StringConstraints(strict=True, min_length=1, max_length=text.letters_max, pattern=text.pattern)


def optional(field: str) -> StringConstraints:
    """The same for one that may be empty: that is not given, as in gRPC."""
    text = FIELDS[field]
    return StringConstraints(strict=True, max_length=text.letters_max, pattern=f"^$|{text.pattern}")


# What many operations take. A text that many services take has its limits by its name.
PageToken = Annotated[str, optional("page_token")]


def read_json(body: bytes) -> Any:
    """Parse a JSON body. Raises Invalid if it is malformed, too complex, or ambiguous under RFC 8259."""
    try:
        return json.loads(
            body.decode(), object_pairs_hook=_Objects().add, parse_constant=_constant, parse_float=_number
        )
    except RecursionError:
        raise Invalid("the body is nested too deeply", code=UNREADABLE) from None
    except ValueError as error:
        raise Invalid(f"the body is not JSON in UTF-8: {error}", code=UNREADABLE) from None


class _Objects:
    """Those of one body, as they are read."""

    def __init__(self) -> None:
        self._count = 0

    def add(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        self._count += 1
        if self._count > OBJECTS_MAX:
            raise Invalid(f"a body has at most {OBJECTS_MAX} objects", code=UNREADABLE)
        if len(pairs) > KEYS_MAX:
            raise Invalid(f"an object has at most {KEYS_MAX} fields, not {len(pairs)}", code=UNREADABLE)
        found = dict(pairs)
        if len(found) < len(pairs):
            raise Invalid("an object names one of its fields twice", code=UNREADABLE)
        return found


def _number(text: str) -> float | int:
    """2.0 is an integer to JSON Schema, and to languages with one kind of number; beyond 2**53 nobody can tell."""
    number = float(text)
    return int(number) if number.is_integer() and abs(number) < INTEGER_END else number


def _constant(name: str) -> Any:
    raise Invalid(f"{name} is not JSON", code=UNREADABLE)


class _StrictJsonRequest(Request):
    """A request whose body is parsed by `read_json`."""

    async def json(self) -> Any:
        try:
            return read_json(await self.body())
        except Invalid as error:
            # FastAPI replaces any other exception by a generic message.
            raise HTTPException(400, error.message) from None


class Route(APIRoute):
    """A route class that rejects ambiguous JSON (duplicate keys, NaN) and JSON that is expensive to validate."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        handler = super().get_route_handler()

        async def strict_handler(request: Request) -> Response:
            return await handler(_StrictJsonRequest(request.scope, request.receive))

        return strict_handler
