"""Conversion of platform, validation and FastAPI errors to HTTP problem details responses (RFC 9457)."""

import math
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote

import msgspec
from fastapi import Request, Response, WebSocket
from fastapi.exceptions import RequestValidationError
from fastapi.requests import HTTPConnection
from opentelemetry import trace
from pydantic import BaseModel
from starlette.exceptions import HTTPException
from starlette.routing import Match
from starlette.status import WS_1008_POLICY_VIOLATION, WS_1013_TRY_AGAIN_LATER
from starlette.types import Scope
from starlette.websockets import WebSocketState

from dockyard.errors import (
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    LoadShedError,
    PermissionDeniedError,
    RateLimitedError,
    UnauthenticatedError,
    UnavailableError,
    get_retry_after,
)
from dockyard.http.field_locations import locate_field
from dockyard.http.problem_types import FIX_FIELDS, find_advice
from dockyard.telemetry import names
from dockyard.telemetry.tracing import add_error_event, current_ids, redact_error

PROBLEM_MEDIA_TYPE = "application/problem+json"
IDEMPOTENCY_KEY = "Idempotency-Key"
# Marks the 429s of the concurrency limit. The gateway counts only those, and not the 429s of one client's quota.
LOAD_SHED_HEADER = "Load-Shed"
HTTP_METHODS = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
# A response lists at most this many invalid fields.
MAX_FIELD_PROBLEMS = 20

TITLES: Mapping[int, str] = {
    400: "The request is malformed",
    401: "Authentication is required",
    402: "The request was declined",
    403: "Permission is denied",
    404: "The resource was not found",
    405: "The method is not allowed",
    408: "The request timed out",
    409: "The request conflicts with the current state",
    413: "The request is too large",
    415: "The media type is not supported",
    422: "The request cannot be processed",
    429: "Too many requests",
    431: "The headers are too large",
    500: "Internal server error",
    503: "The service is temporarily unavailable",
    504: "The outcome of the request is unknown",
}

BODY_TOO_LARGE = "body-too-large"
_FRAMEWORK_CODES: Mapping[int, str] = {
    400: "malformed-body",
    401: "unauthenticated",
    403: "permission-denied",
    404: "not-found",
    408: "request-timeout",
    413: BODY_TOO_LARGE,
    415: "media-type-not-supported",
}


class FieldProblem(BaseModel):
    """A validation error in one field of a request.

    `pointer` locates the field as in RFC 6901: `/body/lines/0/quantity`, `/query/page_size` or `/header/Prefer`.
    """

    pointer: str
    detail: str


class Problem(BaseModel):
    """An error response in the problem details format (RFC 9457).

    `code` is a stable identifier for programs, and `detail` is a human-readable message.
    """

    type: str
    title: str
    status: int
    detail: str
    instance: str
    code: str
    trace_id: str
    details: dict[str, str] = {}
    errors: list[FieldProblem] = []


def problem_response(
    status: int,
    code: str,
    detail: str,
    scope: Scope,
    *,
    details: Mapping[str, str] | None = None,
    errors: Sequence[FieldProblem] = (),
    headers: Mapping[str, str] | None = None,
) -> Response:
    """Build an HTTP error response with a problem details body (RFC 9457) that includes the path and trace id."""
    # The root path without the prefix of a mount.
    root_path = scope.get("app_root_path", scope.get("root_path", ""))
    body: dict[str, object] = {
        "type": f"{root_path}/problems/{code}",
        "title": TITLES.get(status, "Error"),
        "status": status,
        "detail": detail,
        "instance": quote(scope["path"]),
        "code": code,
        "trace_id": current_ids()[0],
    }
    if details:
        body["details"] = dict(details)
    if errors:
        body["errors"] = [error.model_dump() for error in errors]

    return Response(
        msgspec.json.encode(body),
        status_code=status,
        media_type=PROBLEM_MEDIA_TYPE,
        headers=dict(headers or {}),
    )


def to_http_status(error: DockyardError) -> int:
    """Return the HTTP status for an error. An `InvalidRequestError` gets 422 if it names a field, and otherwise 400."""
    if _get_invalid_fields(error):
        return FIX_FIELDS.status
    return find_advice(type(error)).status


def _get_invalid_fields(error: DockyardError) -> dict[str, str]:
    """Return the requirement of each field that an error names. An empty path means the whole request."""
    if not isinstance(error, InvalidRequestError):
        return {}
    return {path: requirement for path, requirement in error.fields.items() if path}


async def on_dockyard_error(request: HTTPConnection, error: Exception) -> Any:
    """Convert a `DockyardError` that a route raised to a problem details response. Re-raise an internal error.

    An open WebSocket is closed instead, with the error's code as the reason.
    """
    assert isinstance(error, DockyardError)
    if to_http_status(error) == 500:
        raise error  # The request middleware logs it and responds with 500, as for any other bug.

    add_error_event(trace.get_current_span(), names.REJECTED, *redact_error(error))
    if not isinstance(request, WebSocket) or request.application_state is WebSocketState.CONNECTING:
        return to_problem_response(error, request.scope)

    if request.application_state is WebSocketState.CONNECTED:
        is_temporary = isinstance(error, UnavailableError | InDoubtError)
        close_code = WS_1013_TRY_AGAIN_LATER if is_temporary else WS_1008_POLICY_VIOLATION
        await request.close(close_code, error.code)
    return None


