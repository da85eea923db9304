"""Errors as gRPC tells them: google.rpc.Status with details, and what a failed call means to its caller."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, TypeVar

import grpc
from google.protobuf import any_pb2, duration_pb2
from google.protobuf.message import DecodeError, Message
from google.rpc import code_pb2, error_details_pb2, status_pb2

from libs.kernel.errors import (
    Conflict,
    DockyardError,
    InDoubt,
    Invalid,
    Locked,
    Mismatch,
    NotFound,
    Overloaded,
    Refused,
    StillRunning,
    Unavailable,
    retry_after,
    whole_ms,
)

ERROR_DOMAIN = "dockyard"

# An error travels in headers, its message three times over and partly as %XX; peers drop headers of more than 8 KiB.
ERROR_TEXT_BYTES_MAX = 500

VIOLATIONS_MAX = 10

STATUS_DETAILS_KEY = "grpc-status-details-bin"

CODES: Mapping[type[DockyardError], int] = {
    Invalid: code_pb2.INVALID_ARGUMENT,
    NotFound: code_pb2.NOT_FOUND,
    Conflict: code_pb2.FAILED_PRECONDITION,
    StillRunning: code_pb2.ABORTED,
    Mismatch: code_pb2.INVALID_ARGUMENT,
    Refused: code_pb2.FAILED_PRECONDITION,
    Unavailable: code_pb2.UNAVAILABLE,
    Overloaded: code_pb2.RESOURCE_EXHAUSTED,
    Locked: code_pb2.UNAVAILABLE,
    InDoubt: code_pb2.DEADLINE_EXCEEDED,
    DockyardError: code_pb2.INTERNAL,
}

# Sent in `ErrorInfo.metadata["kind"]`. These names are part of the API: they must not follow a class rename.
WIRE_NAMES: Mapping[type[DockyardError], str] = {
    Invalid: "invalid-request",
    NotFound: "not-found",
    Conflict: "conflict",
    StillRunning: "request-in-progress",
    Mismatch: "idempotency-key-reused",
    Refused: "rejected",
    Unavailable: "unavailable",
    Overloaded: "overloaded",
    Locked: "lock-timeout",
    InDoubt: "in-doubt",
    DockyardError: "internal",
}

# How an error of ours is recognised on the other side. A bug of the peer's is not among them: it may have happened.
_CLASSES: Mapping[str, type[DockyardError]] = {
    name: kind for kind, name in WIRE_NAMES.items() if kind is not DockyardError
}

# What a status without our details means: only these say for certain that nothing happened. (RESOURCE_EXHAUSTED does
# not: an answer that was too large to receive has it as well.)
_FOREIGN: Mapping[grpc.StatusCode, type[DockyardError]] = {
    grpc.StatusCode.INVALID_ARGUMENT: Invalid,
    grpc.StatusCode.NOT_FOUND: NotFound,
    grpc.StatusCode.UNIMPLEMENTED: Invalid,
    grpc.StatusCode.PERMISSION_DENIED: Refused,
    grpc.StatusCode.UNAUTHENTICATED: Refused,
}

# grpc's own words for a call that was never sent. What the system says of a socket ("connection refused", "no route to
# host") is none of them: it ends connections that are open with the same words, and calls that have arrived.
_NEVER_SENT = ("failed to connect", "connections to all backends failing", "dns resolution failed")

# The key of an ErrorInfo's metadata under which the class of an error travels.
KIND = "kind"

M = TypeVar("M", bound=Message)


def code_of(error: DockyardError) -> int:
    """The google.rpc code of an error, by the nearest class in the table."""
    return next(CODES[kind] for kind in type(error).__mro__ if kind in CODES)


def rich_status(error: DockyardError) -> status_pb2.Status:
    """The error with everything it says, as google.rpc.Status with ErrorInfo, RetryInfo and BadRequest."""
    kind = next(WIRE_NAMES[kind] for kind in type(error).__mro__ if kind in WIRE_NAMES)
    message = _shortened(error.message)
    metadata = {key: _shortened(value) for key, value in error.details.items()}
    details: list[Any] = [
        error_details_pb2.ErrorInfo(reason=error.code, domain=ERROR_DOMAIN, metadata={**metadata, KIND: kind})
    ]
    if seconds := retry_after(error):
        delay = duration_pb2.Duration()
        delay.FromMilliseconds(whole_ms(seconds))
        details.append(error_details_pb2.RetryInfo(retry_delay=delay))
    if isinstance(error, Invalid):
        fields = error.fields or {"": message}
        violations = [
            error_details_pb2.BadRequest.FieldViolation(field=path, description=_shortened(rule))
            for path, rule in list(fields.items())[:VIOLATIONS_MAX]
        ]
        details.append(error_details_pb2.BadRequest(field_violations=violations))
    return status_pb2.Status(code=code_of(error), message=message, details=[_packed(one) for one in details])


def _shortened(text: str) -> str:
    return text.encode(errors="replace")[:ERROR_TEXT_BYTES_MAX].decode(errors="ignore")


def _packed(message: Any) -> any_pb2.Any:
    packed = any_pb2.Any()
    packed.Pack(message)
    return packed


def call_error(error: grpc.aio.AioRpcError) -> DockyardError:
    """What a failed call means to its caller: the peer's own error, or the safest reading of a bare status."""
    message = error.details() or error.code().name
    details = _details(error)
    info = _unpacked(details, error_details_pb2.ErrorInfo())
    if info is not None and info.domain == ERROR_DOMAIN:
        kind = _CLASSES.get(info.metadata.get(KIND, ""), InDoubt)
        retry = _unpacked(details, error_details_pb2.RetryInfo())
        return kind(
            message,
            code=info.reason,
            details={key: value for key, value in info.metadata.items() if key != KIND},
            retry_after_seconds=retry.retry_delay.ToMilliseconds() / 1000 if retry is not None else None,
        )
    if error.code() is grpc.StatusCode.UNAVAILABLE and any(words in message.lower() for words in _NEVER_SENT):
        return Unavailable(message, code="peer-unreachable")
    return _FOREIGN.get(error.code(), InDoubt)(message, code=f"grpc-{error.code().name.lower().replace('_', '-')}")


def _details(error: grpc.aio.AioRpcError) -> Sequence[any_pb2.Any]:
    """What a google.rpc.Status in the trailers carries; nothing if there is none, or none that can be read."""
    for key, value in error.trailing_metadata() or ():
        if key == STATUS_DETAILS_KEY and isinstance(value, bytes):
            with suppress(DecodeError):
                return list(status_pb2.Status.FromString(value).details)
    return ()


def _unpacked(details: Sequence[any_pb2.Any], wanted: M) -> M | None:
    """The first detail of this type."""
    for detail in details:
        with suppress(DecodeError):
            if detail.Unpack(wanted):
                return wanted
    return None
