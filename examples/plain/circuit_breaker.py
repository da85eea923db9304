"""Circuit breaker: an order service that stops calling a payment provider while it is down.

After three failures in a row, pybreaker opens the breaker, and calls fail at once without being
sent. Ten seconds later the breaker is half-open, and admits one trial call. The trial's success
closes the breaker, and its failure opens the breaker again.

Left out, and what would go wrong:

- A failure rate. Any success resets the count, so a provider that fails every second call never
  opens the breaker.
- Failures by customer. Three requests with a card that makes the provider fail open the breaker
  for all customers.
- Ignoring a cancelled call. It counts as a failure. pybreaker's `exclude` would count it as a
  success, so a cancelled trial would close the breaker.
- Shared state. Each process has its own breaker, which is closed after a restart. The check for a
  running trial needs that: use a breaker in one event loop, and keep its state in memory.
- Retries (retry.py). The client must send a failed payment again. If one of its requests was in
  doubt, a later refusal does not prove that the card was not charged.
- A second card. Each order has one key, so another card gets "the key belongs to another request".
  To allow it, add a number to the key, and raise it only after the first card was declined.
"""

import asyncio
import os
from ssl import SSLError

import httpx
import pybreaker
from fastapi import FastAPI, HTTPException
from pydantic import BaseModel

TIMEOUT_SECONDS = 3.0
# Keep this above the timeout. A call that began before the breaker opened can still fail, which
# restarts the pause. If it failed after the pause, it could reopen a breaker that is half-open.
PAUSE_SECONDS = 10

# All requests share one breaker for each dependency.
breaker = pybreaker.CircuitBreaker(
    fail_max=3,
    reset_timeout=PAUSE_SECONDS,
    # By default, the call that opens the breaker raises CircuitBreakerError, although it was sent.
    throw_new_error_on_trip=False,
)


async def send_through_breaker(
    breaker: pybreaker.CircuitBreaker, client: httpx.AsyncClient, request: httpx.Request
) -> httpx.Response:
    """Send a request unless the breaker is open, and return a 2xx or a refusal (4xx, but not 408).

    Raises:
        pybreaker.CircuitBreakerError: The request was not sent.
        httpx.HTTPError, SSLError, TimeoutError: The call failed, and may have had an effect.
    """
    # The breaker is half-open only while a trial runs. pybreaker holds no lock across an `await`,
    # so it would admit every other call too.
    if breaker.current_state == pybreaker.STATE_HALF_OPEN:
        raise pybreaker.CircuitBreakerError("a trial call is running")

    # Do not put `@breaker` on an `async def`. It would count a success before the call has run.
    with breaker.calling():
        # httpx's timeout limits each read, so a response that trickles in would never fail.
        async with asyncio.timeout(TIMEOUT_SECONDS):
            response = await client.send(request)

        # Only an exception counts. A refusal, such as a declined card, is not a failure.
        if not response.is_client_error or response.status_code == 408:
            response.raise_for_status()

    return response


# One use: the order service charges a card at the provider.

provider = httpx.AsyncClient(base_url=os.getenv("PROVIDER_URL", "http://127.0.0.1:8003"))
app = FastAPI()


class Payment(BaseModel):
    card: str
    cents: int


@app.post("/orders/{order_id}/payment", status_code=204)
async def pay(order_id: int, body: Payment) -> None:
    # The provider must recognise the key (idempotency.py), or a client's retry can charge twice.
    headers = {"Idempotency-Key": f"order-{order_id}"}
    charge = {"order_id": str(order_id), "card": body.card, "cents": body.cents}
    request = provider.build_request("POST", "/charges", json=charge, headers=headers)

    try:
        response = await send_through_breaker(breaker, provider, request)
    except pybreaker.CircuitBreakerError as error:
        retry_after = {"Retry-After": str(PAUSE_SECONDS)}
        raise HTTPException(503, "not sent: the breaker is open", retry_after) from error
    except (httpx.HTTPError, SSLError, TimeoutError) as error:
        raise HTTPException(504, "in doubt: the provider has failed") from error

    if response.status_code == 429:
        raise HTTPException(503, "no effect: the provider is busy")
    if response.is_client_error:
        # Without the reason, a second card for a paid order would look like a declined card.
        raise HTTPException(409, f"rejected: {response.text or response.status_code}")
