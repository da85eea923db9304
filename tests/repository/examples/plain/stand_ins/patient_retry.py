"""The application of `retry.py`, with timeouts that a busy machine cannot exceed."""

import httpx

import retry

NEVER_SECONDS = 3600

retry.DEADLINE_SECONDS = NEVER_SECONDS
retry.payment.timeout = httpx.Timeout(NEVER_SECONDS)

app = retry.app
