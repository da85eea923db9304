"""The REST API of the simulated payment provider, which injects the failures that test cards select."""

import re
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any

import h11
from fastapi import APIRouter, Depends, Path, Query, Request, Response
from opentelemetry import trace
from pydantic import Field
from starlette.types import Receive, Scope, Send

from dockyard.errors import InvalidRequestError, OverloadedError, UnavailableError
from dockyard.http.app import IDEMPOTENCY_KEY_LENGTH_MAX, idempotency_key
from dockyard.http.json_bodies import RequestBody, ResponseBody, StrictJsonRoute
from dockyard.http.openapi import problem_response_spec
from dockyard.http.page_tokens import decode_page_token, encode_page_token
from dockyard.http.problem_details import problem_response
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock
from dockyard.telemetry.logs import get_logger
from dockyard.validation import IDEMPOTENCY_KEY
from psp.domain import (
    DECLINES,
    UNKNOWN_CARD,
    CaptureOrVoidRequest,
    Charge,
    ChargeRequest,
    ChargeStatus,
    Refund,
    RefundRequest,
    SimulatedBehaviour,
    VoidByKeyRequest,
    choose_behaviour,
    parse_card_kind,
)
from psp.ports import Queries
from shop.fields import CURRENCY, ID

AMOUNT_MAX = 10**15
TEXT_LENGTH_MAX = 128
# The number of idempotency keys whose attempts are counted. The least recently used key is evicted first.
TRACKED_KEYS_MAX = 100_000
RETRY_AFTER_SECONDS = 1.0

CHARGES_PATH = "/v1/charges"
VISIBLE_ASCII_PATTERN = "^[!-~]+$"
CHARGE_ID_PATTERN = re.compile(r"ch_[0-9a-f]{32}")

IdempotencyKey = Annotated[str, Depends(idempotency_key)]
Reference = Annotated[
    str,
    Field(
        min_length=1,
        max_length=TEXT_LENGTH_MAX,
        pattern=VISIBLE_ASCII_PATTERN,
        description="The merchant's id for the payment.",
        examples=["example-1"],
    ),
]
Amount = Annotated[
    int,
    Field(
        gt=0,
        le=AMOUNT_MAX,
        description="The amount in the currency's minor unit: 4999 is 49.99 EUR, but 4999 JPY.",
        examples=[4999],
    ),
]
Currency = Annotated[str, CURRENCY, Field(description="ISO 4217 currency code.", examples=["EUR"])]
ChargeId = Annotated[
    str,
    Path(
        max_length=TEXT_LENGTH_MAX,
        pattern=VISIBLE_ASCII_PATTERN,
        description="Replace the example with the `charge_id` of a charge.",
        examples=["ch_01a2b07e47337e338063262182e07f9c"],
    ),
]

log = get_logger(__name__)


class ChargeIn(RequestBody):
    """Request body to charge a card. If `capture` is false, the amount is only authorised."""

    amount_minor: Amount
    currency: Currency
    card_token: Annotated[
        str,
        ID,
        Field(
            description="A test card: `tok_ok`, `tok_declined`, or `tok_flaky` (succeeds after retries).",
            examples=["tok_ok"],
        ),
    ]
    reference: Reference
    capture: bool = Field(default=True, description="Take the money now. If false, it is only authorised.")


class RefundIn(RequestBody):
    amount_minor: Amount


class VoidByKeyIn(RequestBody):
    """Request body that identifies a card authorisation to void by its Idempotency-Key, amount and reference."""

    key: Annotated[
        str,
        IDEMPOTENCY_KEY,
        Field(description="The Idempotency-Key of the authorisation to void.", examples=["example-authorisation"]),
    ]
    amount_minor: Amount
    currency: Currency
    reference: Reference


class ChargeOut(ResponseBody):
    charge_id: str
    key: str
    reference: str
    amount_minor: int
    currency: str
    refunded_minor: int
    capture: bool
    status: ChargeStatus


