"""The cart service's part in erasing a customer."""

from cart.handlers import store
from cart.service import service
from dockyard import Transaction
from shop.erasure_events import CartErasureRequested, CartsErased
from shop.topics import ERASURES

service.publishes(ERASURES)


@service.subscribe(ERASURES, CartErasureRequested)
async def erase_carts(tx: Transaction, event: CartErasureRequested) -> None:
    """Delete a customer's carts. The store does not use `tx`, but the deletion can be repeated."""
    await store().delete_customer(event.customer_id)
    tx.publish(ERASURES, CartsErased())
