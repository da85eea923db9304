"""Conversion between the platform's errors and gRPC's rich error model (`google.rpc.Status`)."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

import grpc
from google.protobuf import any_pb2, duration
from google.protobuf.any import pack
from google.protobuf.message import DecodeError, Message
from google.rpc import code_pb2, error_details_pb2, status_pb2

from dockyard.errors import (
    ConflictError,
    DockyardError,
    GrpcRefusalError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    LockTimeoutError,
    NotFoundError,
    OverloadedError,
    PermissionDeniedError,
    RejectedError,
    RequestInProgressError,
    UnauthenticatedError,
    UnavailableError,
    ceil_ms,
    get_retry_after,
)

ERROR_DOMAIN = "dockyard"

# An error travels in trailers, with its message three times and partly percent-encoded. Clients drop trailers that
# exceed 8 KiB.
MAX_ERROR_TEXT_BYTES = 500

MAX_VIOLATIONS = 10

STATUS_DETAILS_KEY = "grpc-status-details-bin"
# The trailer that tells a client how many milliseconds to wait before a retry (gRPC proposal A6).
RETRY_PUSHBACK_KEY = "grpc-retry-pushback-ms"


class WireKind(NamedTuple):
    """The name and the status code with which a class of errors is sent.

    Attributes:
        name: Sent in `ErrorInfo.metadata["kind"]`. It is part of the API, and must not follow a class rename.
        code: The gRPC status code.
    """

    name: str
    code: int


WIRE_KINDS: Mapping[type[DockyardError], WireKind] = {
    InvalidRequestError: WireKind("invalid-request", code_pb2.INVALID_ARGUMENT),
    UnauthenticatedError: WireKind("unauthenticated", code_pb2.UNAUTHENTICATED),
    PermissionDeniedError: WireKind("permission-denied", code_pb2.PERMISSION_DENIED),
    NotFoundError: WireKind("not-found", code_pb2.NOT_FOUND),
    ConflictError: WireKind("conflict", code_pb2.FAILED_PRECONDITION),
    RequestInProgressError: WireKind("request-in-progress", code_pb2.ABORTED),
    IdempotencyKeyReusedError: WireKind("idempotency-key-reused", code_pb2.INVALID_ARGUMENT),
    RejectedError: WireKind("rejected", code_pb2.FAILED_PRECONDITION),
    UnavailableError: WireKind("unavailable", code_pb2.UNAVAILABLE),
    OverloadedError: WireKind("overloaded", code_pb2.RESOURCE_EXHAUSTED),
    LockTimeoutError: WireKind("lock-timeout", code_pb2.UNAVAILABLE),
    InDoubtError: WireKind("in-doubt", code_pb2.DEADLINE_EXCEEDED),
    GrpcRefusalError: WireKind("internal", code_pb2.INTERNAL),
    DockyardError: WireKind("internal", code_pb2.INTERNAL),
}

# The error class for each wire name. "internal" is left out: after a bug in the server, the outcome is in doubt.
_ERROR_CLASSES: Mapping[str, type[DockyardError]] = {
    kind.name: error_class for error_class, kind in WIRE_KINDS.items() if kind.name != "internal"
}

# The statuses with which a healthy server refuses a call. They raise `GrpcRefusalError`.
#
# Every other status raises `InDoubtError`, because gRPC or a proxy may report it after the server has acted. That
# includes UNAVAILABLE, whatever its text says, and RESOURCE_EXHAUSTED, which may mean that the response was too large.
# docs/reference/grpc.md has the whole table.
REFUSALS = frozenset(
    {
        grpc.StatusCode.INVALID_ARGUMENT,
        grpc.StatusCode.OUT_OF_RANGE,
        grpc.StatusCode.UNIMPLEMENTED,
        grpc.StatusCode.NOT_FOUND,
        grpc.StatusCode.ALREADY_EXISTS,
        grpc.StatusCode.FAILED_PRECONDITION,
        grpc.StatusCode.ABORTED,
        grpc.StatusCode.PERMISSION_DENIED,
        grpc.StatusCode.UNAUTHENTICATED,
    }
)

# The key in `ErrorInfo.metadata` that holds the wire name of the error's class.
KIND_KEY = "kind"


def find_wire_kind(error: DockyardError) -> WireKind:
    """Return the wire name and the status code of an error's nearest base class in `WIRE_KINDS`."""
    return next(WIRE_KINDS[base] for base in type(error).__mro__ if base in WIRE_KINDS)


