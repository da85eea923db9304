"""Backpressure: while shipping is too far behind, new orders get 429 and `Retry-After` and do not join the backlog."""

from fastapi import Depends, Security
from pydantic import BaseModel, Field

from dockyard import IdempotencyKey, Service, Topic, Transaction, authenticate
from dockyard.resilience import admit


class OrderPlaced(BaseModel):
    sku: str = Field(max_length=64)


# Each service normally has its own package and database. They share only the topic and its events.
order = Service("order")
shipping = Service("shipping")

ORDERS = Topic("orders", events=[OrderPlaced], publishers=["order"], subscribers=["shipping"])
order.publishes(ORDERS)

order.admission_control(
    # The limit is on the age of the events that shipping has not handled, not on their number.
    max_lag_seconds={(ORDERS, "shipping"): 60},
    # Keep this well above the time that a healthy request takes. The default is 2.5.
    max_latency_seconds=5,
)


@order.command()
async def place_order(tx: Transaction, event: OrderPlaced) -> None:
    tx.publish(ORDERS, event, key=tx.new_id("order"))


# Only routes with `admit` are refused. Put it on those that add work, and not on reads or cancellations.
@order.app.post("/orders", status_code=202, dependencies=[Security(authenticate), Depends(admit)])
async def post_order(body: OrderPlaced, key: IdempotencyKey) -> None:
    await place_order(body, key=key)


@shipping.subscribe(ORDERS, OrderPlaced)
async def ship(tx: Transaction, event: OrderPlaced) -> None:
    """Create the shipment. When this catches up, orders are accepted again."""
