"""The requests to the payment provider, and the table that decides what each of its responses means.

`provider_client.py` has the timeouts, the retries and the circuit breaker.
"""

import math
import secrets
from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import Enum, auto
from urllib.parse import quote

import httpx
import msgspec

from dockyard import DockyardError, InDoubtError, RejectedError, UnavailableError
from dockyard.participant import ManualActionRequiredError
from dockyard.resilience import (
    EARLIER_ATTEMPT_IN_DOUBT,
    HttpNotDeliveredError,
    retry_after_seconds,
)
from payment import provider_client
from payment.domain import (
    AUTHORISATION_VOIDED,
    CHARGE_BLOCKED,
    CONFIRMATION_CANCELLED,
    CONFIRMATION_DECLINED,
)
from shop.payment.v1.payment_pb2 import Charged

SUCCESS_STATUSES = frozenset({200, 201})
# The code of the response to an authorisation whose void arrived first.
CHARGE_VOIDED = "charge-voided"
# The status of the response to a charge that the customer must confirm.
CONFIRMATION_STATUS = 202
# A provider may store this status under the idempotency key and replay it, so that no retry learns the outcome.
REPLAYED_ERROR_STATUS = 500
CARD_DECLINED = "card-declined"
UNKNOWN_CARD = "unknown-card"
REQUEST_REJECTED = "provider-rejected"
# The declines that keep their code. Any other becomes `card-declined`, because the order service counts them by code.
DECLINE_CODES = frozenset(
    {CARD_DECLINED, UNKNOWN_CARD, "insufficient-funds", "confirmation-required"}
)
PROVIDER_UNREACHABLE = "provider-unreachable"
RESPONSE_LOST = "provider-response-lost"


class ProviderFailureKind(Enum):
    """Enum of the payment provider's unsuccessful responses: declined, rejected, unavailable or in doubt."""

    # The request can never succeed, so no earlier attempt did.
    DECLINED = auto()
    # This attempt was rejected, but an earlier one may have succeeded.
    REJECTED = auto()
    # A later attempt may succeed. Only 429 proves that this one was not processed.
    UNAVAILABLE = auto()
    IN_DOUBT = auto()


# The first table that matches decides.
CLASS_BY_CODE: Mapping[tuple[int, str], ProviderFailureKind] = {
    # From the Idempotency-Key draft: the first request is still in progress, or the key was used for another request.
    (409, ""): ProviderFailureKind.IN_DOUBT,
    (409, "request-in-progress"): ProviderFailureKind.IN_DOUBT,
    (422, "idempotency-key-reused"): ProviderFailureKind.IN_DOUBT,
}
CLASS_BY_STATUS: Mapping[int, ProviderFailureKind] = {
    **dict.fromkeys((400, 402, 411, 413, 414, 415, 422, 431), ProviderFailureKind.DECLINED),
    # These concern our credentials, our request rate or the provider's state, not the card.
    **dict.fromkeys((401, 407, 408, 425, 429, 503), ProviderFailureKind.UNAVAILABLE),
}
CLASS_BY_STATUS_RANGE: Mapping[int, ProviderFailureKind] = {4: ProviderFailureKind.REJECTED}

# The retry delay returned to this service's callers: the provider's `Retry-After` up to a limit, or a default.
MAX_RETRY_AFTER_SECONDS = 60.0
DEFAULT_RETRY_AFTER_SECONDS = 0.2


class ConfirmationRequiredError(Exception):
    """The response to a charge that the customer must confirm at `url`, within `within_seconds`."""

    def __init__(self, charge_id: str, url: str, within_seconds: float) -> None:
        super().__init__("the customer must confirm the charge")
        self.charge_id = charge_id
        self.url = url
        self.within_seconds = within_seconds


class _ChargeRequest(msgspec.Struct, omit_defaults=True):
    amount_minor: int
    currency: str
    card_token: str
    reference: str
    capture: bool = True
    may_ask_customer: bool = True


class _FoundCharge(msgspec.Struct):
    charge_id: str
    key: str
    amount_minor: int
    currency: str
    refunded_minor: int
    status: str


