"""Every type of problem that the platform answers: what it means, and what the caller may do next.

The `type` of a problem is `/problems/CODE`, and every service explains every code there: an error that one of them
raised may reach the caller through another.
"""

from collections.abc import Mapping
from dataclasses import dataclass

import grpc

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
)


@dataclass(frozen=True, slots=True)
class Advice:
    """What the caller may do next when a problem comes with this status."""

    status: int
    next_step: str


@dataclass(frozen=True, slots=True)
class ProblemType:
    """`also` is for a code that comes with a second status, or means a second thing to the caller."""

    meaning: str
    advice: Advice
    also: Advice | None = None

    @property
    def all_advice(self) -> tuple[Advice, ...]:
        return (self.advice,) if self.also is None else (self.advice, self.also)


CORRECT = Advice(400, "Correct the request, then send it again. The same request is always refused.")
PAY_OTHERWISE = Advice(402, "Nothing was charged. Use another card, under a new Idempotency-Key.")
LOOK_ELSEWHERE = Advice(404, "Check the address and the id. Repeating the request does not help.")
OTHER_METHOD = Advice(405, "Use one of the methods that the Allow header names.")
SEND_FASTER = Advice(408, "Send the whole request again without pausing, under the same Idempotency-Key if it has one.")
DECIDE = Advice(409, "Read the current state, then decide whether you still want it.")
ASK_LATER = Advice(409, "Send the same request again in a moment, under the same key: it gets the first one's answer.")
GIVE_UP = Advice(409, "The answer stays no. Give this request up, and undo what you did for its sake.")
SEND_LESS = Advice(413, "Send less at once.")
OTHER_MEDIA_TYPE = Advice(415, "Send the body as application/json, and say so in Content-Type.")
SEND_FEWER_HEADERS = Advice(431, "Send fewer or shorter headers, or a shorter address.")
CORRECT_FIELDS = Advice(422, "Correct the fields that `errors` names or `detail` describes, then send it again.")
NEW_KEY = Advice(422, "Use a new Idempotency-Key for a new request, or repeat the first one unchanged.")
SLOW_DOWN = Advice(
    429,
    "This try did nothing; an earlier one under the same key may have. Send the same request again after the seconds in"
    " Retry-After.",
)
REPORT = Advice(
    500, "This is a bug. Tell the operator the trace_id. Whether anything happened is not known: look first."
)
RETRY = Advice(503, "Nothing happened. Send the same request again after the seconds in Retry-After.")
FIND_OUT = Advice(504, "It may have happened. Look whether it did, or repeat it under the same Idempotency-Key.")

# The nearest class counts, as for the status.
ADVICE: Mapping[type[DockyardError], Advice] = {
    Invalid: CORRECT,
    NotFound: LOOK_ELSEWHERE,
    Conflict: DECIDE,
    StillRunning: ASK_LATER,
    Mismatch: NEW_KEY,
    Refused: GIVE_UP,
    Unavailable: RETRY,
    Overloaded: SLOW_DOWN,
    Locked: RETRY,
    InDoubt: FIND_OUT,
    DockyardError: REPORT,
}

_REQUESTS: Mapping[str, ProblemType] = {
    "body-too-large": ProblemType("The body is larger than any request needs to be.", SEND_LESS),
    "malformed-body": ProblemType("The body is not what its Content-Type says.", CORRECT),
    "headers-too-large": ProblemType("The headers are larger than any request needs them.", SEND_FEWER_HEADERS),
    "http-rejected": ProblemType("HTTP itself refuses the request; the status says why.", CORRECT),
    "idempotency-key-invalid": ProblemType("An Idempotency-Key is 1 to 255 visible characters.", CORRECT),
    "idempotency-key-missing": ProblemType(
        "This request changes something: give it a header such as `Idempotency-Key: order-17`, a new one for each.",
        CORRECT,
    ),
    "idempotency-key-reused": ProblemType("The Idempotency-Key was used before, with another request.", NEW_KEY),
    "invalid-request": ProblemType("Fields are missing, unknown or out of range.", CORRECT_FIELDS, CORRECT),
    "media-type-not-supported": ProblemType("The body is of a type that is not read here.", OTHER_MEDIA_TYPE),
    "method-not-allowed": ProblemType("The address exists, but not for this method.", OTHER_METHOD),
    "no-such-path": ProblemType(
        "Nothing is at this address. A slash at the end makes another address.", LOOK_ELSEWHERE
    ),
    "not-found": ProblemType("There is nothing with this id.", LOOK_ELSEWHERE),
    "page-token-invalid": ProblemType("The page_token is not one that an earlier page gave out.", CORRECT),
    "position-invalid": ProblemType("The position to read after is not one that a write gave out.", CORRECT),
    "request-timeout": ProblemType("The request body did not arrive in time.", SEND_FASTER),
    "malformed-request": ProblemType("The request has both Content-Length and Transfer-Encoding.", CORRECT),
}

