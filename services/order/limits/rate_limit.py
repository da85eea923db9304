"""Rate limiting: each customer may place only so many orders in a given time.

A customer can use the whole quota at once, and regains it steadily: a guest gets one order back every six seconds. The
counts are in Redis, so all replicas share them. While Redis is down, each replica counts by itself.

An order over the quota stores nothing. A gRPC client gets `RESOURCE_EXHAUSTED`, and a REST client gets:

    HTTP/1.1 429 Too Many Requests
    Retry-After: 6
    RateLimit-Policy: "guest-orders";q=5;w=30
    RateLimit: "guest-orders";a=0;w=6

    {"status": 429, "code": "rate-limited", ...}

This protects the shop from one greedy client. `backpressure.py` protects it from many polite ones.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractAsyncContextManager

from dockyard.auth import current_caller
from dockyard.resilience import RateLimitPolicy
from order.service import service
from shop.scopes import GUEST

# A guest may place 5 orders in 30 seconds. Any other customer may by default place 100 in 10 seconds.
GUEST_RATE = RateLimitPolicy("guest-orders", 5, 30)
RATE_LIMIT_WINDOW_SECONDS = 10


def use_order_quota(
    is_replay: Callable[[], Awaitable[object]],
) -> AbstractAsyncContextManager[Mapping[str, str]]:
    """Count the order that a block places against the caller's quota, and give the block the `RateLimit` headers.

    `POST /v1/orders` and the gRPC method `PlaceOrder` both place a valid order inside it, so they share one quota:

        async with use_order_quota(is_replay=lambda: find_placed_order(key)) as quota_headers:
            await ordering.place(...)

    Args:
        is_replay: Returns a true value if the request repeats a stored order. Such a retry passes even without quota,
            so that the client learns that its order exists. The look-ups stop at ten times the quota.

    Raises:
        OverloadedError: If the caller has no quota left. The block does not run, and the client gets the 429.
    """
    caller = current_caller()
    if caller.has_scope(GUEST):
        rate = GUEST_RATE
    else:
        max_orders = service.settings.rate_limit_orders_per_10s
        rate = RateLimitPolicy("orders", max_orders, RATE_LIMIT_WINDOW_SECONDS)

    return service.rate_limited(rate, key=caller.id, is_replay=is_replay)
