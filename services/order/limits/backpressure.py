"""Backpressure and load shedding: the shop refuses new orders while it cannot finish those that it has accepted.

Accepting an order takes milliseconds, even while the payment provider is down. Without a limit, the unfinished orders
would pile up, and each would hold its stock. So two checks come before an order is stored:

    Check           Refuses an order while               Error code      Retry-After
    Backpressure    accepted work has waited too long    backpressure    That work's age, up to 60 s
    Load shedding   too many orders are in flight        overloaded      1 s

A REST client gets `429 Too Many Requests` with that code and header, and a gRPC client gets `RESOURCE_EXHAUSTED`.
Nothing is stored, so the client can safely retry. Accepted orders and cancellations continue, and the shop accepts
orders again as soon as it has caught up.
"""

from collections.abc import Awaitable, Callable

from order.checkout.modes import CHECKOUT_TOPICS
from order.checkout.parts import CHECKOUT_SAGAS
from order.service import service
from shop.topics import ORDERS

# A checkout takes a second or two unless a participant is unavailable.
MAX_STALL_SECONDS = 8.0
# Events are kept until they are consumed. At 500 orders per second, five minutes of them are a few hundred megabytes.
MAX_EVENT_LAG_SECONDS = 300.0
# More than the five unfinished orders that a customer may have by default, so that one customer cannot close the shop.
MIN_CONCURRENCY = 8


def list_backlogs() -> dict[object, float]:
    """Return each backlog, with the age in seconds above which new orders are refused."""
    max_lag_seconds: dict[object, float] = {}

    # The unfinished sagas of each mode. The 50 oldest do not count, so that a few slow ones do not close the shop.
    for saga in CHECKOUT_SAGAS.values():
        max_lag_seconds[saga] = MAX_STALL_SECONDS

    # The events that a subscriber has not handled, which include those of choreographed checkouts. Kafka's export is
    # left out, so that orders continue without Kafka.
    max_lag_seconds[ORDERS, "shipping"] = MAX_EVENT_LAG_SECONDS
    for topic in CHECKOUT_TOPICS:
        for subscriber in topic.subscribers:
            max_lag_seconds[topic, subscriber] = MAX_EVENT_LAG_SECONDS

    return max_lag_seconds


service.admission_control(
    "orders",
    # Backpressure.
    max_lag_seconds=list_backlogs(),
    # Load shedding. Each order in flight holds a slot. The number of slots shrinks while orders are slow, and grows
    # while they are fast. By default, a replica has 8 to 256 slots, and aims at 2 seconds for an order. An order
    # waits up to 2.5 seconds for a slot.
    min_concurrency=MIN_CONCURRENCY,
    max_concurrency=lambda: service.settings.max_orders_in_flight,
    max_latency_seconds=lambda: service.settings.order_latency_target_seconds,
    # While there is no room, refuse this route before its body is parsed, which is cheaper.
    refuse_early=["POST /v1/orders"],
    # But let a few requests on to `acquire_slot`, because they may be retries of stored orders.
    pass_replays=True,
)


async def acquire_slot(order_id: str, is_replay: Callable[[], Awaitable[object]]) -> None:
    """Apply both checks to a new order. The REST and gRPC APIs call this just before they store it.

    The order keeps its slot after the response, until its checkout ends, waits for the customer or has stalled.
    `slots.py` then frees the slot.

    Args:
        order_id: The holder of the slot.
        is_replay: Returns a true value if the request repeats a stored order. Such a retry adds no work, and passes.
            Only 20 refused requests a second are looked up, and 5 while the shop sheds load.

    Raises:
        OverloadedError: If a check refuses the order. The client gets the 429.
    """
    await service.admission.acquire(order_id, is_replay=is_replay)
