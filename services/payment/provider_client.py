"""Retry with backoff, and a circuit breaker: the HTTP client of the payment provider.

The client retries a timeout, a lost connection, and the statuses 408, 425, 429 and 5xx. It never retries a declined
card. If many calls fail, the breaker opens, and a charge fails at once instead of waiting for its timeout.

An open breaker does not reject an order. The order stays pending and keeps its stock, while its saga repeats the step
`charge`, about every two seconds. If the provider is still down after ten minutes, the saga returns the stock and
rejects the order, but it must first settle a charge that may have reached the provider. The other coordination modes
give up sooner. Refunds, captures and voids bypass the breaker, because they finish earlier work.

`provider.py` builds the requests, and decides what each response means.
"""

import httpx
import tenacity

from dockyard import ServiceContext
from dockyard.resilience import BREAKER_KEY, BreakerConfig

# The timeout of one attempt is short, because a customer is waiting. The setting `PSP_TIMEOUT_SECONDS` can change it.
DEFAULT_TIMEOUT_SECONDS = 3.0
CONNECT_TIMEOUT_SECONDS = 1.0

# In an outage, calls get fewer attempts. They share a budget of three retries a second, or of one for ten calls.
MAX_ATTEMPTS = 4
# The delays are up to 0.05, 0.1 and 0.2 seconds. They are random (jitter), so that the calls that have failed together
# do not retry together. A response's `Retry-After` is obeyed too. For a charge, the saga does that waiting.
BACKOFF = tenacity.wait_random_exponential(multiplier=0.05, max=1)

# Each process has its own breaker. All attempts of a call count once, and a declined card or a 429 is no failure.
BREAKER_CONFIG = BreakerConfig(
    # Open if the calls of ten customers fail in a row, or those of half of at least ten customers in ten seconds.
    min_calls=10,
    failure_rate=0.5,
    window_seconds=10,
    # After one second, let a trial call through (half-open). The breaker closes if it succeeds, and else opens again.
    open_seconds=1,
)

# A charge response has about 200 bytes, and a problem response about 300.
MAX_RESPONSE_BYTES = 64 * 1024


def create_client(
    context: ServiceContext, *, api_key: str, timeout_seconds: float, max_calls: int
) -> httpx.AsyncClient:
    """Create the one client that all calls of this process share, so that they share its breaker."""
    connect_timeout_seconds = min(CONNECT_TIMEOUT_SECONDS, timeout_seconds / 2)

    return context.http_client(
        "psp",
        timeout=httpx.Timeout(timeout_seconds, connect=connect_timeout_seconds),
        max_attempts=MAX_ATTEMPTS,
        backoff=BACKOFF,
        # The limit for all attempts and delays together. A saga's step has a shorter one: five seconds for a charge.
        deadline_seconds=MAX_ATTEMPTS * timeout_seconds,
        breaker=BREAKER_CONFIG,
        # A bulkhead: a provider that hangs can hold only this many calls.
        max_calls=max_calls,
        max_response_bytes=MAX_RESPONSE_BYTES,
        headers={
            "Content-Type": "application/json",
            "Accept-Encoding": "identity",
            "X-API-Key": api_key,
        },
    )


async def send(
    client: httpx.AsyncClient,
    method: str,
    url: httpx.URL | str,
    *,
    content: bytes,
    idempotency_key: str,
    customer_id: str,
) -> httpx.Response:
    """Send a request with retries, and return the last response, whatever its status.

    Raises:
        UnavailableError: If no attempt had an effect. While the breaker is open, its code is `breaker-open`.
        InDoubtError: If there is no response, and an attempt may have had an effect.
    """
    # An attempt that has timed out may have charged the card. The provider recognises the retry by its key, and
    # charges only once. A GET needs no key.
    headers = {"Idempotency-Key": idempotency_key} if idempotency_key else None

    # The breaker counts customers, not calls: a faulty card fails one customer, whereas an outage fails all.
    extensions = {BREAKER_KEY: customer_id}

    return await client.request(
        method, url, content=content, headers=headers, extensions=extensions
    )