class RefundOut(ResponseBody):
    key: str
    charge_id: str
    amount_minor: int


class ChargePageOut(ResponseBody):
    charges: list[ChargeOut]
    next_page_token: str


class CardDeclinedError(Exception):
    """Error raised when a charge uses a test card that the simulated provider declines."""


class DisconnectResponse(Response):
    """A response that closes the connection without a final status, as a failing network does.

    ASGI has no message for this. The server closes the connection when a response is started and not completed, and
    an interim status (RFC 9110 §15.2) starts one without telling the client any result. h11 does not even send it.
    """

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        trace.get_current_span().add_event("connection closed without a response")
        with suppress(h11.LocalProtocolError):
            await send({"type": "http.response.start", "status": 103, "headers": [(b"content-length", b"0")]})


@dataclass(frozen=True, slots=True)
class DatabaseWriteBatchers:
    """The batchers that group the simulated provider's database writes, one for each kind of request."""

    charges: Batcher[ChargeRequest, Charge]
    refunds: Batcher[RefundRequest, Refund]
    completions: Batcher[CaptureOrVoidRequest, Charge]
    reversals: Batcher[VoidByKeyRequest, Charge]


class SimulatedProvider:
    """A simulated payment provider that succeeds, fails or delays each charge according to its test card."""

    def __init__(
        self,
        batchers: DatabaseWriteBatchers,
        store: Queries,
        clock: Clock,
        slow_delay_seconds: float,
    ) -> None:
        self._batchers = batchers
        self.store = store
        self._clock = clock
        self._slow_delay_seconds = slow_delay_seconds
        self._attempts: OrderedDict[str, int] = OrderedDict()

    async def charge(self, request: ChargeRequest) -> Charge | None:
        """Charge a card, simulating the behaviour that its test token selects.

        Returns:
            The charge, or None if the connection must be closed without a response. The card may still have been
                charged.

        Raises:
            CardDeclinedError: If the test card is one that is declined.
            UnavailableError: To simulate a temporary failure.
            OverloadedError: To simulate a rate limit.
        """
        previous_attempts = self._record_attempt(request.key) if request.card_token != "tok_ok" else 0
        behaviour = choose_behaviour(request.card_token, request.key, previous_attempts)
        # A simulated failure is not an error of the simulator. The caller's span records the retry.
        trace.get_current_span().set_status(trace.StatusCode.OK)
        match behaviour:
            case SimulatedBehaviour.CHARGE:
                return await self._batchers.charges.submit(request)
            case SimulatedBehaviour.CHARGE_SLOWLY:
                await self._clock.sleep(self._slow_delay_seconds)
                return await self._batchers.charges.submit(request)
            case SimulatedBehaviour.CHARGE_AND_HANG_UP:
                charge = await self._batchers.charges.submit(request)
                log.info("psp charged the card and is dropping the response", extra={"charge_id": charge.charge_id})
                return None
            case SimulatedBehaviour.HANG_UP:
                return None
            case SimulatedBehaviour.DECLINE:
                raise CardDeclinedError
            case SimulatedBehaviour.FAIL:
                raise UnavailableError("simulated temporary failure; retry")
            case SimulatedBehaviour.RATE_LIMIT:
                raise OverloadedError("too many requests for this card", retry_after_seconds=RETRY_AFTER_SECONDS)

    async def refund(self, request: RefundRequest) -> Refund:
        return await self._batchers.refunds.submit(request)

    async def capture_or_void(self, charge_id: str, status: ChargeStatus) -> Charge:
        return await self._batchers.completions.submit(CaptureOrVoidRequest(charge_id, status))

    async def reverse(self, request: VoidByKeyRequest) -> Charge:
        return await self._batchers.reversals.submit(request)

    def _record_attempt(self, key: str) -> int:
        """Count a charge attempt for an idempotency key, and return the number of earlier attempts."""
        previous_attempts = self._attempts.pop(key, 0)
        self._attempts[key] = previous_attempts + 1
        if len(self._attempts) > TRACKED_KEYS_MAX:
            self._attempts.popitem(last=False)
        return previous_attempts


