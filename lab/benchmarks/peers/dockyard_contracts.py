"""The actions of the benchmark's Dockyard services, and the route that places an order."""

from dataclasses import dataclass

from fastapi import Security

from dockyard import Action, IdempotencyKey, Saga, Service, anonymous
from lab.benchmarks.peers.checkout_steps import CONFIRMED, REJECTED

WAIT_TIMEOUT_SECONDS = 60
STATUS_BY_SAGA_STATE = {"completed": CONFIRMED, "compensated": REJECTED}


@dataclass(frozen=True)
class Order:
    number: int


# A compensation receives its action's result, so those actions return the order.
RESERVE = Action("steps", "reserve", request=Order, result=Order)
AUTHORIZE = Action("steps", "authorize", request=Order, result=Order)
SHIP = Action("steps", "ship", request=Order)
CONFIRM = Action("steps", "confirm", request=Order)


def serve_checkout(service: Service, checkout: Saga[Order]) -> None:
    """Add the route that runs the saga. Requests are deduplicated by their `Idempotency-Key` header."""
    sagas = service.coordinator(checkout)

    # The other engines authenticate no request, and the benchmark compares the same work.
    @service.app.post("/orders", dependencies=[Security(anonymous)])
    async def place_order(order: Order, key: IdempotencyKey) -> str:
        status = await sagas.run(checkout, order, key=key, wait_seconds=WAIT_TIMEOUT_SECONDS)
        return STATUS_BY_SAGA_STATE[status.state]
