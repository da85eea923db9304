import msgspec

from dockyard.errors import DockyardError, RejectedError
from dockyard.http.problem_details import Problem, problem_response, to_http_status
from dockyard.http.problem_types import ADVICE_BY_ERROR
from tests.framework.http.unit.error_hierarchy_helpers import unmapped_errors
from tests.support.tracing import in_trace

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
    "GrpcRefusalError": 500,
    "DockyardError": 500,
}


def test_every_error_has_an_http_status() -> None:
    assert unmapped_errors(DockyardError, ADVICE_BY_ERROR) == set()
    assert RejectedError in unmapped_errors(DockyardError, {DockyardError: 500})
    assert {
        error.__name__: to_http_status(error("no")) for error in ADVICE_BY_ERROR
    } == EXPECTED_STATUSES


def test_error_subclass_gets_the_status_of_its_base_class() -> None:
    class CardDeclinedError(RejectedError):
        pass

    assert to_http_status(CardDeclinedError("no")) == 409


def test_problem_response_has_all_fields_and_the_trace_id() -> None:
    with in_trace(TRACEPARENT):
        response = problem_response(
            409,
            "card-declined",
            "the card was declined",
            {"path": "/v1/orders/ord 1"},
            details={"bank": "acme"},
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
