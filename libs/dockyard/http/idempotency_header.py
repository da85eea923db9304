"""The FastAPI dependency for the `Idempotency-Key` header."""

import hashlib
from typing import Annotated

from fastapi import Depends, Header, Request
from msgspec import structs
from starlette.types import Scope

from dockyard import validation
from dockyard.auth.declarations import find_rules
from dockyard.auth.routes import CALLER_KEY, identifies_caller
from dockyard.http.key_headers import read_url_values, with_key_headers
from dockyard.http.matched_route import get_matched_route
from dockyard.http.problem_details import IDEMPOTENCY_KEY
from dockyard.request.caller import ClientKey
from dockyard.request.metadata import current_request, set_request_metadata


async def idempotency_key(
    request: Request,
    key: Annotated[
        str,
        Header(
            alias=IDEMPOTENCY_KEY,
            min_length=1,
            max_length=validation.IDEMPOTENCY_KEY.max_length,
            pattern=validation.IDEMPOTENCY_KEY.pattern,
            description="A retry with the same key has no second effect. Change the key for each new request.",
            examples=["8e03978e-40d5-43e8-bc93-6894a57f9324"],
        ),
    ],
) -> str:
    """Return the request's `Idempotency-Key` header, as a FastAPI dependency.

    A missing or invalid key results in 400. See draft-ietf-httpapi-idempotency-key-header.
    """
    # A middleware may have given the route a copy of the scope.
    metadata = with_key_headers(current_request(), request.scope)
    set_request_metadata(structs.replace(metadata, has_idempotency_key=True))

    client_key = ClientKey(key)
    client_key.http_digest = await _digest_request(request)
    client_key.url_values = read_url_values(request.scope)
    client_key.first_uses = {}
    return client_key


async def _digest_request(request: Request) -> bytes:
    media_type = request.headers.get("Content-Type", "application/json").partition(";")[0]
    if not media_type.endswith("json"):
        # A form has been consumed, and an upload should not be buffered.
        return b""

    target = ascii((request.method, request.scope["path"], request.scope["query_string"])).encode()
    if not _has_caller(request.scope):
        # The route may check a credential itself. Another user's equal request must then not count as a retry.
        credentials = request.headers.getlist("Authorization") + request.headers.getlist("Cookie")
        target += "".join(credentials).encode()

    body = await request.body()
    return hashlib.sha256(target + body).digest()


def _has_caller(scope: Scope) -> bool:
    if CALLER_KEY in scope:
        return True

    rules = find_rules(get_matched_route(scope))
    return any(map(identifies_caller, rules))


IdempotencyKey = Annotated[str, Depends(idempotency_key)]
"""The type of a route's parameter that receives the required `Idempotency-Key` header."""