def to_problem_response(error: DockyardError, scope: Scope) -> Response:
    """Convert an error to a problem details response, with `Retry-After` if the error has a retry delay."""
    fields = list(_get_invalid_fields(error).items())
    problems = [
        FieldProblem(pointer=_json_pointer(locate_field(path, scope)), detail=requirement)
        for path, requirement in fields[:MAX_FIELD_PROBLEMS]
    ]

    status = to_http_status(error)
    headers = build_error_headers(error)
    return problem_response(
        status,
        error.code,
        error.message,
        scope,
        details=error.details,
        errors=problems,
        headers=headers,
    )


def build_error_headers(error: DockyardError) -> dict[str, str]:
    """Return the response headers for an error, such as `Retry-After`."""
    retry_seconds = get_retry_after(error)
    headers = {"Retry-After": str(math.ceil(retry_seconds))} if retry_seconds else {}

    if isinstance(error, RateLimitedError):
        headers.update(error.details)
    if isinstance(error, LoadShedError):
        headers[LOAD_SHED_HEADER] = "1"
    if challenge := _bearer_challenge(error):
        headers["WWW-Authenticate"] = challenge
    return headers


def _bearer_challenge(error: DockyardError) -> str:
    """Return the `WWW-Authenticate` header of an error (RFC 6750 section 3), or an empty string if it needs none."""
    if isinstance(error, UnauthenticatedError):
        return 'Bearer error="invalid_token"' if error.code == "invalid-token" else "Bearer"
    if isinstance(error, PermissionDeniedError) and "scope" in error.details:
        return f'Bearer error="insufficient_scope", scope="{error.details["scope"]}"'
    return ""


async def on_validation_error(request: Request, error: Exception) -> Response:
    """Return 422 for an invalid body or parameter, 400 for an invalid idempotency key, 415 for a non-JSON body."""
    assert isinstance(error, RequestValidationError)
    if isinstance(error.body, bytes) and any(item["loc"][0] == "body" for item in error.errors()):
        # FastAPI leaves a body unparsed if its Content-Type is not JSON.
        return problem_response(
            415, _FRAMEWORK_CODES[415], "send Content-Type: application/json", request.scope
        )
    if any(
        item["type"] == "json_invalid" and isinstance(error.body, str) for item in error.errors()
    ):
        return problem_response(
            400, _FRAMEWORK_CODES[400], "the body is not valid JSON", request.scope
        )

    # A body that a route and its dependency both declare is validated twice.
    field_errors = {tuple(item["loc"]): item for item in error.errors()[:MAX_FIELD_PROBLEMS]}
    problems = [
        FieldProblem(pointer=_json_pointer(item["loc"]), detail=str(item["msg"]))
        for item in field_errors.values()
    ]

    key_error = field_errors.get(("header", IDEMPOTENCY_KEY))
    if key_error is None:
        status = 422
        code = "invalid-request"
        detail = "; ".join(f"{problem.pointer}: {problem.detail}" for problem in problems[:3])
    elif key_error["type"] == "missing":
        status = 400
        code = "idempotency-key-missing"
        detail = f"this request needs an {IDEMPOTENCY_KEY} header"
    else:
        status = 400
        code = "idempotency-key-invalid"
        detail = f"{IDEMPOTENCY_KEY} must be 1 to 255 visible characters"

    return problem_response(status, code, detail, request.scope, errors=problems)


async def on_http_exception(request: Request, error: Exception) -> Response:
    """Convert an `HTTPException`, such as for an unknown path or method, to a problem details response.

    An OPTIONS request for an existing path gets 204 with an `Allow` header instead.
    """
    assert isinstance(error, HTTPException)
    status = error.status_code
    scope = request.scope
    headers = dict(error.headers or {})

    match status:
        case 204 | 304:  # These cannot have a body.
            return Response(status_code=status, headers=headers)
        case 404 if "route" not in scope:
            return problem_response(
                404, "no-such-path", "no route matches this path", scope, headers=headers
            )
        case 405 if "Allow" in headers:
            allowed = ", ".join(_allowed_methods(request, headers["Allow"].split(", ")))
            if request.method == "OPTIONS":
                return Response(status_code=204, headers={"Allow": allowed})
            detail = f"{request.method} is not allowed for this path; use one of: {allowed}"
            return problem_response(
                405, "method-not-allowed", detail, scope, headers={**headers, "Allow": allowed}
            )
        case _:
            code = _FRAMEWORK_CODES.get(status, "http-rejected")
            # FastAPI allows any JSON value, but a problem's detail is a string.
            raw_detail: object = error.detail
            detail = (
                raw_detail
                if isinstance(raw_detail, str)
                else msgspec.json.encode(raw_detail).decode()
            )
            return problem_response(status, code, detail, scope, headers=headers)


def _allowed_methods(request: Request, reported: Sequence[str]) -> list[str]:
    """Return all HTTP methods that the request's path supports, for the `Allow` header (RFC 9110 §10.2.1).

    Starlette reports only the methods of the first matching route.
    """
    # Every path supports OPTIONS, and every path with GET supports HEAD.
    allowed = {*reported, "OPTIONS"}
    for method in HTTP_METHODS:
        matches = (
            route.matches({**request.scope, "method": method}) for route in request.app.routes
        )
        if any(match is Match.FULL for match, _ in matches):
            allowed.add(method)

    if "GET" in allowed:
        allowed.add("HEAD")
    return [method for method in HTTP_METHODS if method in allowed]


def _json_pointer(location: Sequence[str | int]) -> str:
    return "".join("/" + str(part).replace("~", "~0").replace("/", "~1") for part in location)