_STATE: Mapping[str, ProblemType] = {
    "conflict": ProblemType("The current state does not allow it.", DECIDE),
    "rejected": ProblemType("A rule of the business says no.", GIVE_UP),
    "request-in-progress": ProblemType("The same request is still being worked on.", ASK_LATER, FIND_OUT),
    "hold-not-found": ProblemType("There is nothing held or prepared under this key to confirm.", GIVE_UP),
    "transaction-expired": ProblemType("The transaction is older than the service's idempotency records.", GIVE_UP),
    "already-compensated": ProblemType("It was taken back before it was done, so it is never done.", GIVE_UP),
}

_ORDERS: Mapping[str, ProblemType] = {
    "abandoned": ProblemType("Nobody goes on with the order's checkout, nor takes it back: tell an operator.", DECIDE),
    "already-rejected": ProblemType("The order was rejected: there is nothing to cancel.", DECIDE),
    "already-shipped": ProblemType("The parcel has left: the order cannot be cancelled any more.", DECIDE),
    "cancel-requested": ProblemType("The customer asked to cancel before the order was confirmed.", GIVE_UP),
    "checkout-timed-out": ProblemType("The services did not finish the checkout in time; it was given up.", GIVE_UP),
    "hold-expired": ProblemType("A service waited too long for the decision, so the order was given up.", GIVE_UP),
    "mixed-currencies": ProblemType("The products of one order are priced in more than one currency.", GIVE_UP),
    "naive-not-allowed": ProblemType("Naive checkouts lose money and are switched off here.", CORRECT),
    "order-cancelled": ProblemType("The order is cancelled.", DECIDE, GIVE_UP),
    "order-confirmed": ProblemType("The order is confirmed.", DECIDE, GIVE_UP),
    "order-pending": ProblemType("The order is not decided yet.", DECIDE, GIVE_UP),
    "order-rejected": ProblemType("The order is rejected.", DECIDE, GIVE_UP),
    "order-shipped": ProblemType("The order's parcel has left.", DECIDE, GIVE_UP),
    "total-too-large": ProblemType("The order costs more than can be charged at once.", GIVE_UP),
}

_STOCK_AND_PARCELS: Mapping[str, ProblemType] = {
    "already-dispatched": ProblemType("The parcel has left: its booking cannot be cancelled.", GIVE_UP),
    "no-capacity": ProblemType("No carrier has room for this zone on the days that can be booked.", GIVE_UP),
    "not-released": ProblemType("The shipment waits for its order to be confirmed.", DECIDE),
    "out-of-stock": ProblemType("Less is on hand than was asked for; `details` has the product.", GIVE_UP),
    "products-contended": ProblemType("Somebody else is adding the same products.", RETRY),
    "stock-overflow": ProblemType("More of the product than we can count would have been received.", GIVE_UP),
    "unknown-product": ProblemType("The catalogue has no such product.", GIVE_UP),
    "zone-not-served": ProblemType("No carrier delivers to this zone.", GIVE_UP),
}

_MONEY: Mapping[str, ProblemType] = {
    "card-declined": ProblemType("The card's issuer declined it.", PAY_OTHERWISE, GIVE_UP),
    "card-decryption-failed": ProblemType("The card was not sealed for this payment; nothing was charged.", GIVE_UP),
    "charge-authorised": ProblemType("The money is set aside, neither taken nor let go.", GIVE_UP),
    "charge-captured": ProblemType("The money was taken: it can be refunded, not voided.", GIVE_UP),
    "charge-voided": ProblemType("The charge was voided, and never charges again.", GIVE_UP),
    "insufficient-funds": ProblemType("There is not enough money on the card.", PAY_OTHERWISE, GIVE_UP),
    "not-a-charge": ProblemType("What was done under this key charged nobody.", GIVE_UP),
    "provider-response-lost": ProblemType("The card processor's answer did not arrive.", FIND_OUT),
    "provider-busy": ProblemType("The card processor takes no requests at the moment.", RETRY),
    "provider-failed": ProblemType("The card processor failed, and did not say what became of the money.", FIND_OUT),
    "provider-rejected": ProblemType("The card processor refuses the request, whatever the card.", GIVE_UP),
    "provider-unreachable": ProblemType("The card processor cannot be reached.", RETRY),
    "refund-too-large": ProblemType("Less is left of the charge than shall be refunded.", GIVE_UP),
    "unknown-card": ProblemType("The card processor knows no such card.", CORRECT_FIELDS, CORRECT),
}

