"""The catalogue of API error codes, with the meaning of each and advice for the client.

A problem's `type` is `/problems/CODE`. A service adds its own codes with `document_error`.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from google.rpc import code_pb2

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
)


@dataclass(frozen=True, slots=True)
class ErrorHandlingAdvice:
    """An HTTP error status and the step that a client should take after receiving it.

    Attributes:
        status: The HTTP status, such as 409.
        next_step: An instruction for the client, such as "Choose other dates.".
    """

    status: int
    next_step: str


class ProblemType:
    """The documentation of one API error code: its meaning and the advice for the client.

    The usual advice comes first. A code has a second one if it can come with another status or call for a different
    reaction.
    """

    def __init__(self, meaning: str, *advice: ErrorHandlingAdvice) -> None:
        self.meaning = meaning
        self.advice = advice


FIX_REQUEST = ErrorHandlingAdvice(
    400, "Correct the request and send it again. Retrying it unchanged will fail."
)
GET_TOKEN = ErrorHandlingAdvice(
    401, "Get a new access token, and send it as `Authorization: Bearer TOKEN`."
)
ASK_FOR_ACCESS = ErrorHandlingAdvice(
    403, "The caller may not do this. Retrying with the same token will fail."
)
CHECK_URL = ErrorHandlingAdvice(404, "Check the URL and the id. Retrying will not help.")
USE_OTHER_METHOD = ErrorHandlingAdvice(405, "Use one of the methods in the Allow header.")
SEND_FASTER = ErrorHandlingAdvice(
    408,
    "Send the whole request again without pausing, with the same Idempotency-Key if it has one.",
)
RELOAD_STATE = ErrorHandlingAdvice(
    409, "Fetch the current state, then decide whether the request still applies."
)
RETRY_SAME_KEY = ErrorHandlingAdvice(
    409, "Retry shortly with the same Idempotency-Key to get the result of the original request."
)
DO_NOT_RETRY = ErrorHandlingAdvice(
    409,
    "The rejection is final. Do not retry, and compensate any work that depends on this request.",
)
SEND_LESS = ErrorHandlingAdvice(413, "Send a smaller body, or split it into several requests.")
SEND_JSON = ErrorHandlingAdvice(
    415, "Send the body as JSON, with `Content-Type: application/json`."
)
SEND_FEWER_HEADERS = ErrorHandlingAdvice(431, "Send fewer or shorter headers, or a shorter URL.")
FIX_FIELDS = ErrorHandlingAdvice(
    422, "Correct the fields listed in `errors` or `detail`, then send the request again."
)
USE_NEW_KEY = ErrorHandlingAdvice(
    422, "Use a new Idempotency-Key for a new request, or retry the original request unchanged."
)
SLOW_DOWN = ErrorHandlingAdvice(
    429,
    "This attempt had no effect, but an earlier one with the same Idempotency-Key may have. Retry the same request"
    " after the delay in Retry-After.",
)
REPORT_BUG = ErrorHandlingAdvice(
    500,
    "This is a bug. Report the `trace_id` to the operator. The outcome is unknown, so check it before retrying.",
)
RETRY = ErrorHandlingAdvice(
    503, "The request had no effect. Retry it after the delay in Retry-After."
)
CHECK_OUTCOME = ErrorHandlingAdvice(
    504,
    "The request may have taken effect. Check its outcome, or retry with the same Idempotency-Key.",
)

# The HTTP status of each error, with the advice for the client.
ADVICE_BY_ERROR: Mapping[type[DockyardError], ErrorHandlingAdvice] = {
    InvalidRequestError: FIX_REQUEST,
    UnauthenticatedError: GET_TOKEN,
    PermissionDeniedError: ASK_FOR_ACCESS,
    NotFoundError: CHECK_URL,
    ConflictError: RELOAD_STATE,
    RequestInProgressError: RETRY_SAME_KEY,
    IdempotencyKeyReusedError: USE_NEW_KEY,
    RejectedError: DO_NOT_RETRY,
    UnavailableError: RETRY,
    OverloadedError: SLOW_DOWN,
    LockTimeoutError: RETRY,
    InDoubtError: CHECK_OUTCOME,
    GrpcRefusalError: REPORT_BUG,
    DockyardError: REPORT_BUG,
}

# Mirrors `REFUSALS` in `libs/dockyard/grpc/errors.py`. Any other status is in doubt.
_GRPC_REFUSALS = frozenset(
    {
        code_pb2.INVALID_ARGUMENT,
        code_pb2.OUT_OF_RANGE,
        code_pb2.UNIMPLEMENTED,
        code_pb2.NOT_FOUND,
        code_pb2.ALREADY_EXISTS,
        code_pb2.FAILED_PRECONDITION,
        code_pb2.ABORTED,
        code_pb2.PERMISSION_DENIED,
        code_pb2.UNAUTHENTICATED,
    }
)
_GRPC_PROBLEMS: Mapping[str, ProblemType] = {
    f"grpc-{name.lower().replace('_', '-')}": ProblemType(
        f"A gRPC call to another service failed with {name}.",
        REPORT_BUG if code in _GRPC_REFUSALS else CHECK_OUTCOME,
    )
    for name, code in code_pb2.Code.items()
    if code != code_pb2.OK
}

PROBLEM_TYPES: dict[str, ProblemType] = {
    # Invalid requests.
    "body-too-large": ProblemType("The request body exceeds the size limit.", SEND_LESS),
    "malformed-body": ProblemType(
        "The request body cannot be parsed as its Content-Type.", FIX_REQUEST
    ),
    "payload-too-large": ProblemType(
        "A request, result or event exceeds the size limit.", FIX_REQUEST
    ),
    "headers-too-large": ProblemType(
        "The URL and headers exceed the size limit.", SEND_FEWER_HEADERS
    ),
    "http-rejected": ProblemType(
        "The HTTP layer rejected the request. The status gives the reason.", FIX_REQUEST
    ),
    "idempotency-key-invalid": ProblemType(
        "The Idempotency-Key must be 1 to 255 visible characters.", FIX_REQUEST
    ),
    "idempotency-key-missing": ProblemType(
        "This operation needs a header such as `Idempotency-Key: trip-17`, with a new key for each new request.",
        FIX_REQUEST,
    ),
    "idempotency-key-reused": ProblemType(
        "The Idempotency-Key was already used for a different request.", USE_NEW_KEY
    ),
    "invalid-request": ProblemType(
        "Fields are missing, unknown or out of range.", FIX_FIELDS, FIX_REQUEST
    ),
    "media-type-not-supported": ProblemType(
        "The Content-Type of the body is not supported.", SEND_JSON
    ),
    "method-not-allowed": ProblemType(
        "The path exists but does not support this method.", USE_OTHER_METHOD
    ),
    "no-such-path": ProblemType("No route matches this path.", CHECK_URL),
    "not-found": ProblemType("There is no resource with this id.", CHECK_URL),
    "page-token-invalid": ProblemType(
        "The `page_token` did not come from a previous page of this list.", FIX_FIELDS
    ),
    "position-invalid": ProblemType(
        "Dockyard-After must be the Dockyard-Position of an earlier write.", FIX_FIELDS
    ),
    "request-timeout": ProblemType("The request body did not arrive in time.", SEND_FASTER),
    "malformed-request": ProblemType(
        "The request has both Content-Length and Transfer-Encoding.", FIX_REQUEST
    ),
    # Authentication and authorisation.
    "unauthenticated": ProblemType("The request has no valid credentials.", GET_TOKEN),
    "invalid-token": ProblemType(
        "The token is malformed, expired, or not from this system's issuer.", GET_TOKEN
    ),
    "insufficient-scope": ProblemType(
        "The token lacks the scope that `details.scope` names.", ASK_FOR_ACCESS
    ),
    "permission-denied": ProblemType("The caller may not perform this operation.", ASK_FOR_ACCESS),
    "coordinated-transaction": ProblemType(
        "The transaction belongs to a coordinator, which alone may perform or reverse its steps.",
        ASK_FOR_ACCESS,
    ),
    "host-not-allowed": ProblemType(
        "The Host header is not one of the service's ALLOWED_HOSTS.", FIX_REQUEST
    ),
    "issuer-unavailable": ProblemType(
        "The token has an unknown key, and its issuer cannot be reached.", RETRY
    ),
    "peer-access-denied": ProblemType(
        "Another service has refused this service's credentials.", RETRY
    ),
    # The state of a resource or a transaction.
    "conflict": ProblemType(
        "The resource's current state does not allow this operation.", RELOAD_STATE
    ),
    "rejected": ProblemType("The request violates a business rule.", DO_NOT_RETRY),
    "request-in-progress": ProblemType(
        "The same request is still being processed.", RETRY_SAME_KEY, CHECK_OUTCOME
    ),
    "call-had-no-effect": ProblemType(
        "The call to an outside system was dropped unprocessed, or an operator found no effect.",
        DO_NOT_RETRY,
    ),
    "call-in-flight": ProblemType(
        "An attempt of the call to an outside system has not ended yet.", RELOAD_STATE
    ),
    "saga-ended": ProblemType(
        "The saga of an external step has ended, so its call is not repeated.", DO_NOT_RETRY
    ),
    "hold-expired": ProblemType(
        "A hold expired before the transaction was decided, which aborted it.", DO_NOT_RETRY
    ),
    "hold-not-found": ProblemType(
        "There is no hold or prepared transaction to confirm for this key.", DO_NOT_RETRY
    ),
    "transaction-expired": ProblemType(
        "The transaction is older than the service's idempotency records.", DO_NOT_RETRY
    ),
    "already-compensated": ProblemType(
        "The compensation arrived before the action, so the action will never run.", DO_NOT_RETRY
    ),
    # Admin actions.
    "saga-id-reused": ProblemType(
        "The saga's id belongs to another saga, or to another input.", RELOAD_STATE
    ),
    "already-ended": ProblemType(
        "The transaction has already finished.", RELOAD_STATE, DO_NOT_RETRY
    ),
    "already-compensating": ProblemType(
        "The transaction is already being compensated.", RELOAD_STATE
    ),
    "compensated-by-operator": ProblemType(
        "An operator compensated the transaction.", DO_NOT_RETRY
    ),
    "evidence-contradicted": ProblemType(
        "A service's records contradict the evidence. `details` shows what each service recorded.",
        RELOAD_STATE,
    ),
    "force-closed": ProblemType("An operator closed the transaction.", DO_NOT_RETRY),
    "not-parked": ProblemType(
        "The transaction is still running automatically. This action applies only to a parked one.",
        RELOAD_STATE,
    ),
    "not-skippable": ProblemType(
        "This step cannot be skipped. `detail` lists the steps that can.", RELOAD_STATE
    ),
    "signal-too-late": ProblemType(
        "The wait has ended, or the saga will not reach it.", RELOAD_STATE, DO_NOT_RETRY
    ),
    "concurrent-update": ProblemType(
        "Another process or operator changed the transaction first.", RELOAD_STATE
    ),
    "history-incomplete": ProblemType(
        "A rebuild was discarded, because the publisher cannot deliver its next event. `detail` gives the reason.",
        RELOAD_STATE,
    ),
    "rebuild-incomplete": ProblemType(
        "The rebuilt read model lacked data that the live one has, and was discarded.", RELOAD_STATE
    ),
    "rebuild-not-allowed": ProblemType(
        "The database does not allow the projection to be rebuilt. `detail` gives the reason.",
        RELOAD_STATE,
    ),
    "rebuild-running": ProblemType(
        "Another rebuild of this projection is running or was recently active.", RELOAD_STATE
    ),
    "unknown-wait": ProblemType(
        "The saga has no such wait for a signal. `detail` lists its waits.", RELOAD_STATE
    ),
    "local-step-not-skippable": ProblemType(
        "Only the coordinator's own step remains, and it cannot be skipped. Retry or close the transaction.",
        RELOAD_STATE,
    ),
    "pivot-reached": ProblemType(
        "The transaction has reached its pivot and cannot be compensated.", RELOAD_STATE
    ),
    "pivot-not-skippable": ProblemType(
        "The transaction is waiting for its pivot step, which decides the outcome and cannot be skipped. Retry it.",
        RELOAD_STATE,
    ),
    "no-coordinator": ProblemType(
        "This action needs a coordinator, and the transaction has none.", RELOAD_STATE
    ),
    "not-aborted": ProblemType(
        "The choreography has not been aborted. Compensate it first.", RELOAD_STATE
    ),
    "transaction-active": ProblemType(
        "The transaction is still active. Wait until it is parked.", RELOAD_STATE
    ),
    "steps-outstanding": ProblemType(
        "Actions or compensations may still be outstanding. `details` lists them.", RELOAD_STATE
    ),
    # Infrastructure and dependencies.
    "breaker-open": ProblemType(
        "A dependency failed too often, so its circuit breaker is open.", RETRY
    ),
    "broker-unavailable": ProblemType("The message broker is unavailable.", RETRY),
    "database-busy": ProblemType(
        "Another transaction has locked a required row, or the schema is changing.", RETRY
    ),
    "deadline-exceeded": ProblemType("The request's deadline passed.", RETRY, CHECK_OUTCOME),
    "empty-result": ProblemType("A service responded without a result.", CHECK_OUTCOME),
    "lease-lost": ProblemType(
        "This replica's lease expired, and other replicas are taking over its transactions.", RETRY
    ),
    "history-unreadable": ProblemType(
        "This replica cannot read the history of the aggregate or saga. A newer version may have written it.",
        RETRY,
    ),
    "call-failed": ProblemType(
        "A call to an outside system has failed, and will be repeated.", CHECK_OUTCOME
    ),
    "call-parked": ProblemType(
        "A call to an outside system keeps failing, and waits for an operator.", CHECK_OUTCOME
    ),
    "in-doubt": ProblemType("It is not yet known whether the request took effect.", CHECK_OUTCOME),
    "internal": ProblemType(
        "The service failed with an unexpected error.", REPORT_BUG, CHECK_OUTCOME
    ),
    "pending": ProblemType(
        "An outside system has accepted the request, and decides later.", CHECK_OUTCOME
    ),
    "read-model-stale": ProblemType(
        "The read model has not yet caught up with the requested position.", RETRY
    ),
    "record-lost": ProblemType(
        "A participant has lost the record of an action that it must undo.", CHECK_OUTCOME
    ),
    "replica-isolated": ProblemType(
        "This replica cannot reach a service that another replica can reach.", RETRY
    ),
    "shutting-down": ProblemType("This replica is shutting down.", RETRY),
    "backpressure": ProblemType(
        "Accepted work lags too far behind, so new work is rejected.", SLOW_DOWN
    ),
    "overloaded": ProblemType("The service is overloaded and is shedding load.", SLOW_DOWN),
    "queue-timeout": ProblemType(
        "The handler was too busy to begin the request in time.", SLOW_DOWN
    ),
    "pool-timeout": ProblemType(
        "No connection to a required service became free in time.", RETRY, SLOW_DOWN
    ),
    "peer-unreachable": ProblemType("A required service cannot be reached.", RETRY),
    "stream-lost": ProblemType(
        "The connection to a service was lost before its response arrived.", CHECK_OUTCOME
    ),
    "unusable-response": ProblemType(
        "A service's response is too large or cannot be decoded.", CHECK_OUTCOME
    ),
    "invalid-result": ProblemType(
        "A participant's result does not match the action's contract.", CHECK_OUTCOME
    ),
    "handler-timeout": ProblemType(
        "The handler did not finish in time, and was rolled back.", RETRY
    ),
    "request-failed": ProblemType(
        "The request, condition or item function of a saga's step failed.", DO_NOT_RETRY
    ),
    "timeout": ProblemType("A service did not respond in time.", CHECK_OUTCOME),
    "rate-limited": ProblemType(
        "The client exceeded its rate limit, or an outside system asked for a pause.", SLOW_DOWN
    ),
    "too-many-prepared": ProblemType(
        "Too many prepared transactions are waiting to commit or roll back.", SLOW_DOWN
    ),
    "two-phase-not-supported": ProblemType(
        "The database server does not allow prepared transactions.", DO_NOT_RETRY
    ),
    "unavailable": ProblemType("A dependency is temporarily unavailable.", RETRY),
    "unknown-contract": ProblemType(
        "This replica's release does not know an action, an event or a value.", RETRY
    ),
    "version-conflict": ProblemType(
        "A concurrent request changed the same row or aggregate.", RETRY
    ),
    "wait-timed-out": ProblemType(
        "A signal or the result of a pending action did not arrive in time.", DO_NOT_RETRY
    ),
    **_GRPC_PROBLEMS,
}

UNDOCUMENTED_PROBLEM = ProblemType(
    "This service has no description of the code. The response's `detail` explains the error.",
    DO_NOT_RETRY,
    RETRY,
)


def document_error(
    code: str,
    meaning: str,
    error: type[DockyardError] | tuple[int, str],
    alternative: type[DockyardError] | tuple[int, str] | None = None,
) -> None:
    """Explain one of the application's error codes at `/problems/CODE`, the URL in an error response's `type`.

    This is optional: an error can have any code. Call it at import time, in a module that the services share, because
    an error from one service can reach the client through another.

    Args:
        code: The error's `code`, such as `no-rooms`.
        meaning: One sentence, such as "The hotel has no free room on these dates.".
        error: The class with which the code is raised, which determines the status and the advice. Or a status and
            advice of its own, such as `(402, "Top up your balance.")`. For `InvalidRequestError`, the page explains
            both statuses: 422 for an error with `fields`, and 400 for one without.
        alternative: The same for a code that is also raised with a second class.
    """
    kinds = (error, alternative) if alternative else (error,)
    advice = [
        ErrorHandlingAdvice(*kind) if isinstance(kind, tuple) else find_advice(kind)
        for kind in kinds
    ]
    if FIX_REQUEST in advice:
        advice.insert(advice.index(FIX_REQUEST), FIX_FIELDS)
    PROBLEM_TYPES[code] = ProblemType(meaning, *advice)


def find_advice(error_class: type[DockyardError]) -> ErrorHandlingAdvice:
    """Return the status and the advice of an error's nearest base class in `ADVICE_BY_ERROR`."""
    return next(ADVICE_BY_ERROR[base] for base in error_class.__mro__ if base in ADVICE_BY_ERROR)
