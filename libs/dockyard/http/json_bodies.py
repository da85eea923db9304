"""Base classes for request and response bodies, and a route class that parses JSON strictly."""

import json
from collections.abc import Callable, Coroutine, Iterable
from typing import Annotated, Any, Self

from fastapi import HTTPException, Request, Response
from fastapi.routing import APIRoute
from pydantic import BaseModel, ConfigDict

from dockyard.errors import InvalidRequestError
from dockyard.validation import PAGE_TOKEN

# More fields than any request has. The limit exists because each unknown field costs a validation error.
JSON_KEYS_MAX = 32
# A request with 1,000 items that each contain an object has 2,001 objects.
JSON_OBJECTS_MAX = 2_500

# A float cannot represent every integer beyond this value (RFC 8259 §6).
EXACT_INTEGER_LIMIT = 2**53

MALFORMED_BODY = "malformed-body"


class RequestBody(BaseModel):
    """Base class for JSON request bodies that rejects unknown fields and does not convert strings to numbers."""

    model_config = ConfigDict(extra="forbid", strict=True)


class ResponseBody(BaseModel):
    """Base class for JSON response bodies that can be built from any object with matching attributes."""

    model_config = ConfigDict(from_attributes=True)

    @classmethod
    def from_objects(cls, objects: Iterable[object]) -> list[Self]:
        """Convert objects to a list of response bodies, reading each field from the attribute of the same name."""
        return [cls.model_validate(item) for item in objects]


PageToken = Annotated[str, PAGE_TOKEN.optional]
"""The type of a `page_token` query parameter. An empty token requests the first page."""


def parse_json(body: bytes) -> Any:
    """Parse a UTF-8 JSON request body strictly.

    Raises:
        InvalidRequestError: If the body is malformed, too complex, or ambiguous under RFC 8259.
    """
    try:
        return json.loads(
            body.decode(),
            object_pairs_hook=_StrictJsonObjectHook().add,
            parse_constant=_reject_constant,
            parse_float=_parse_number,
        )
    except RecursionError:
        raise InvalidRequestError("the JSON body is nested too deeply", code=MALFORMED_BODY) from None
    except ValueError as error:
        raise InvalidRequestError(f"the body is not valid UTF-8 JSON: {error}", code=MALFORMED_BODY) from None


class _StrictJsonObjectHook:
    """A JSON parser hook that rejects duplicate keys and limits the number and size of objects in one body."""

    def __init__(self) -> None:
        self._count = 0

    def add(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        self._count += 1
        if self._count > JSON_OBJECTS_MAX:
            raise InvalidRequestError(f"the body must have at most {JSON_OBJECTS_MAX} objects", code=MALFORMED_BODY)
        if len(pairs) > JSON_KEYS_MAX:
            raise InvalidRequestError(
                f"a JSON object must have at most {JSON_KEYS_MAX} fields, not {len(pairs)}", code=MALFORMED_BODY
            )
        fields = dict(pairs)
        if len(fields) < len(pairs):
            raise InvalidRequestError("a JSON object has the same field twice", code=MALFORMED_BODY)
        return fields


def _parse_number(text: str) -> float | int:
    """Parse a JSON number, and return an `int` if it is a whole number that a float represents exactly.

    JSON Schema and languages with a single number type treat 2.0 as an integer.
    """
    number = float(text)
    return int(number) if number.is_integer() and abs(number) < EXACT_INTEGER_LIMIT else number


def _reject_constant(name: str) -> Any:
    raise InvalidRequestError(f"{name} is not valid JSON", code=MALFORMED_BODY)


class _StrictJsonRequest(Request):
    """An HTTP request whose JSON body is parsed strictly, with `parse_json`."""

    async def json(self) -> Any:
        try:
            return parse_json(await self.body())
        except InvalidRequestError as error:
            # FastAPI replaces any other exception by a generic message.
            raise HTTPException(400, error.message) from None


class StrictJsonRoute(APIRoute):
    """A route class that rejects ambiguous JSON (duplicate keys, NaN) and JSON that is expensive to validate."""

    def get_route_handler(self) -> Callable[[Request], Coroutine[Any, Any, Response]]:
        """Return FastAPI's route handler, wrapped so that it parses the JSON body strictly."""
        handler = super().get_route_handler()

        async def strict_handler(request: Request) -> Response:
            return await handler(_StrictJsonRequest(request.scope, request.receive))

        return strict_handler
