"""The topic through which an erasure reaches the carts, so that the order service need not call the cart service."""

from dataclasses import dataclass

from dockyard import Topic


@dataclass(frozen=True)
class CartErasureRequested:
    """A request to delete all carts of a customer. The key is the id of the saga that waits for it."""

    customer_id: str


@dataclass(frozen=True)
class CartsErased:
    """The response to `CartErasureRequested`, with the same key."""


ERASURES = Topic(
    "erasures",
    events=[CartErasureRequested, CartsErased],
    publishers={"order": [CartErasureRequested], "cart": [CartsErased]},
    subscribers=["cart", "order"],
)
