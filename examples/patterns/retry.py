"""Retries with exponential backoff at two levels: in the HTTP client for a brief fault, in the saga for an outage."""

from fastapi import Security
from pydantic import BaseModel, Field

from dockyard import ExternalCall, IdempotencyKey, RejectedError, RetryPolicy, Saga, SagaRun, Service, authenticate

LAMP_CENTS = 4999


class Order(BaseModel):
    lamps: int = Field(ge=1, le=100)
    card_token: str = Field(max_length=64)


service = Service("order")
checkout = Saga("checkout", input=Order)

# The client retries transport errors, 408, 425, 429 and 5xx, with backoff and jitter. `timeout` limits each attempt.
provider = service.http_client("provider", attempts_max=3, timeout=1)  # Its URL is in the setting `peers`.


# The saga retries the whole step, even after a crash. The levels multiply, so keep the client's attempts few.
# A pivot waits out an outage. Other errors count towards `attempts_max`, and then the saga is parked for an operator.
@checkout.external(pivot=True, retry=RetryPolicy(attempts_max=8, delay_seconds_max=30), http_client_only=True)
async def charge(call: ExternalCall, run: SagaRun[Order]) -> None:
    # A POST that timed out may have charged the card, so the client repeats it only if it has an idempotency key.
    # This key is the same in every attempt at both levels. A new key per attempt could charge twice.
    headers = {"Idempotency-Key": call.idempotency_key}
    body = {"card_token": run.input.card_token, "cents": run.input.lamps * LAMP_CENTS}
    response = await provider().post("/charges", json=body, headers=headers)
    if response.status_code == 402:
        raise RejectedError("the card was declined", code="card-declined")  # A rejection is final: no retry.
    response.raise_for_status()  # The client returns its last response, even a 503. Raise, so that the saga retries.


sagas = service.coordinator(checkout)


@service.app.post("/orders", dependencies=[Security(authenticate)])
async def place_order(body: Order, key: IdempotencyKey) -> dict[str, str]:
    status = await sagas.run(checkout, body, key=key, wait_seconds=10)  # If the wait ends first, the retries continue.
    return {"id": status.saga_id, "state": status.state}
