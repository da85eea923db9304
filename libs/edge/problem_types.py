"""Every type of problem that the platform answers: what it means, and what the caller may do next.

The `type` of a problem is `/problems/CODE`, and every service explains every code there: an error that one of them
raised may reach the caller through another.
"""

from collections.abc import Mapping
from dataclasses import dataclass

import grpc

from libs.kernel.errors import (
    ConflictError,
    DockyardError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    LockTimeoutError,
    NotFoundError,
    OverloadedError,
    RejectedError,
    RequestInProgressError,
    UnavailableError,
)


@dataclass(frozen=True, slots=True)
class ClientAdvice:
    """What the caller may do next when a problem comes with this status."""

    status: int
    next_step: str


@dataclass(frozen=True, slots=True)
class ProblemType:
    """`also` is for a code that comes with a second status, or means a second thing to the caller."""

    meaning: str
    advice: ClientAdvice
    alternative: ClientAdvice | None = None

    @property
    def all_advice(self) -> tuple[ClientAdvice, ...]:
        return (self.advice,) if self.alternative is None else (self.advice, self.alternative)


FIX_REQUEST = ClientAdvice(400, "Correct the request, then send it again. The same request is always refused.")
USE_OTHER_CARD = ClientAdvice(402, "Nothing was charged. Use another card, under a new Idempotency-Key.")
CHECK_URL = ClientAdvice(404, "Check the address and the id. Repeating the request does not help.")
USE_OTHER_METHOD = ClientAdvice(405, "Use one of the methods that the Allow header names.")
SEND_FASTER = ClientAdvice(
    408, "Send the whole request again without pausing, under the same Idempotency-Key if it has one."
)
RELOAD_STATE = ClientAdvice(409, "Read the current state, then decide whether you still want it.")
RETRY_SAME_KEY = ClientAdvice(
    409, "Send the same request again in a moment, under the same key: it gets the first one's answer."
)
DO_NOT_RETRY = ClientAdvice(409, "The answer stays no. Give this request up, and undo what you did for its sake.")
SEND_LESS = ClientAdvice(413, "Send less at once.")
SEND_JSON = ClientAdvice(415, "Send the body as application/json, and say so in Content-Type.")
SEND_FEWER_HEADERS = ClientAdvice(431, "Send fewer or shorter headers, or a shorter address.")
FIX_FIELDS = ClientAdvice(422, "Correct the fields that `errors` names or `detail` describes, then send it again.")
USE_NEW_KEY = ClientAdvice(422, "Use a new Idempotency-Key for a new request, or repeat the first one unchanged.")
SLOW_DOWN = ClientAdvice(
    429,
    "This try did nothing; an earlier one under the same key may have. Send the same request again after the seconds in"
    " Retry-After.",
)
REPORT_BUG = ClientAdvice(
    500, "This is a bug. Tell the operator the trace_id. Whether anything happened is not known: look first."
)
RETRY = ClientAdvice(503, "Nothing happened. Send the same request again after the seconds in Retry-After.")
CHECK_OUTCOME = ClientAdvice(
    504, "It may have happened. Look whether it did, or repeat it under the same Idempotency-Key."
)

# The nearest class counts, as for the status.
ADVICE_BY_ERROR: Mapping[type[DockyardError], ClientAdvice] = {
    InvalidRequestError: FIX_REQUEST,
    NotFoundError: CHECK_URL,
    ConflictError: RELOAD_STATE,
    RequestInProgressError: RETRY_SAME_KEY,
    IdempotencyKeyReusedError: USE_NEW_KEY,
    RejectedError: DO_NOT_RETRY,
    UnavailableError: RETRY,
    OverloadedError: SLOW_DOWN,
    LockTimeoutError: RETRY,
    InDoubtError: CHECK_OUTCOME,
    DockyardError: REPORT_BUG,
}

