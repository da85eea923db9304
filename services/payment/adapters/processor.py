"""The card processor over HTTP.

The client is aiohttp's: with dozens of calls under way httpx's connection pool costs more than the order (ADR 0006).
"""

from collections.abc import Mapping
from enum import Enum, auto
from urllib.parse import quote

import aiohttp
import msgspec
from opentelemetry import baggage, propagate

from libs.kernel.errors import DockyardError, InDoubt, Refused, Unavailable
from libs.runtime.proxies import proxy_for
from libs.runtime.sealing import CannotOpen, Opener, is_sealed
from services.payment.domain import Charged, Declined, GivenUp, Payment, Verdict

CREATED = frozenset({200, 201})
# What an authorisation is told whose void came first.
VOIDED = "charge-voided"
CARD_DECLINED, UNKNOWN_CARD, REQUEST_REFUSED = "card-declined", "unknown-card", "processor-refused"
CARD_UNREADABLE = "card-unreadable"
UNREACHABLE, ANSWER_LOST = "processor-unreachable", "processor-answer-lost"


class Meaning(Enum):
    """What an answer that is no charge says about the request it answers."""

    # It can never be done, whoever repeats it and whenever: so an earlier try was not done either.
    NO = auto()
    # It was not done, by a rule that an earlier try may not have met.
    NOT_THIS_TIME = auto()
    # It was not done, and may be done later.
    NOT_NOW = auto()
    # It may have been done.
    OPEN = auto()


# By the first of these that fits: status and code, status, class of status.
BY_CODE: Mapping[tuple[int, str], Meaning] = {
    # As the draft on Idempotency-Key has it: the first request is still being worked on; or the key did something else.
    (409, ""): Meaning.OPEN,
    (409, "still-running"): Meaning.OPEN,
    (422, "idempotency-key-reused"): Meaning.OPEN,
}
BY_STATUS: Mapping[int, Meaning] = {
    **dict.fromkeys((400, 402, 411, 413, 414, 415, 422, 431), Meaning.NO),
    # Not about this card: our credentials, our haste, our number of requests, the processor's own trouble.
    **dict.fromkeys((401, 407, 408, 425, 429, 503), Meaning.NOT_NOW),
}
BY_CLASS: Mapping[int, Meaning] = {4: Meaning.NOT_THIS_TIME}
# Connections that nobody used for so long are closed.
IDLE_SECONDS = 30.0
CONNECT_SECONDS_MAX = 1.0
# A charge is 200 bytes, a problem 300.
ANSWER_BYTES_MAX = 64 * 1024
# A processor that asks for more patience is asked again after this; the caller has long been told to wait.
RETRY_AFTER_SECONDS_MAX = 60.0
RETRY_AFTER_SECONDS = 0.2


class _ChargeIn(msgspec.Struct, omit_defaults=True):
    amount_minor: int
    currency: str
    card_token: str
    reference: str
    capture: bool = True


class _ReversalIn(msgspec.Struct):
    key: str
    amount_minor: int
    currency: str
    reference: str


class _RefundIn(msgspec.Struct):
    amount_minor: int


class _Answer(msgspec.Struct):
    """As much of the processor's answers as we look at: a charge, or a problem (RFC 9457)."""

    http_status: int = 0
    charge_id: str = ""
    code: str = ""
    detail: str = ""
    retry_after_seconds: float = RETRY_AFTER_SECONDS


_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(_Answer).decode


