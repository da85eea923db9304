import msgspec
import pytest

from dockyard.errors import DockyardError, RejectedError
from dockyard.http.problem_details import HTTP_STATUSES, TITLES, Problem, problem_response, to_http_status
from tests.tracing import in_trace
from tests.unit.edge.error_hierarchy_helpers import unmapped_errors, walk_subclasses

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"

# These statuses are part of the API contract. Changing one breaks clients.
EXPECTED_STATUSES = {
    "InvalidRequestError": 400,
    "UnauthenticatedError": 401,
    "PermissionDeniedError": 403,
    "NotFoundError": 404,
    "ConflictError": 409,
    "RequestInProgressError": 409,
    "IdempotencyKeyReusedError": 422,
    "RejectedError": 409,
    "UnavailableError": 503,
    "OverloadedError": 429,
    "LockTimeoutError": 503,
    "InDoubtError": 504,
    "DockyardError": 500,
}


def test_every_error_has_an_http_status() -> None:
    assert unmapped_errors(DockyardError, HTTP_STATUSES) == set()
    assert {error_class.__name__: status for error_class, status in HTTP_STATUSES.items()} == EXPECTED_STATUSES


def test_unmapped_error_class_is_detected() -> None:
    class SampleRootError(Exception):
        __module__ = "dockyard.errors"

    class SampleMappedError(SampleRootError):
        __module__ = "dockyard.errors"

    class SampleMappedSubclassError(SampleMappedError):
        __module__ = "order.domain"

    class SampleUnmappedError(SampleRootError):
        __module__ = "order.domain"

    class SampleCliError(SampleRootError):
        __module__ = "dockyard_cli.cli"

    assert set(walk_subclasses(SampleRootError)) == {
        SampleRootError,
        SampleMappedError,
        SampleMappedSubclassError,
        SampleUnmappedError,
        SampleCliError,
    }
    assert unmapped_errors(SampleRootError, {SampleRootError: 500, SampleMappedError: 400}) == {SampleUnmappedError}
    assert unmapped_errors(SampleRootError, {SampleMappedError: 400}) == {SampleRootError, SampleUnmappedError}


@pytest.mark.parametrize(
    "error_class", [error_class for error_class in HTTP_STATUSES if error_class.__base__ is DockyardError]
)
def test_removing_any_status_mapping_is_detected(error_class: type[DockyardError]) -> None:
    table = {other: status for other, status in HTTP_STATUSES.items() if other is not error_class}
    # Its subclasses become unmapped too, wherever they are defined.
    assert error_class in unmapped_errors(DockyardError, table)
    assert all(issubclass(subclass, error_class) for subclass in unmapped_errors(DockyardError, table))


def test_error_subclass_gets_the_status_of_its_base_class() -> None:
    class CardDeclinedError(RejectedError):
        pass

    assert to_http_status(CardDeclinedError("no")) == 409


def test_every_status_has_a_title() -> None:
    assert set(HTTP_STATUSES.values()) <= set(TITLES)


def test_problem_response_has_all_fields_and_the_trace_id() -> None:
    with in_trace(TRACEPARENT):
        response = problem_response(
            409, "card-declined", "the card was declined", {"path": "/v1/orders/ord 1"}, details={"bank": "acme"}
        )
    assert response.status_code == 409
    assert response.headers["content-type"] == "application/problem+json"
    body = msgspec.json.decode(response.body)
    assert body == {
        "type": "/problems/card-declined",
        "title": "The request conflicts with the current state",
        "status": 409,
        "detail": "the card was declined",
        "instance": "/v1/orders/ord%201",
        "code": "card-declined",
        "trace_id": TRACEPARENT[3:35],
        "details": {"bank": "acme"},
    }
    Problem.model_validate(body, extra="forbid")


@pytest.mark.parametrize("error_class", list(HTTP_STATUSES))
def test_every_error_serialises_as_problem_details(error_class: type[DockyardError]) -> None:
    error = error_class("failed")
    response = problem_response(to_http_status(error), error.code, error.message, {"path": "/"}, details=error.details)
    problem = Problem.model_validate_json(bytes(response.body))
    assert (problem.code, problem.detail, problem.status) == (error.code, "failed", HTTP_STATUSES[error_class])