_REQUEST_PROBLEMS: Mapping[str, ProblemType] = {
    "body-too-large": ProblemType("The body is larger than any request needs to be.", SEND_LESS),
    "malformed-body": ProblemType("The body is not what its Content-Type says.", FIX_REQUEST),
    "headers-too-large": ProblemType("The headers are larger than any request needs them.", SEND_FEWER_HEADERS),
    "http-rejected": ProblemType("HTTP itself refuses the request; the status says why.", FIX_REQUEST),
    "idempotency-key-invalid": ProblemType("An Idempotency-Key is 1 to 255 visible characters.", FIX_REQUEST),
    "idempotency-key-missing": ProblemType(
        "This request changes something: give it a header such as `Idempotency-Key: order-17`, a new one for each.",
        FIX_REQUEST,
    ),
    "idempotency-key-reused": ProblemType("The Idempotency-Key was used before, with another request.", USE_NEW_KEY),
    "invalid-request": ProblemType("Fields are missing, unknown or out of range.", FIX_FIELDS, FIX_REQUEST),
    "media-type-not-supported": ProblemType("The body is of a type that is not read here.", SEND_JSON),
    "method-not-allowed": ProblemType("The address exists, but not for this method.", USE_OTHER_METHOD),
    "no-such-path": ProblemType("Nothing is at this address. A slash at the end makes another address.", CHECK_URL),
    "not-found": ProblemType("There is nothing with this id.", CHECK_URL),
    "page-token-invalid": ProblemType("The page_token is not one that an earlier page gave out.", FIX_REQUEST),
    "position-invalid": ProblemType("The position to read after is not one that a write gave out.", FIX_REQUEST),
    "request-timeout": ProblemType("The request body did not arrive in time.", SEND_FASTER),
    "malformed-request": ProblemType("The request has both Content-Length and Transfer-Encoding.", FIX_REQUEST),
}

_STATE_PROBLEMS: Mapping[str, ProblemType] = {
    "conflict": ProblemType("The current state does not allow it.", RELOAD_STATE),
    "rejected": ProblemType("A rule of the business says no.", DO_NOT_RETRY),
    "request-in-progress": ProblemType("The same request is still being worked on.", RETRY_SAME_KEY, CHECK_OUTCOME),
    "hold-not-found": ProblemType("There is nothing held or prepared under this key to confirm.", DO_NOT_RETRY),
    "transaction-expired": ProblemType(
        "The transaction is older than the service's idempotency records.", DO_NOT_RETRY
    ),
    "already-compensated": ProblemType("It was taken back before it was done, so it is never done.", DO_NOT_RETRY),
}

_ORDER_PROBLEMS: Mapping[str, ProblemType] = {
    "abandoned": ProblemType(
        "Nobody goes on with the order's checkout, nor takes it back: tell an operator.", RELOAD_STATE
    ),
    "already-rejected": ProblemType("The order was rejected: there is nothing to cancel.", RELOAD_STATE),
    "already-shipped": ProblemType("The parcel has left: the order cannot be cancelled any more.", RELOAD_STATE),
    "cancel-requested": ProblemType("The customer asked to cancel before the order was confirmed.", DO_NOT_RETRY),
    "checkout-timed-out": ProblemType(
        "The services did not finish the checkout in time; it was given up.", DO_NOT_RETRY
    ),
    "hold-expired": ProblemType("A service waited too long for the decision, so the order was given up.", DO_NOT_RETRY),
    "mixed-currencies": ProblemType("The products of one order are priced in more than one currency.", DO_NOT_RETRY),
    "naive-not-allowed": ProblemType("Naive checkouts lose money and are switched off here.", FIX_REQUEST),
    "order-cancelled": ProblemType("The order is cancelled.", RELOAD_STATE, DO_NOT_RETRY),
    "order-confirmed": ProblemType("The order is confirmed.", RELOAD_STATE, DO_NOT_RETRY),
    "order-pending": ProblemType("The order is not decided yet.", RELOAD_STATE, DO_NOT_RETRY),
    "order-rejected": ProblemType("The order is rejected.", RELOAD_STATE, DO_NOT_RETRY),
    "order-shipped": ProblemType("The order's parcel has left.", RELOAD_STATE, DO_NOT_RETRY),
    "total-too-large": ProblemType("The order costs more than can be charged at once.", DO_NOT_RETRY),
}