class _ProviderResponseBody(msgspec.Struct):
    """The fields that this service reads from the provider's charge, list of charges or problem (RFC 9457)."""

    charge_id: str = ""
    # A word in a charge, and a number in a problem.
    status: str | int = ""
    confirmation_url: str = ""
    confirm_within_seconds: float = math.inf
    charges: list[_FoundCharge] | None = None
    code: str = ""
    detail: str = ""


class _ProviderReply(msgspec.Struct):
    """The payment provider's HTTP response to the last attempt of a request, with its decoded body."""

    response: httpx.Response
    body: _ProviderResponseBody


class PaymentProvider:
    """The payment provider's API, which charges, authorises, captures, voids and refunds card payments.

    Idempotency keys are derived from the payment id, so every method can be repeated. A method retries transient
    failures until the current request's deadline. It then raises `UnavailableError` if no attempt had an effect, and
    `InDoubtError` if one may have. A rejection raises `RejectedError`, or `ManualActionRequiredError` after an attempt
    in doubt. After a 500 or such a rejection, a method first looks the charge up by its reference.

    Args:
        client: The result of `provider_client.create_client`.
        api_key: The client's API key, which is removed from the provider's error messages.
    """

    def __init__(self, client: httpx.AsyncClient, api_key: str) -> None:
        self._client = client
        self._api_key = api_key

        # Parsed once: joining a path to the base URL is about a tenth of the cost of a call.
        self._charges_url = self._client.base_url.join("v1/charges")

    async def charge(
        self,
        payment: Charged,
        token: str,
        *,
        capture: bool = True,
        may_ask_customer: bool = False,
        is_retry: bool = False,
    ) -> str:
        """Charge a card, or only authorise the amount, and return the provider's reference.

        Set `is_retry` if an earlier call may have charged the card. Only a decline is then a final rejection.

        Raises:
            ConfirmationRequiredError: If `may_ask_customer` is set and the customer is asked. Use `is_confirmed` then.
        """
        amount = payment.amount
        body = _ChargeRequest(
            amount.minor_units,
            amount.currency,
            token,
            payment.payment_id,
            capture,
            may_ask_customer,
        )

        reply = await self._send(payment, "POST", self._charges_url, payment.payment_id, body)
        if _is_approved(reply):
            return reply.body.charge_id
        if may_ask_customer and _asks_customer(reply):
            raise ConfirmationRequiredError(
                reply.body.charge_id, reply.body.confirmation_url, reply.body.confirm_within_seconds
            )

        # The detail is passed on to callers, and the provider may have echoed the token.
        reply.body.detail = reply.body.detail.replace(token, "…")
        if not capture and (reply.response.status_code, reply.body.code) == (409, CHARGE_VOIDED):
            raise RejectedError("the authorisation was already voided", code=AUTHORISATION_VOIDED)
        if _classify(reply) is ProviderFailureKind.DECLINED:
            raise _build_decline(reply)

        error = _build_error(reply, is_retry=is_retry)
        is_refused = isinstance(error, ManualActionRequiredError)
        if is_refused or reply.response.status_code == REPLAYED_ERROR_STATUS:
            return await self._find_outcome(payment, error, may_block=is_refused or is_retry)
        raise error

    async def is_confirmed(self, payment: Charged) -> bool:
        """Read whether the customer has confirmed a charge. Raises `RejectedError` if they no longer can."""
        reply = await self._send(payment, "GET", _charge_path(payment.provider_reference))
        status = reply.body.status if _is_approved(reply) else None

        match status:
            case "captured":
                return True
            case "unconfirmed":
                return False
            case "declined":
                raise RejectedError("the customer declined the payment", code=CONFIRMATION_DECLINED)
            case "voided":
                raise RejectedError(
                    "the payment was cancelled before it was confirmed", code=CONFIRMATION_CANCELLED
                )
        raise InDoubtError(_describe(reply), code="provider-failed")

    async def cancel(self, payment: Charged) -> None:
        """Cancel an unconfirmed charge, unless the customer has decided it. `is_confirmed` tells the outcome."""
        path = f"{_charge_path(payment.provider_reference)}/voids"
        await self._update_charge(
            payment, "void", path, None, lambda charge: charge.status != "unconfirmed"
        )

    async def capture(self, payment: Charged) -> None:
        path = f"{_charge_path(payment.provider_reference)}/captures"
        await self._update_charge(
            payment, "capture", path, None, lambda charge: charge.status == "captured"
        )

    async def void(self, payment: Charged) -> None:
        """Void an authorisation by its idempotency key, which works even before the authorisation arrives."""
        key = payment.payment_id
        amount = payment.amount
        body = {
            "key": key,
            "amount_minor": amount.minor_units,
            "currency": amount.currency,
            "reference": key,
        }
        await self._update_charge(
            payment, "void", "/v1/voids", body, lambda charge: charge.status == "voided"
        )

    async def refund(self, payment: Charged) -> None:
        path = f"{_charge_path(payment.provider_reference)}/refunds"
        amount = payment.amount.minor_units
        body = {"amount_minor": amount}
        await self._update_charge(
            payment, "refund", path, body, lambda charge: charge.refunded_minor == amount
        )

    async def _find_outcome(
        self, payment: Charged, error: DockyardError, *, may_block: bool
    ) -> str:
        """Return the reference of a charge in doubt that took effect. Raise `error` if its outcome stays unknown."""
        found = await self._look_up(payment, error)
        if not found and may_block:
            # Finding nothing proves nothing, because the request may still be on its way. A void by its key either
            # blocks it or comes too late, and the second lookup tells which.
            with suppress(RejectedError):
                await self.void(payment)
            found = await self._look_up(payment, error)

        match found:
            case [_FoundCharge(status="captured" | "authorised", charge_id=charge_id)]:
                return charge_id
            case [_FoundCharge(status="voided")]:
                raise RejectedError(
                    "the payment provider failed, and the charge was voided", code=CHARGE_BLOCKED
                )
            case [_FoundCharge(status="declined")]:
                raise RejectedError("the customer declined the payment", code=CONFIRMATION_DECLINED)
        raise error

    async def _update_charge(
        self,
        payment: Charged,
        operation: str,
        path: str,
        body: Mapping[str, object] | None,
        is_done: Callable[[_FoundCharge], bool],
    ) -> None:
        """Change a charge. If a retry would only get the same error, look up whether it has changed."""
        key = f"{payment.payment_id}/{operation}"
        reply = await self._send(payment, "POST", path, key, body)
        if _is_approved(reply):
            return

        error = _build_error(reply)
        may_be_replay = reply.response.status_code == REPLAYED_ERROR_STATUS
        if not may_be_replay and not isinstance(error, RejectedError | ManualActionRequiredError):
            raise error

        found = await self._look_up(payment, error)
        if any(is_done(charge) for charge in found):
            return
        if not may_be_replay:
            raise error

        # The first request may yet take effect. A new key is safe only because the provider captures, voids or refunds
        # the whole amount at most once. It would not be safe for a partial refund.
        new_key = f"{key}/{secrets.token_hex(8)}"
        reply = await self._send(payment, "POST", path, new_key, body)
        if not _is_approved(reply):
            raise error

    async def _look_up(self, payment: Charged, error: DockyardError) -> list[_FoundCharge]:
        """Return the provider's charges for a payment. Raise `error` if the lookup fails."""
        try:
            url = self._charges_url.copy_set_param("reference", payment.payment_id)
            reply = await self._send(payment, "GET", url)
        except UnavailableError, InDoubtError:
            raise error from None

        if reply.response.status_code not in SUCCESS_STATUSES or reply.body.charges is None:
            raise error

        expected = payment.payment_id, payment.amount.minor_units, payment.amount.currency
        return [
            item
            for item in reply.body.charges
            if (item.key, item.amount_minor, item.currency) == expected
        ]

    async def _send(
        self,
        payment: Charged,
        method: str,
        url: httpx.URL | str,
        key: str = "",
        body: object = None,
    ) -> _ProviderReply:
        """Send a request to the provider, with retries, and return the last response, whatever its status.

        Raises:
            UnavailableError: If there is no response and no attempt had an effect.
            InDoubtError: If there is no response and an attempt may have had an effect.
        """
        try:
            response = await provider_client.send(
                self._client,
                method,
                url,
                content=b"" if body is None else msgspec.json.encode(body),
                idempotency_key=key,
                customer_id=payment.account_id,
            )
        except httpx.RequestError as error:
            raise _translate_client_error(error) from error

        try:
            decoded = msgspec.json.decode(response.content, type=_ProviderResponseBody)
        except msgspec.DecodeError:
            decoded = _ProviderResponseBody(detail="with an unexpected body")

        # The detail is logged and passed on to callers, and some providers echo a key that they refuse.
        decoded.detail = decoded.detail.replace(self._api_key, "…")
        return _ProviderReply(response, decoded)


