"""Backpressure: the backlogs whose lag makes `order.limits.admission` refuse new orders."""

from shop.topics import CHECKOUTS

# Maximum lag per component before backpressure rejects new orders. A checkout takes a second or two unless a
# participant is unavailable. Messages are retained until consumed: at 500 orders per second, five minutes of them are a
# few hundred megabytes.
STALL_SECONDS_MAX, MESSAGE_LAG_SECONDS_MAX = 8.0, 300.0
LAG_SECONDS_MAX = {
    **{f"stalled sagas {saga}": STALL_SECONDS_MAX for saga in ("checkout", "checkout-tcc", "checkout-twophase")},
    "outbox": MESSAGE_LAG_SECONDS_MAX,
    # The export to Kafka is not listed, because orders must continue during an outage of Kafka.
    "consumer shipping-orders": MESSAGE_LAG_SECONDS_MAX,
    **{f"consumer {subscriber}-{CHECKOUTS.name}": MESSAGE_LAG_SECONDS_MAX for subscriber in CHECKOUTS.subscribers},
}