_INVENTORY_AND_SHIPPING_PROBLEMS: Mapping[str, ProblemType] = {
    "already-dispatched": ProblemType("The parcel has left: its booking cannot be cancelled.", DO_NOT_RETRY),
    "no-capacity": ProblemType("No carrier has room for this zone on the days that can be booked.", DO_NOT_RETRY),
    "not-released": ProblemType("The shipment waits for its order to be confirmed.", RELOAD_STATE),
    "out-of-stock": ProblemType("Less is on hand than was asked for; `details` has the product.", DO_NOT_RETRY),
    "products-contended": ProblemType("Somebody else is adding the same products.", RETRY),
    "stock-overflow": ProblemType("More of the product than we can count would have been received.", DO_NOT_RETRY),
    "unknown-product": ProblemType("The catalogue has no such product.", DO_NOT_RETRY),
    "zone-not-served": ProblemType("No carrier delivers to this zone.", DO_NOT_RETRY),
}

_PAYMENT_PROBLEMS: Mapping[str, ProblemType] = {
    "card-declined": ProblemType("The card's issuer declined it.", USE_OTHER_CARD, DO_NOT_RETRY),
    "card-decryption-failed": ProblemType(
        "The card was not sealed for this payment; nothing was charged.", DO_NOT_RETRY
    ),
    "charge-authorised": ProblemType("The money is set aside, neither taken nor let go.", DO_NOT_RETRY),
    "charge-captured": ProblemType("The money was taken: it can be refunded, not voided.", DO_NOT_RETRY),
    "charge-voided": ProblemType("The charge was voided, and never charges again.", DO_NOT_RETRY),
    "insufficient-funds": ProblemType("There is not enough money on the card.", USE_OTHER_CARD, DO_NOT_RETRY),
    "not-a-charge": ProblemType("What was done under this key charged nobody.", DO_NOT_RETRY),
    "provider-response-lost": ProblemType("The card processor's answer did not arrive.", CHECK_OUTCOME),
    "provider-busy": ProblemType("The card processor takes no requests at the moment.", RETRY),
    "provider-failed": ProblemType(
        "The card processor failed, and did not say what became of the money.", CHECK_OUTCOME
    ),
    "provider-rejected": ProblemType("The card processor refuses the request, whatever the card.", DO_NOT_RETRY),
    "provider-unreachable": ProblemType("The card processor cannot be reached.", RETRY),
    "refund-too-large": ProblemType("Less is left of the charge than shall be refunded.", DO_NOT_RETRY),
    "unknown-card": ProblemType("The card processor knows no such card.", FIX_FIELDS, FIX_REQUEST),
}

_ADMIN_PROBLEMS: Mapping[str, ProblemType] = {
    "already-ended": ProblemType("The transaction has ended.", RELOAD_STATE),
    "already-compensating": ProblemType("The transaction is being taken back already.", RELOAD_STATE),
    "compensated-by-operator": ProblemType("An operator had the checkout taken back.", DO_NOT_RETRY),
    "evidence-contradicted": ProblemType(
        "A service's record says otherwise; `details` has what each of them says.", RELOAD_STATE
    ),
    "force-closed": ProblemType("An operator ended the checkout.", DO_NOT_RETRY),
    "no-coordinator": ProblemType("Nobody coordinates this checkout, so this cannot be done to it.", RELOAD_STATE),
    "not-a-checkout": ProblemType("A cancellation takes an order back already: retry, skip or end it.", RELOAD_STATE),
    "not-parked": ProblemType(
        "The transaction goes on by itself; only one that is parked needs an operator.", RELOAD_STATE
    ),
    "not-skippable": ProblemType("This step cannot be skipped; `detail` names those that can.", RELOAD_STATE),
    "checkout-not-aborted": ProblemType("The checkout was not given up: compensate it first.", RELOAD_STATE),
    "concurrent-update": ProblemType("Somebody else went on with the transaction meanwhile.", RELOAD_STATE),
    "rebuild-not-allowed": ProblemType(
        "The database does not let it be built anew; the detail says why.", RELOAD_STATE
    ),
    "rebuild-running": ProblemType("Somebody else builds this view anew, or did a moment ago.", RELOAD_STATE),
    "local-step-not-skippable": ProblemType(
        "What is left is the order's own and needs no proof: retry or end it.", RELOAD_STATE
    ),
    "pivot-not-skippable": ProblemType(
        "The transaction waits for the step that decides, which nobody can prove: retry it.", RELOAD_STATE
    ),
    "transaction-active": ProblemType("The transaction still moves: wait until it is parked.", RELOAD_STATE),
    "steps-outstanding": ProblemType(
        "Something may still have to be done or undone; `details` has what.", RELOAD_STATE
    ),
}