def to_rich_status(error: DockyardError) -> status_pb2.Status:
    """Convert an error to a `google.rpc.Status` with `ErrorInfo`, and `RetryInfo` and `BadRequest` if they apply."""
    kind, code = find_wire_kind(error)
    message = _truncate(error.message)
    metadata = {key: _truncate(value) for key, value in error.details.items()}
    details: list[Any] = [
        error_details_pb2.ErrorInfo(
            reason=error.code, domain=ERROR_DOMAIN, metadata={**metadata, KIND_KEY: kind}
        )
    ]

    if seconds := get_retry_after(error):
        delay = duration.from_milliseconds(ceil_ms(seconds))
        details.append(error_details_pb2.RetryInfo(retry_delay=delay))

    if isinstance(error, InvalidRequestError):
        fields = error.fields or {"": message}
        violations = [
            error_details_pb2.BadRequest.FieldViolation(field=path, description=_truncate(rule))
            for path, rule in list(fields.items())[:MAX_VIOLATIONS]
        ]
        details.append(error_details_pb2.BadRequest(field_violations=violations))

    return status_pb2.Status(
        code=code, message=message, details=[pack(detail) for detail in details]
    )


def _truncate(text: str) -> str:
    return text.encode(errors="replace")[:MAX_ERROR_TEXT_BYTES].decode(errors="ignore")


def from_rpc_error(error: grpc.aio.AioRpcError) -> DockyardError:
    """Convert a failed call to a service of this system to the error that the client should raise.

    A Dockyard error keeps its class, code and details. For any other status, see `REFUSALS`.
    """
    message = error.details() or error.code().name
    info = _unpack_first(_parse_details(error), error_details_pb2.ErrorInfo())
    if info is None or info.domain != ERROR_DOMAIN:
        return _from_status(error, message)

    error_class = _ERROR_CLASSES.get(info.metadata.get(KIND_KEY, ""), InDoubtError)
    return error_class(
        message,
        code=info.reason,
        details={key: value for key, value in info.metadata.items() if key != KIND_KEY},
        retry_after_seconds=_parse_retry_delay(error),
    )


def from_outside_error(error: grpc.aio.AioRpcError) -> DockyardError:
    """Convert a failed call to an outside server, by its status alone. See `REFUSALS`.

    The server's text is left out, because it may quote the request. Details in Dockyard's format are ignored, because
    the server may only have passed on the error of one of its own calls.
    """
    return _from_status(error, f"the outside gRPC call failed with {error.code().name}")


def _from_status(error: grpc.aio.AioRpcError, message: str) -> DockyardError:
    code = "grpc-" + error.code().name.lower().replace("_", "-")
    if error.code() in REFUSALS:
        return GrpcRefusalError(message, code=code)
    return InDoubtError(message, code=code, retry_after_seconds=_parse_retry_delay(error))


def _parse_retry_delay(error: grpc.aio.AioRpcError) -> float | None:
    """Return the seconds that the server asks the client to wait, in `RetryInfo` or else in the pushback trailer."""
    if retry := _unpack_first(_parse_details(error), error_details_pb2.RetryInfo()):
        seconds: float = retry.retry_delay.seconds + retry.retry_delay.nanos / 1e9
        return max(seconds, 0.0)

    for key, value in error.trailing_metadata() or ():
        if key == RETRY_PUSHBACK_KEY and re.fullmatch(r"[0-9]{1,12}", str(value)):
            return int(value) / 1000
    return None


def _parse_details(error: grpc.aio.AioRpcError) -> Sequence[any_pb2.Any]:
    """Return the details of the `google.rpc.Status` in a call's trailers, or nothing if it is missing or invalid."""
    for key, value in error.trailing_metadata() or ():
        if key == STATUS_DETAILS_KEY and isinstance(value, bytes):
            with suppress(DecodeError):
                return list(status_pb2.Status.FromString(value).details)
    return ()


def _unpack_first[M: Message](details: Sequence[any_pb2.Any], message: M) -> M | None:
    """Unpack the first gRPC error detail of the same type as `message` into it and return it, or else None."""
    for detail in details:
        with suppress(DecodeError):
            if detail.Unpack(message):
                return message
    return None
