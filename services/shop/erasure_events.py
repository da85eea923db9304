"""The events with which the order service has a customer's carts erased, so that it need not call the cart service."""

from dataclasses import dataclass


@dataclass(frozen=True)
class CartErasureRequested:
    """A request to delete all carts of a customer. The key is the id of the saga that waits for it."""

    customer_id: str


@dataclass(frozen=True)
class CartsErased:
    """The response to `CartErasureRequested`, with the same key."""
