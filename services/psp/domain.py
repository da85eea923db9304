"""How the simulated card processor misbehaves: by card token, the way the real ones' test cards do."""

import zlib
from collections.abc import Mapping
from enum import StrEnum

import msgspec

from libs.kernel.errors import (
    DockyardError,
    IdempotencyKeyReusedError,
    InvalidRequestError,
    NotFoundError,
    RejectedError,
)

# How many tries of one key fail before tok_flaky and tok_rate_limited give in.
FAILING_ATTEMPTS = 2


class SimulatedBehaviour(StrEnum):
    """What happens to a try."""

    CHARGE = "charge"
    CHARGE_SLOWLY = "charge-slowly"
    CHARGE_AND_HANG_UP = "charge-and-hang-up"
    DECLINE = "decline"
    FAIL = "fail"
    HANG_UP = "hang-up"
    RATE_LIMIT = "rate-limit"


DECLINES: Mapping[str, tuple[str, str]] = {
    "tok_declined": ("card-declined", "the issuer declined the card"),
    "tok_insufficient": ("insufficient-funds", "there is not enough money on the card"),
}
UNKNOWN_CARD = "unknown-card"


class ChargeStatus(StrEnum):
    """What became of the money: set aside, taken, or let go."""

    AUTHORISED = "authorised"
    CAPTURED = "captured"
    VOIDED = "voided"


class ChargeRequest(msgspec.Struct, frozen=True):
    """Without `capture` the money is only set aside: authorised."""

    key: str
    reference: str
    amount_minor: int
    currency: str
    card_token: str
    capture: bool = True


class Charge(msgspec.Struct, frozen=True):
    """Money that was taken, and how much of it was given back; or money that was only set aside."""

    charge_id: str
    key: str
    reference: str
    amount_minor: int
    currency: str
    refunded_minor: int
    capture: bool = True
    status: ChargeStatus = ChargeStatus.CAPTURED


class CaptureOrVoid(msgspec.Struct, frozen=True):
    """An authorisation is to be captured, or voided."""

    charge_id: str
    status: ChargeStatus


class ReversalRequest(msgspec.Struct, frozen=True):
    """Whatever was authorised under `key` is to be voided, also when it arrives later.

    It repeats what it takes back, as a reversal of ISO 8583 does, because that may never have arrived.
    """

    key: str
    reference: str
    amount_minor: int
    currency: str


class RefundRequest(msgspec.Struct, frozen=True):
    key: str
    charge_id: str
    amount_minor: int


class Refund(msgspec.Struct, frozen=True):
    key: str
    charge_id: str
    amount_minor: int


def parse_card_kind(token: str) -> str:
    """By what a card misbehaves. What follows a colon tells cards of one kind apart: `tok_ok:ada`."""
    return token.partition(":")[0]


def choose_behaviour(token: str, key: str, previous_attempts: int) -> SimulatedBehaviour:
    """What happens to a try of `key` after `tries` earlier ones. Raises Invalid for a card that does not exist."""
    kind = parse_card_kind(token)
    if kind in DECLINES:
        return SimulatedBehaviour.DECLINE
    is_first, should_fail = previous_attempts == 0, previous_attempts < FAILING_ATTEMPTS
    match kind:
        case "tok_ok":
            return SimulatedBehaviour.CHARGE
        case "tok_slow":
            # Only the first: a repeat asks for an answer that is there by then.
            return SimulatedBehaviour.CHARGE_SLOWLY if is_first else SimulatedBehaviour.CHARGE
        case "tok_lost_response":
            return SimulatedBehaviour.CHARGE_AND_HANG_UP if is_first else SimulatedBehaviour.CHARGE
        case "tok_flaky":
            return _choose_failure(key, previous_attempts) if should_fail else SimulatedBehaviour.CHARGE
        case "tok_rate_limited":
            return SimulatedBehaviour.RATE_LIMIT if should_fail else SimulatedBehaviour.CHARGE
        case _:
            raise InvalidRequestError(f"there is no card {token[:64]!r}", code=UNKNOWN_CARD)


def _choose_failure(key: str, previous_attempts: int) -> SimulatedBehaviour:
    """An honest 503 or a dropped connection; the same key always fares the same."""
    return (
        SimulatedBehaviour.FAIL if zlib.crc32(f"{key}/{previous_attempts}".encode()) % 2 else SimulatedBehaviour.HANG_UP
    )


def charge_outcome(request: ChargeRequest, stored: Charge) -> Charge | DockyardError:
    """What a key's charge answers to this request under the same key; one that was voided never charges again."""
    if not _matches_charge(request, stored):
        return IdempotencyKeyReusedError("this Idempotency-Key charged something else before")
    if stored.status is ChargeStatus.VOIDED:
        return RejectedError("this charge was voided", code="charge-voided")
    if stored.capture is not request.capture:
        return IdempotencyKeyReusedError("this Idempotency-Key charged in another way before")
    return stored


def reversal_outcome(request: ReversalRequest, stored: Charge) -> Charge | DockyardError:
    """What a key's charge answers to its reversal."""
    if not _matches_charge(request, stored):
        return IdempotencyKeyReusedError("this key charged something else")
    return capture_or_void_outcome(CaptureOrVoid(stored.charge_id, ChargeStatus.VOIDED), stored)


def _matches_charge(request: ChargeRequest | ReversalRequest, stored: Charge) -> bool:
    requested = request.reference, request.amount_minor, request.currency
    return requested == (stored.reference, stored.amount_minor, stored.currency)


def capture_or_void_outcome(request: CaptureOrVoid, stored: Charge | None) -> Charge | DockyardError:
    """What a charge that was to be captured or voided answers; it ends once, in one way."""
    if stored is None:
        return NotFoundError(f"there is no charge {request.charge_id}")
    if stored.status is not request.status:
        return RejectedError(f"this charge was {stored.status}", code=f"charge-{stored.status}")
    return stored


def refund_outcome(request: RefundRequest, stored: Refund | None, charge_exists: bool) -> Refund | DockyardError:
    """What a key's refund, if there is one, answers to this request under the same key."""
    if stored is None:
        if not charge_exists:
            return NotFoundError(f"there is no charge {request.charge_id}")
        return RejectedError("there is not that much left to refund", code="refund-too-large")
    if (stored.charge_id, stored.amount_minor) != (request.charge_id, request.amount_minor):
        return IdempotencyKeyReusedError("this Idempotency-Key refunded something else before")
    return stored
