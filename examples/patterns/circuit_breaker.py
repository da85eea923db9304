"""A circuit breaker: while the carrier is failing, the checkout stops calling it and shows a fallback at once."""

from typing import Annotated

import httpx
from fastapi import Query, Security
from pydantic import BaseModel, ValidationError

from dockyard import Service, authenticate
from dockyard.resilience import BreakerConfig


class Estimate(BaseModel):
    days: int
    is_fallback: bool = False


service = Service("shipping")

# The breaker opens when half of the last minute's calls have failed, if there were at least 5. After 30 seconds it lets
# one trial call through, and closes if that succeeds. A 5xx or a timeout is a failure, but a 404 is not.
breaker = BreakerConfig(failure_rate=0.5, calls_min=5, window_seconds=60, open_seconds=30)

# Declare the client once, so that all requests of a process share its breaker. Its URL is in the setting `peers`.
carrier = service.http_client("carrier", breaker=breaker, timeout=2, attempts_max=1)


@service.app.get("/delivery-estimate", dependencies=[Security(authenticate)])
async def estimate_delivery(postcode: Annotated[str, Query(max_length=16)]) -> Estimate:
    try:
        response = await carrier().get("/estimates", params={"postcode": postcode})
        return Estimate.model_validate_json(response.raise_for_status().content)
    except (httpx.HTTPError, ValidationError):  # An open breaker raises `httpx.TransportError`, and sends nothing.
        return Estimate(days=7, is_fallback=True)  # A guess will do for an estimate, but never for a charge.