def _translate_client_error(error: Exception) -> DockyardError:
    """Convert an HTTP client error to an error whose code names the payment provider as the cause."""
    if not isinstance(error, DockyardError) or error.code == InDoubtError.default_code:
        return InDoubtError(str(error), code=RESPONSE_LOST)

    error_class = InDoubtError if isinstance(error, InDoubtError) else HttpNotDeliveredError
    if error.code == "peer-unreachable":
        return error_class(
            error.message, code=PROVIDER_UNREACHABLE, retry_after_seconds=error.retry_after_seconds
        )
    return error_class(
        error.message,
        code=error.code,
        details=error.details,
        retry_after_seconds=error.retry_after_seconds,
    )


def _charge_path(charge_id: str) -> str:
    return f"/v1/charges/{quote(charge_id, safe='')}"


def _asks_customer(reply: _ProviderReply) -> bool:
    """Return whether a response asks for confirmation. Clients open its URL, so it must be that of a web page."""
    has_page = reply.body.confirmation_url.startswith(("https://", "http://"))
    return (
        reply.response.status_code == CONFIRMATION_STATUS
        and has_page
        and bool(reply.body.charge_id)
    )


def _is_approved(reply: _ProviderReply) -> bool:
    return reply.response.status_code in SUCCESS_STATUSES and bool(reply.body.charge_id)


