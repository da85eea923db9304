"""The current cart, for a client that keeps no state, such as a web page. See docs/shop/carts.md.

    cart_1 ──ordered as ord_7──▶ after-ord_7 ──ordered as ord_9──▶ after-ord_9

A checkout knows nothing of this sequence. The next request for the current cart finds it ordered, and moves on. So a
crash between the two loses nothing.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext, suppress
from functools import partial

from sqlalchemy.dialects.postgresql import insert

from cart.domain import Cart
from cart.handlers import store
from cart.models import CurrentCartRow
from cart.orders import get_order
from cart.schemas import CartOut
from cart.service import service
from cart.store import CartKey, Consistency
from dockyard import ConflictError, InDoubtError, UnavailableError
from shop.customers import current_customer_id

# How many carts a request may find ordered, one after the other.
MAX_ORDERED_CARTS = 3
# A request waits this long for the order service. A later request moves the items that it could not.
ORDER_TIMEOUT_SECONDS = 2.0

Change = Callable[[Cart], Cart]


async def get_current_cart(authorization: str) -> CartOut:
    """Return the caller's current cart."""
    row, cart = await _find_open_cart()
    return await _add_returned_items(row, cart, authorization)


async def set_item(sku: str, quantity: int, authorization: str) -> CartOut:
    """Set a product's quantity in the caller's current cart. Raises `ConflictError` if that would be too large."""
    row, cart = await _find_open_cart(partial(Cart.set_quantity, sku=sku, quantity=quantity))
    return await _add_returned_items(row, cart, authorization)


async def _add_returned_items(row: CurrentCartRow, cart: Cart, authorization: str) -> CartOut:
    """Return the current cart, with those items of earlier carts that will not be delivered."""
    if row.earlier_carts:
        with suppress(UnavailableError, InDoubtError, ConflictError, TimeoutError):
            for cart_id, has_moved_edits in row.earlier_carts.items():
                await _move_items(cart_id, authorization, has_moved_edits=has_moved_edits)

        row, cart = await _find_open_cart()

    return CartOut.of(row.cart_id, cart, stale=False)


async def _find_open_cart(change: Change | None = None) -> tuple[CurrentCartRow, Cart]:
    """Return the first cart that is not ordered, after applying `change` to it."""
    row = await _load_row()

    for _ in range(MAX_ORDERED_CARTS):
        key = CartKey(row.customer_id, row.cart_id)
        cart = await (_update(key, change) if change else store().load(key, Consistency.QUORUM))
        if not cart.order_id:
            return row, cart

        async with _lock_row() as row:
            if row.cart_id == key.cart_id:
                row.cart_id = f"after-{cart.order_id}"
                row.earlier_carts = row.earlier_carts | {key.cart_id: False}

    raise UnavailableError("the current cart keeps being ordered; repeat the request")


async def _move_items(cart_id: str, authorization: str, *, has_moved_edits: bool) -> None:
    """Give the current cart an earlier cart's edits that were not ordered, and the rest if the order is rejected."""
    key = CartKey(current_customer_id(), cart_id)
    earlier = await store().load(key, Consistency.QUORUM)
    status = ""

    # An expired cart has no items.
    if earlier.items:
        async with asyncio.timeout(ORDER_TIMEOUT_SECONDS):
            order = await get_order(earlier.order_id, authorization)

        status = order.status
        ordered = dict(earlier.items.items() & order.items.items())
        unordered = dict(earlier.items.items() - order.items.items())

        if unordered and not has_moved_edits:
            device = f"edits-{earlier.order_id}"
            await _find_open_cart(partial(Cart.add_once, device=device, items=unordered))
        if status == "rejected":
            device = f"rejected-{earlier.order_id}"
            await _find_open_cart(partial(Cart.add_once, device=device, items=ordered))

    if status == "pending" and has_moved_edits:
        return

    async with _lock_row() as row:
        carts = dict(row.earlier_carts)
        if status != "pending":
            carts.pop(cart_id, None)
        elif cart_id in carts:
            carts[cart_id] = True
        row.earlier_carts = carts


async def _update(key: CartKey, change: Change) -> Cart:
    """Change a cart, unless it is ordered."""
    # All tabs edit as one device, so their edits must not overlap. PostgreSQL's store locks the cart by itself.
    async with _lock_row() if store().is_replicated else nullcontext():
        return await store().update(
            key, lambda cart: cart if cart.order_id else change(cart), Consistency.QUORUM
        )


async def _load_row() -> CurrentCartRow:
    async with service.session() as session:
        if stored := await session.get(CurrentCartRow, current_customer_id()):
            return stored

    async with _lock_row() as row:
        return row


@asynccontextmanager
async def _lock_row() -> AsyncIterator[CurrentCartRow]:
    """Open a transaction that locks the caller's row, and creates it if necessary."""
    # The first id is new after an erasure too, because the order service still knows the keys of the erased carts.
    first_id = service.context.ids.new("cart")
    upsert = (
        insert(CurrentCartRow)
        .values(customer_id=current_customer_id(), cart_id=first_id, earlier_carts={})
        .on_conflict_do_update(
            index_elements=["customer_id"], set_={"cart_id": CurrentCartRow.cart_id}
        )
    )

    async with service.transaction() as tx:
        rows = await tx.session.scalars(upsert.returning(CurrentCartRow))
        yield rows.one()