class HttpProcessor:
    """Everything under the payment's id, so that asking twice charges once.

    What was sealed for any of the `card_keys` can be read; commas between them. How many ask at once is their policy's:
    who waited here for a connection would leave in doubt what never began.
    """

    def __init__(self, url: str, card_keys: str, timeout_seconds: float, calls_in_flight_max: int) -> None:
        self._charges = f"{url.rstrip('/')}/v1/charges"
        self._voids = f"{url.rstrip('/')}/v1/voids"
        self._cards = Opener(card_keys.split(","))
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(limit=calls_in_flight_max, keepalive_timeout=IDLE_SECONDS),
            timeout=aiohttp.ClientTimeout(
                total=timeout_seconds, sock_connect=min(CONNECT_SECONDS_MAX, timeout_seconds / 2)
            ),
            # Looked up once: `trust_env=True` would do it in a thread for every request.
            proxy=proxy_for(url),
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            raise_for_status=False,
        )

    async def close(self) -> None:
        await self._session.close()

    async def charge(self, payment: Payment) -> Verdict:
        answer = await self._charge(payment, capture=True)
        return _charged(answer) or _declined(answer)

    async def authorise(self, payment: Payment) -> Verdict:
        answer = await self._charge(payment, capture=False)
        if answer.http_status == 409 and answer.code == VOIDED:
            return GivenUp()
        return _charged(answer) or _declined(answer)

    async def _charge(self, payment: Payment, *, capture: bool) -> _Answer:
        """The token is read here and nowhere else. Raises Refused for a card that cannot be read."""
        amount, token = payment.amount, self._token(payment)
        body = _ChargeIn(amount.minor_units, amount.currency, token, payment.payment_id, capture)
        answer = await self._post(self._charges, payment.payment_id, _encode(body))
        # What the processor says goes on to others, and it may repeat what it was asked.
        answer.detail = answer.detail.replace(token, "…")
        return answer

    def _token(self, payment: Payment) -> str:
        if not is_sealed(payment.card):
            return payment.card
        try:
            return self._cards.open(payment.card, payment.transaction_id)
        except CannotOpen as error:
            raise Refused(f"the card cannot be read: {error}", code=CARD_UNREADABLE) from error

    async def capture(self, payment: Payment) -> None:
        url = f"{self._charges}/{quote(payment.processor_reference, safe='')}/captures"
        answer = await self._post(url, f"{payment.payment_id}/capture", b"")
        if _charged(answer) is None:
            raise _failure(answer)

    async def void(self, payment: Payment) -> None:
        """By the authorisation's key: then it does not matter whether it has arrived."""
        amount = payment.amount
        body = _ReversalIn(payment.payment_id, amount.minor_units, amount.currency, payment.payment_id)
        answer = await self._post(self._voids, f"{payment.payment_id}/void", _encode(body))
        if _charged(answer) is None:
            raise _failure(answer)

    async def refund(self, payment: Payment) -> None:
        url = f"{self._charges}/{quote(payment.processor_reference, safe='')}/refunds"
        answer = await self._post(url, f"{payment.payment_id}/refund", _encode(_RefundIn(payment.amount.minor_units)))
        if _charged(answer) is None:
            raise _failure(answer)

    async def _post(self, url: str, key: str, body: bytes) -> _Answer:
        """The processor's answer, whatever it says. Raises Unavailable or InDoubt where there is none."""
        headers = {"Content-Type": "application/json", "Idempotency-Key": key}
        # The provider is a third party, and baggage may contain customer data.
        propagate.inject(headers, baggage.clear())
        try:
            async with self._session.post(url, data=body, headers=headers, allow_redirects=False) as response:
                return await _read(response)
        except (aiohttp.ClientConnectorError, aiohttp.ClientHttpProxyError, aiohttp.ConnectionTimeoutError) as error:
            raise Unavailable("the card processor cannot be reached", code=UNREACHABLE) from error
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise InDoubt("the card processor's answer was lost", code=ANSWER_LOST) from error


async def _read(response: aiohttp.ClientResponse) -> _Answer:
    if (response.content_length or 0) > ANSWER_BYTES_MAX:
        answer = _Answer(detail="and went on for too long")
    else:
        answer = _decoded(await response.read())
    answer.http_status = response.status
    answer.retry_after_seconds = _retry_after(response.headers.get("Retry-After", ""))
    return answer


def _decoded(body: bytes) -> _Answer:
    try:
        return _decode(body)
    except msgspec.DecodeError:
        return _Answer(detail="and something that is not JSON")


def _retry_after(header: str) -> float:
    """In seconds (RFC 9110 §10.2.3); one given as a date is read as a moment."""
    return min(float(header), RETRY_AFTER_SECONDS_MAX) if header.isdecimal() else RETRY_AFTER_SECONDS


def _charged(answer: _Answer) -> Charged | None:
    """The charge, if the answer is one."""
    return Charged(answer.charge_id) if answer.http_status in CREATED and answer.charge_id else None


def _declined(answer: _Answer) -> Declined:
    """Raises what `_failure` makes of it when the answer is something else."""
    if _meaning(answer) is not Meaning.NO:
        raise _failure(answer)
    if answer.http_status == 402 or answer.code == UNKNOWN_CARD:
        return Declined(answer.code or CARD_DECLINED, answer.detail)
    return Declined(REQUEST_REFUSED, _said(answer))


def _meaning(answer: _Answer) -> Meaning:
    status = answer.http_status
    return BY_CODE.get((status, answer.code)) or BY_STATUS.get(status) or BY_CLASS.get(status // 100) or Meaning.OPEN


def _failure(answer: _Answer) -> DockyardError:
    """Anything that is neither an answer nor a promise that nothing happened leaves it open."""
    match _meaning(answer):
        case Meaning.NO | Meaning.NOT_THIS_TIME:
            return Refused(_said(answer), code=REQUEST_REFUSED)
        case Meaning.NOT_NOW:
            return Unavailable(_said(answer), code="processor-busy", retry_after_seconds=answer.retry_after_seconds)
        case Meaning.OPEN:
            return InDoubt(_said(answer), code="processor-failed")


def _said(answer: _Answer) -> str:
    return f"the card processor answered {answer.http_status} {answer.detail}".strip()