def create_router(provider: SimulatedProvider) -> APIRouter:
    routes = APIRouter(prefix="/v1", tags=["payment provider"], route_class=StrictJsonRoute)

    decline_responses: dict[int | str, dict[str, Any]] = {402: problem_response_spec(402)}

    @routes.post("/charges", status_code=201, response_model=ChargeOut, responses=decline_responses)
    async def charge(request: Request, body: ChargeIn, key: IdempotencyKey) -> ChargeOut | Response:
        """Charge a card or authorise an amount, once per Idempotency-Key.

        Normally only the payment service calls this. `dockyard audit` reports any other charge as `orphan-charge`.
        """
        charge_request = ChargeRequest(
            key, body.reference, body.amount_minor, body.currency, body.card_token, body.capture
        )
        try:
            result = await provider.charge(charge_request)
        except CardDeclinedError:
            return problem_response(402, *DECLINES[parse_card_kind(body.card_token)], request.scope)
        except InvalidRequestError as error:
            if error.code != UNKNOWN_CARD:
                raise
            return problem_response(422, error.code, error.message, request.scope)
        return DisconnectResponse() if result is None else ChargeOut.model_validate(result)

    @routes.post("/charges/{charge_id}/refunds", status_code=201)
    async def refund(body: RefundIn, charge_id: ChargeId, key: IdempotencyKey) -> RefundOut:
        """Refund all or part of a captured charge, once per Idempotency-Key."""
        return RefundOut.model_validate(await provider.refund(RefundRequest(key, charge_id, body.amount_minor)))

    @routes.post("/charges/{charge_id}/captures", status_code=201)
    async def capture(charge_id: ChargeId) -> ChargeOut:
        """Capture an authorised charge. Repeating the request has no further effect."""
        return ChargeOut.model_validate(await provider.capture_or_void(charge_id, ChargeStatus.CAPTURED))

    @routes.post("/charges/{charge_id}/voids", status_code=201)
    async def void(charge_id: ChargeId) -> ChargeOut:
        """Void an authorised charge, releasing the reserved money."""
        return ChargeOut.model_validate(await provider.capture_or_void(charge_id, ChargeStatus.VOIDED))

    @routes.post("/voids", status_code=201)
    async def reverse(body: VoidByKeyIn) -> ChargeOut:
        """Void an authorisation by its Idempotency-Key, even if the authorisation has not arrived yet."""
        reversal = VoidByKeyRequest(body.key, body.reference, body.amount_minor, body.currency)
        return ChargeOut.model_validate(await provider.reverse(reversal))

    @routes.get("/charges")
    async def list_charges(
        reference: Annotated[str, Query(max_length=TEXT_LENGTH_MAX, pattern="^[!-~]*$")] = "",
        key: Annotated[str, Query(max_length=IDEMPOTENCY_KEY_LENGTH_MAX, pattern="^[!-~]*$")] = "",
        page_size: Annotated[int, Query(ge=1, le=1000)] = 100,
        page_token: Annotated[str, Query(max_length=200)] = "",
    ) -> ChargePageOut:
        """List charges with their status, optionally filtered by merchant reference or Idempotency-Key."""
        if key:
            return ChargePageOut(
                charges=ChargeOut.from_objects(await provider.store.find_by_key(key)), next_page_token=""
            )
        after = decode_page_token(page_token, CHARGES_PATH, reference, is_key=_is_charge_id)
        charges, next_cursor = await provider.store.list_charges(reference, after, page_size)
        return ChargePageOut(
            charges=ChargeOut.from_objects(charges),
            next_page_token=encode_page_token(next_cursor, CHARGES_PATH, reference),
        )

    return routes


def _is_charge_id(text: str) -> bool:
    return CHARGE_ID_PATTERN.fullmatch(text) is not None