_INFRASTRUCTURE_PROBLEMS: Mapping[str, ProblemType] = {
    "breaker-open": ProblemType("A service that is needed failed too often, and is left alone for a while.", RETRY),
    "broker-unavailable": ProblemType("The message broker cannot be used.", RETRY),
    "database-busy": ProblemType("Somebody else keeps a row that is needed, or the database is changing.", RETRY),
    "deadline-exceeded": ProblemType("The time that the request had was over.", RETRY, CHECK_OUTCOME),
    "empty-result": ProblemType("A service answered without saying what it did.", CHECK_OUTCOME),
    "lease-lost": ProblemType("This process was silent for too long: others go on with its orders.", RETRY),
    "lease-store-unavailable": ProblemType("Who keeps the leases of processes does not answer.", RETRY),
    "history-unreadable": ProblemType("This history cannot be read here; a newer version may have written it.", RETRY),
    "in-doubt": ProblemType("Nobody knows yet whether it happened.", CHECK_OUTCOME),
    "internal": ProblemType("Something went wrong on our side.", REPORT_BUG, CHECK_OUTCOME),
    "read-model-stale": ProblemType("The list does not have the write yet that it was to be read after.", RETRY),
    "shutting-down": ProblemType("This process is about to stop.", RETRY),
    "backpressure": ProblemType("Accepted work lags too far behind, so new work is rejected.", SLOW_DOWN),
    "overloaded": ProblemType("Too much work is waiting already.", SLOW_DOWN),
    "peer-unreachable": ProblemType("A service that is needed cannot be reached.", RETRY),
    "saga-ownership-lost": ProblemType("Another process went on with the same transaction.", RELOAD_STATE),
    "stream-lost": ProblemType("The connection to a service ended before its answer.", CHECK_OUTCOME),
    "timeout": ProblemType("A service did not answer in time.", CHECK_OUTCOME),
    "rate-limited": ProblemType("The client exceeded its rate limit.", SLOW_DOWN),
    "too-many-prepared": ProblemType("Too many prepared transactions are waiting for their end.", SLOW_DOWN),
    "two-phase-not-supported": ProblemType("The database server does not allow prepared transactions.", DO_NOT_RETRY),
    "unavailable": ProblemType("Something that is needed is not available at the moment.", RETRY),
    "version-conflict": ProblemType("Somebody else changed the same order at the same moment.", RETRY),
}

# As `libs/edge/grpc_errors.py` reads a status that came without an error of ours: every other one leaves it open.
_GRPC_ADVICE: Mapping[grpc.StatusCode, ClientAdvice] = {
    grpc.StatusCode.INVALID_ARGUMENT: FIX_REQUEST,
    grpc.StatusCode.NOT_FOUND: CHECK_URL,
    grpc.StatusCode.PERMISSION_DENIED: DO_NOT_RETRY,
    grpc.StatusCode.UNAUTHENTICATED: DO_NOT_RETRY,
    grpc.StatusCode.UNIMPLEMENTED: FIX_REQUEST,
}
_GRPC_PROBLEMS: Mapping[str, ProblemType] = {
    f"grpc-{code.name.lower().replace('_', '-')}": ProblemType(
        f"A call to another service ended with {code.name} and no reason.", _GRPC_ADVICE.get(code, CHECK_OUTCOME)
    )
    for code in grpc.StatusCode
    if code is not grpc.StatusCode.OK
}

PROBLEM_TYPES: Mapping[str, ProblemType] = {
    **_REQUEST_PROBLEMS,
    **_STATE_PROBLEMS,
    **_ORDER_PROBLEMS,
    **_INVENTORY_AND_SHIPPING_PROBLEMS,
    **_PAYMENT_PROBLEMS,
    **_ADMIN_PROBLEMS,
    **_INFRASTRUCTURE_PROBLEMS,
    **_GRPC_PROBLEMS,
}