def _build_decline(reply: _ProviderReply) -> RejectedError:
    if reply.response.status_code == 402 or reply.body.code == UNKNOWN_CARD:
        code = reply.body.code if reply.body.code in DECLINE_CODES else CARD_DECLINED
        return RejectedError(reply.body.detail or "the card was declined", code=code)
    return RejectedError(_describe(reply), code=REQUEST_REJECTED)


def _classify(reply: _ProviderReply) -> ProviderFailureKind:
    status = reply.response.status_code
    response_class = CLASS_BY_CODE.get((status, reply.body.code)) or CLASS_BY_STATUS.get(status)
    return response_class or CLASS_BY_STATUS_RANGE.get(status // 100, ProviderFailureKind.IN_DOUBT)


def _build_error(reply: _ProviderReply, *, is_retry: bool = False) -> DockyardError:
    """Return the exception to raise for an unsuccessful response from the payment provider.

    The exception is an `InDoubtError` if the last attempt or an earlier one may have moved money.
    """
    in_doubt = reply.response.extensions[EARLIER_ATTEMPT_IN_DOUBT]
    match _classify(reply):
        case ProviderFailureKind.DECLINED | ProviderFailureKind.REJECTED:
            rejection_class = ManualActionRequiredError if in_doubt or is_retry else RejectedError
            return rejection_class(_describe(reply), code=REQUEST_REJECTED)
        case ProviderFailureKind.UNAVAILABLE:
            requested_seconds = retry_after_seconds(reply.response) or DEFAULT_RETRY_AFTER_SECONDS
            seconds = min(requested_seconds, MAX_RETRY_AFTER_SECONDS)

            is_throttled = reply.response.status_code == httpx.codes.TOO_MANY_REQUESTS
            error_class = HttpNotDeliveredError if is_throttled and not in_doubt else InDoubtError
            return error_class(_describe(reply), code="provider-busy", retry_after_seconds=seconds)
        case ProviderFailureKind.IN_DOUBT:
            return InDoubtError(_describe(reply), code="provider-failed")


def _describe(reply: _ProviderReply) -> str:
    return f"the payment provider returned {reply.response.status_code} {reply.body.detail}".strip()
