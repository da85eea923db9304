"""Retry with backoff: an order service that repeats a failed charge, and never charges twice.

tenacity sends a request up to five times within ten seconds, after random delays that grow. If a
request may have arrived, it is repeated only if that is safe, as with an idempotency key. The class
of the error tells the caller whether any attempt may have had an effect.

Left out, and what would go wrong:

- Memory between calls. An error describes one call. After an `InDoubtError`, a cancellation or a
  crash, the request stays in doubt until a call with its key succeeds, or you refund it (saga.py).
- A retry budget and a breaker (circuit_breaker.py). An API that is down gets five times the load.
- Rules for one API. It must recognise the key (idempotency.py), and a 4xx other than 408 must mean
  that the attempt had no effect. Otherwise a retry charges twice, or a charge goes unnoticed.
- A second card. Each order has one key, so another card gets "the key belongs to another request".
  To allow it, add a number to the key, and raise it only after the first card was declined.
"""

import asyncio
import os
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from ssl import SSLError

import httpx
import tenacity
from fastapi import FastAPI, HTTPException
from pydantic import BaseModel
from tenacity import stop_after_attempt, stop_before_delay

MAX_ATTEMPTS = 5
DEADLINE_SECONDS = 10.0
IDEMPOTENT_METHODS = {"GET", "HEAD", "PUT", "DELETE"}

# Up to 0.1 s, then 0.2 s, 0.4 s and so on. With fixed delays, all clients would retry together.
backoff = tenacity.wait_random_exponential(multiplier=0.1, max=2)


class CallError(Exception):
    def __init__(self, message: str, retry_after_seconds: float = 0) -> None:
        super().__init__(message)
        self.retry_after_seconds = retry_after_seconds


class RejectedError(CallError):
    """The API declined the request. Do not retry."""


class UnavailableError(CallError):
    """The request had no effect. Retry later."""


class NotSentError(UnavailableError):
    """The request had no effect, because there was no connection."""


class InDoubtError(CallError):
    """The request may have had an effect. Retry only with the same idempotency key."""


async def send_with_retries(client: httpx.AsyncClient, request: httpx.Request) -> httpx.Response:
    """Send a request whose body is not a stream. Return a 2xx response, or raise a `CallError`."""
    is_repeatable = request.method in IDEMPOTENT_METHODS or request.headers.get("Idempotency-Key")
    retried_errors = (UnavailableError, InDoubtError) if is_repeatable else (NotSentError,)
    was_in_doubt = False

    @tenacity.retry(
        retry=tenacity.retry_if_exception_type(retried_errors),
        wait=choose_delay,
        stop=stop_after_attempt(MAX_ATTEMPTS) | stop_before_delay(DEADLINE_SECONDS),
        reraise=True,
    )
    async def attempt() -> httpx.Response:
        nonlocal was_in_doubt
        try:
            return await send_once(client, request)
        except InDoubtError:
            was_in_doubt = True
            raise

    try:
        # tenacity checks the deadline only between attempts. This also ends a running attempt.
        async with asyncio.timeout(DEADLINE_SECONDS):
            return await attempt()
    except TimeoutError as error:
        raise InDoubtError("the deadline has passed") from error
    except (RejectedError, UnavailableError) as error:
        # The last attempt had no effect, but an earlier one may have charged the card.
        if was_in_doubt:
            raise InDoubtError(f"{error}, but an earlier attempt may have succeeded") from error
        raise


async def send_once(client: httpx.AsyncClient, request: httpx.Request) -> httpx.Response:
    try:
        # After a redirect, a failure to connect would not prove that nothing was sent.
        response = await client.send(request, follow_redirects=False)
    except (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout) as error:
        raise NotSentError("no connection") from error
    except (httpx.RequestError, SSLError) as error:
        raise InDoubtError("no response") from error

    if response.is_success:
        return response

    status = f"status {response.status_code}"
    if response.status_code == 429:
        raise UnavailableError(status, parse_retry_after(response))
    if response.is_client_error and response.status_code != 408:
        raise RejectedError(response.text or status)

    # Even a 503 can come from a proxy that has already passed the request on.
    raise InDoubtError(status, parse_retry_after(response))


def parse_retry_after(response: httpx.Response) -> float:
    """Return the seconds to wait. The header has a number of seconds, or a date in GMT."""
    value = response.headers.get("Retry-After", "0")
    if value.isdecimal():
        return float(value)

    try:
        date = parsedate_to_datetime(value).replace(tzinfo=UTC)
    except ValueError, OverflowError:
        return 0
    return max((date - datetime.now(UTC)).total_seconds(), 0)


def choose_delay(state: tenacity.RetryCallState) -> float:
    error = state.outcome.exception() if state.outcome else None
    assert isinstance(error, CallError)
    return error.retry_after_seconds + backoff(state)


# One use: the order service charges a card at the payment service of idempotency.py.

payment = httpx.AsyncClient(base_url=os.getenv("PAYMENT_URL", "http://127.0.0.1:8003"), timeout=3)
app = FastAPI()


class Payment(BaseModel):
    card: str
    cents: int


@app.post("/orders/{order_id}/payment", status_code=204)
async def pay(order_id: int, body: Payment) -> None:
    # The key comes from the order, so it is the same in every attempt, and also after a crash.
    headers = {"Idempotency-Key": f"order-{order_id}"}
    charge = {"order_id": str(order_id), "card": body.card, "cents": body.cents}
    request = payment.build_request("POST", "/charges", json=charge, headers=headers)

    try:
        await send_with_retries(payment, request)
    except RejectedError as error:
        raise HTTPException(409, f"rejected: {error}") from error
    except UnavailableError as error:
        raise HTTPException(503, f"no effect: {error}") from error
    except InDoubtError as error:
        raise HTTPException(504, f"in doubt: {error}") from error
