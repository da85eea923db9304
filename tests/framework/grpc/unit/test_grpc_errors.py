import base64
from collections.abc import Sequence
from urllib.parse import quote

import grpc
import pytest
from google.rpc import code_pb2, error_details_pb2, status_pb2
from grpc.aio import AioRpcError, Metadata
from grpc_status import rpc_status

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
    get_retry_after,
)
from dockyard.grpc.errors import STATUS_DETAILS_KEY, WIRE_KINDS, from_rpc_error, to_rich_status
from tests.framework.http.unit.error_hierarchy_helpers import unmapped_errors

EXPECTED_CODES = {
    InvalidRequestError: code_pb2.INVALID_ARGUMENT,
    UnauthenticatedError: code_pb2.UNAUTHENTICATED,
    PermissionDeniedError: code_pb2.PERMISSION_DENIED,
    NotFoundError: code_pb2.NOT_FOUND,
    ConflictError: code_pb2.FAILED_PRECONDITION,
    RequestInProgressError: code_pb2.ABORTED,
    IdempotencyKeyReusedError: code_pb2.INVALID_ARGUMENT,
    RejectedError: code_pb2.FAILED_PRECONDITION,
    UnavailableError: code_pb2.UNAVAILABLE,
    OverloadedError: code_pb2.RESOURCE_EXHAUSTED,
    LockTimeoutError: code_pb2.UNAVAILABLE,
    InDoubtError: code_pb2.DEADLINE_EXCEEDED,
    GrpcRefusalError: code_pb2.INTERNAL,
    DockyardError: code_pb2.INTERNAL,
}


def rpc_error_from(status: status_pb2.Status) -> AioRpcError:
    """Build the `AioRpcError` that a gRPC client raises when a server responds with `status`."""
    sent = rpc_status.to_status(status)
    return AioRpcError(sent.code, Metadata(), Metadata(*sent.trailing_metadata), sent.details)


def bare_rpc_error(
    code: grpc.StatusCode, message: str = "", trailers: Sequence[tuple[str, bytes]] = ()
) -> AioRpcError:
    return AioRpcError(code, Metadata(), Metadata(*trailers), message)


def test_every_error_has_a_grpc_status_code() -> None:
    assert unmapped_errors(DockyardError, WIRE_KINDS) == set()
    assert {error_class: kind.code for error_class, kind in WIRE_KINDS.items()} == EXPECTED_CODES


@pytest.mark.parametrize(
    "error_class",
    [error_class for error_class, kind in WIRE_KINDS.items() if kind.name != "internal"],
)
def test_error_round_trips_through_grpc_status(error_class: type[DockyardError]) -> None:
    error = error_class(
        "the card was declined",
        code="card-declined",
        details={"bank": "acme", "kind": "reserved key"},
    )
    restored = from_rpc_error(rpc_error_from(to_rich_status(error)))
    assert type(restored) is error_class
    assert (restored.message, restored.code) == ("the card was declined", "card-declined")
    assert restored.details == {"bank": "acme"}
    assert restored.retry_after_seconds == get_retry_after(error)


def test_error_subclass_arrives_as_its_base_class() -> None:
    class CardDeclinedError(RejectedError):
        default_code = "card-declined"

    status = to_rich_status(CardDeclinedError("no"))
    restored = from_rpc_error(rpc_error_from(status))
    assert status.code == code_pb2.FAILED_PRECONDITION
    assert type(restored) is RejectedError and restored.code == "card-declined"


@pytest.mark.parametrize(("seconds", "expected"), [(1.25, 1.25), (0.0004, 0.001)])
def test_retry_after_is_propagated(seconds: float, expected: float) -> None:
    restored = from_rpc_error(
        rpc_error_from(to_rich_status(OverloadedError("busy", retry_after_seconds=seconds)))
    )
    assert restored.retry_after_seconds == expected


def test_invalid_request_has_bad_request_details() -> None:
    details = to_rich_status(InvalidRequestError("quantity is 1 to 100")).details
    bad_request = error_details_pb2.BadRequest()
    assert any(detail.Unpack(bad_request) for detail in details)
    assert bad_request.field_violations[0].description == "quantity is 1 to 100"
    assert not any(
        detail.Is(bad_request.DESCRIPTOR) for detail in to_rich_status(RejectedError("no")).details
    )


@pytest.mark.parametrize("character", ["x", "€", "😀", "\ud800"])
def test_long_message_is_truncated_to_fit_the_header_limit(character: str) -> None:
    error = InvalidRequestError(character * 100_000, details={"reason": character * 100_000})
    status = to_rich_status(error)
    header_bytes = len(quote(status.message)) + len(base64.b64encode(status.SerializeToString()))
    assert header_bytes < 8 * 1024
    assert type(from_rpc_error(rpc_error_from(to_rich_status(error)))) is InvalidRequestError


# Statuses without Dockyard's error details, as sent by a proxy, a service mesh or gRPC itself.


@pytest.mark.parametrize(
    ("code", "message"),
    [
        (grpc.StatusCode.UNAVAILABLE, "Socket closed"),
        (grpc.StatusCode.UNAVAILABLE, "recvmsg:Connection reset by peer"),
        (grpc.StatusCode.UNAVAILABLE, "Stream removed (recvmsg:No route to host)"),
        (grpc.StatusCode.UNAVAILABLE, "recvmsg:Connection refused"),
        (grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded"),
        (grpc.StatusCode.CANCELLED, "Cancelled"),
        (grpc.StatusCode.INTERNAL, "stream removed"),
        (grpc.StatusCode.UNKNOWN, "an upstream peer failed to connect"),
        (
            grpc.StatusCode.RESOURCE_EXHAUSTED,
            "CLIENT: Received message larger than max (5000000 vs. 4194304)",
        ),
        (grpc.StatusCode.UNAVAILABLE, "failed to connect to all addresses"),
    ],
)
def test_a_call_that_may_have_arrived_is_in_doubt(code: grpc.StatusCode, message: str) -> None:
    assert type(from_rpc_error(bare_rpc_error(code, message))) is InDoubtError


@pytest.mark.parametrize("code", list(grpc.StatusCode))
def test_every_status_without_details_maps_to_an_error(code: grpc.StatusCode) -> None:
    error = from_rpc_error(bare_rpc_error(code, "failed"))
    assert type(error) in {GrpcRefusalError, InDoubtError}
    assert error.code == f"grpc-{code.name.lower().replace('_', '-')}" and error.message == "failed"


@pytest.mark.parametrize("trailer", [b"\xff\xff\xff", b""])
def test_malformed_details_are_ignored(trailer: bytes) -> None:
    error = from_rpc_error(
        bare_rpc_error(grpc.StatusCode.UNAVAILABLE, "failed", [(STATUS_DETAILS_KEY, trailer)])
    )
    assert type(error) is InDoubtError


def test_details_from_another_domain_are_ignored() -> None:
    status = to_rich_status(RejectedError("no"))
    info = error_details_pb2.ErrorInfo(
        reason="QUOTA", domain="googleapis.com", metadata={"kind": "rejected"}
    )
    status.details[0].Pack(info)
    assert type(from_rpc_error(rpc_error_from(status))) is GrpcRefusalError


def test_unknown_error_kind_is_in_doubt() -> None:
    status = to_rich_status(RejectedError("no", code="odd"))
    info = error_details_pb2.ErrorInfo(
        reason="odd", domain="dockyard", metadata={"kind": "Postponed"}
    )
    status.details[0].Pack(info)
    restored = from_rpc_error(rpc_error_from(status))
    assert type(restored) is InDoubtError and restored.code == "odd"
