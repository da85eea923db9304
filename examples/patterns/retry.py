"""Retries with exponential backoff on a plain httpx client. Run it with `python examples/patterns/retry.py`."""

import asyncio
import time

import httpx
import tenacity

from dockyard.resilience import ResilientTransport

STATUSES = [503, 502, 503, 201]
attempted_at: list[float] = []


def busy_provider(request: httpx.Request) -> httpx.Response:
    """Stand in for a payment provider that fails three times."""
    status = STATUSES[len(attempted_at)]
    attempted_at.append(time.monotonic())

    elapsed_seconds = attempted_at[-1] - attempted_at[0]
    print(f"{elapsed_seconds:.2f} s  attempt {len(attempted_at)} gets {status}")
    return httpx.Response(status)


async def main() -> None:
    # It retries transport errors, 408, 425, 429 and 5xx. For a real API, leave out the `MockTransport`.
    transport = ResilientTransport(
        "provider",
        httpx.MockTransport(busy_provider),
        max_attempts=4,
        backoff=tenacity.wait_random_exponential(multiplier=0.05, max=1),
    )
    url = "https://provider.example"

    async with httpx.AsyncClient(base_url=url, transport=transport, timeout=1) as provider:
        # A POST that failed may have charged the card, so it is repeated only if it has an idempotency key.
        headers = {"Idempotency-Key": "order-1"}
        response = await provider.post("/charges", json={"cents": 4999}, headers=headers)

    # This is the last response, even a 503. After a timeout or with an open breaker, it is an `httpx.TransportError`.
    print(f"the caller gets {response.status_code}")


if __name__ == "__main__":
    asyncio.run(main())