_OPERATORS: Mapping[str, ProblemType] = {
    "already-ended": ProblemType("The transaction has ended.", DECIDE),
    "already-compensating": ProblemType("The transaction is being taken back already.", DECIDE),
    "compensated-by-operator": ProblemType("An operator had the checkout taken back.", GIVE_UP),
    "evidence-contradicted": ProblemType(
        "A service's record says otherwise; `details` has what each of them says.", DECIDE
    ),
    "force-closed": ProblemType("An operator ended the checkout.", GIVE_UP),
    "no-coordinator": ProblemType("Nobody coordinates this checkout, so this cannot be done to it.", DECIDE),
    "not-a-checkout": ProblemType("A cancellation takes an order back already: retry, skip or end it.", DECIDE),
    "not-parked": ProblemType("The transaction goes on by itself; only one that is parked needs an operator.", DECIDE),
    "not-skippable": ProblemType("This step cannot be skipped; `detail` names those that can.", DECIDE),
    "checkout-not-aborted": ProblemType("The checkout was not given up: compensate it first.", DECIDE),
    "concurrent-update": ProblemType("Somebody else went on with the transaction meanwhile.", DECIDE),
    "rebuild-not-allowed": ProblemType("The database does not let it be built anew; the detail says why.", DECIDE),
    "rebuild-running": ProblemType("Somebody else builds this view anew, or did a moment ago.", DECIDE),
    "local-step-not-skippable": ProblemType(
        "What is left is the order's own and needs no proof: retry or end it.", DECIDE
    ),
    "pivot-not-skippable": ProblemType(
        "The transaction waits for the step that decides, which nobody can prove: retry it.", DECIDE
    ),
    "transaction-active": ProblemType("The transaction still moves: wait until it is parked.", DECIDE),
    "steps-outstanding": ProblemType("Something may still have to be done or undone; `details` has what.", DECIDE),
}

_FAILURES: Mapping[str, ProblemType] = {
    "breaker-open": ProblemType("A service that is needed failed too often, and is left alone for a while.", RETRY),
    "broker-unavailable": ProblemType("The message broker cannot be used.", RETRY),
    "database-busy": ProblemType("Somebody else keeps a row that is needed, or the database is changing.", RETRY),
    "deadline-exceeded": ProblemType("The time that the request had was over.", RETRY, FIND_OUT),
    "empty-result": ProblemType("A service answered without saying what it did.", FIND_OUT),
    "lease-lost": ProblemType("This process was silent for too long: others go on with its orders.", RETRY),
    "lease-store-unavailable": ProblemType("Who keeps the leases of processes does not answer.", RETRY),
    "history-unreadable": ProblemType("This history cannot be read here; a newer version may have written it.", RETRY),
    "in-doubt": ProblemType("Nobody knows yet whether it happened.", FIND_OUT),
    "internal": ProblemType("Something went wrong on our side.", REPORT, FIND_OUT),
    "read-model-stale": ProblemType("The list does not have the write yet that it was to be read after.", RETRY),
    "shutting-down": ProblemType("This process is about to stop.", RETRY),
    "backpressure": ProblemType("Accepted work lags too far behind, so new work is rejected.", SLOW_DOWN),
    "overloaded": ProblemType("Too much work is waiting already.", SLOW_DOWN),
    "peer-unreachable": ProblemType("A service that is needed cannot be reached.", RETRY),
    "saga-ownership-lost": ProblemType("Another process went on with the same transaction.", DECIDE),
    "stream-lost": ProblemType("The connection to a service ended before its answer.", FIND_OUT),
    "timeout": ProblemType("A service did not answer in time.", FIND_OUT),
    "rate-limited": ProblemType("The client exceeded its rate limit.", SLOW_DOWN),
    "too-many-prepared": ProblemType("Too many prepared transactions are waiting for their end.", SLOW_DOWN),
    "two-phase-not-supported": ProblemType("The database server does not allow prepared transactions.", GIVE_UP),
    "unavailable": ProblemType("Something that is needed is not available at the moment.", RETRY),
    "version-conflict": ProblemType("Somebody else changed the same order at the same moment.", RETRY),
}

# As `libs/edge/grpc_errors.py` reads a status that came without an error of ours: every other one leaves it open.
_GRPC_ADVICE: Mapping[grpc.StatusCode, Advice] = {
    grpc.StatusCode.INVALID_ARGUMENT: CORRECT,
    grpc.StatusCode.NOT_FOUND: LOOK_ELSEWHERE,
    grpc.StatusCode.PERMISSION_DENIED: GIVE_UP,
    grpc.StatusCode.UNAUTHENTICATED: GIVE_UP,
    grpc.StatusCode.UNIMPLEMENTED: CORRECT,
}
_GRPC: Mapping[str, ProblemType] = {
    f"grpc-{code.name.lower().replace('_', '-')}": ProblemType(
        f"A call to another service ended with {code.name} and no reason.", _GRPC_ADVICE.get(code, FIND_OUT)
    )
    for code in grpc.StatusCode
    if code is not grpc.StatusCode.OK
}

PROBLEM_TYPES: Mapping[str, ProblemType] = {
    **_REQUESTS,
    **_STATE,
    **_ORDERS,
    **_STOCK_AND_PARCELS,
    **_MONEY,
    **_OPERATORS,
    **_FAILURES,
    **_GRPC,
}
