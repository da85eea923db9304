"""The interface of a store for carts."""

from collections.abc import Callable
from enum import StrEnum
from typing import NamedTuple, Protocol

from cart.domain import Cart
from dockyard import ConflictError, Transaction

# The summary of an expired cart is kept for this many times `cart_retention_days` after the last edit.
SUMMARY_RETENTION_FACTOR = 12


class CartKey(NamedTuple):
    """The identity of a cart. Each customer has their own cart ids, so no request can name another customer's cart."""

    customer_id: str
    cart_id: str


class Consistency(StrEnum):
    """The number of replicas that must respond to a read or a write."""

    ONE = "one"
    QUORUM = "quorum"
    ALL = "all"


class CartStore(Protocol):
    """A store for carts in which no update overwrites a concurrent one.

    A cart that is not updated for `cart_retention_days` expires: the store keeps only `Cart.summarise`, and returns
    `Cart.expire`.

    All methods raise `UnavailableError` or `InDoubtError` if too few replicas respond. It is safe to repeat them.

    Attributes:
        is_replicated: False if the store has one copy of a cart, and ignores `consistency`.
    """

    is_replicated: bool

    async def load(self, key: CartKey, consistency: Consistency) -> Cart:
        """Return the merge of the saved versions of a cart, or an empty cart."""

    async def update(
        self, key: CartKey, change: Callable[[Cart], Cart], consistency: Consistency
    ) -> Cart:
        """Store and return `change(cart)`, which must include all of `cart`. Store nothing if `change` raises an error.

        In a replicated store, concurrent updates may not see each other. Their results are merged.

        Raises:
            ConflictError: If the cart is new or has expired, and the customer has `max_carts_per_customer` others
                that are neither ordered nor expired.
        """

    async def delete_customer(self, tx: Transaction, customer_id: str) -> None:
        """Delete all carts of a customer from all replicas, including the summaries of expired ones.

        A store in the service's own database deletes them in `tx`.
        """


def check_cart_count(count: int, max_count: int) -> None:
    """Raise `ConflictError` if a customer with `count` carts may not start another one."""
    if count >= max_count:
        message = f"a customer can have at most {max_count} carts; use or order one of them, or wait until one expires"
        raise ConflictError(message, code="too-many-carts")
