"""The current cart, for a client that keeps no state, such as a web page. See docs/shop/carts.md.

    cart_1 ──ordered as ord_7──▶ after-ord_7 ──ordered as ord_9──▶ after-ord_9

A checkout knows nothing of this sequence. The next request for the current cart finds it ordered, and moves on. So a
crash between the two loses nothing.

All tabs edit as one device, so two edits must never get the same number. A lock would not ensure that, because a write
to Cassandra can arrive after its lock has ended. A request therefore stages its edit in the customer's row, provided
that the row is still as it was read. Every request copies the staged edits to the store before it reads the cart.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec
from sqlalchemy import ColumnElement, update
from sqlalchemy.dialects.postgresql import insert

from cart.domain import Cart, Edit
from cart.models import CurrentCartRow
from cart.orders import get_order
from cart.parts import store
from cart.schemas import CartOut
from cart.service import service
from cart.store import CartKey, Consistency
from dockyard import ConflictError, InDoubtError, UnavailableError
from shop.customers import current_customer_id

# An attempt fails only if another request of the same customer has succeeded.
MAX_ATTEMPTS = 50
# A request waits this long for the order service. A later request moves the items that it could not.
ORDER_TIMEOUT_SECONDS = 2.0
BUSY = "the current cart keeps changing; repeat the request"


class Change(NamedTuple):
    """New edits of the current cart, and the earlier carts that are left after them."""

    edits: Sequence[Edit]
    earlier_carts: Mapping[str, bool]


async def get_current_cart(authorization: str) -> CartOut:
    """Return the caller's current cart, with those items of earlier carts that will not be delivered."""
    row, cart = await _find_open_cart()

    if row.earlier_carts:
        with suppress(UnavailableError, InDoubtError, ConflictError, TimeoutError):
            for cart_id in row.earlier_carts:
                await _move_items(cart_id, authorization)

        row, cart = await _find_open_cart()

    return CartOut.of(row.cart_id, cart, stale=False)


async def set_item(sku: str, quantity: int, authorization: str) -> CartOut:
    """Set a product's quantity in the caller's current cart. Raises `ConflictError` if that would be too large."""
    await _stage(lambda row, cart: Change(cart.edits_to_set(sku, quantity), row.earlier_carts))

    try:
        return await get_current_cart(authorization)
    except UnavailableError as error:
        raise InDoubtError("the edit is stored, but not confirmed; repeat the request") from error


async def _move_items(cart_id: str, authorization: str) -> None:
    """Give the current cart an earlier cart's edits that were not ordered, and the rest if the order is rejected."""
    earlier = await store().load(CartKey(current_customer_id(), cart_id), Consistency.QUORUM)
    status = ""
    ordered: Mapping[str, int] = {}

    # An expired cart has no items.
    if earlier.items:
        async with asyncio.timeout(ORDER_TIMEOUT_SECONDS):
            status, ordered = await get_order(earlier.order_id, authorization)

    def move(row: CurrentCartRow, cart: Cart) -> Change:
        if cart_id not in row.earlier_carts:
            return Change([], row.earlier_carts)

        carts = dict(row.earlier_carts)
        has_moved_edits = carts.pop(cart_id)
        items = {} if has_moved_edits else dict(earlier.items.items() - ordered.items())

        if status == "rejected":
            items.update(earlier.items.items() & ordered.items())
        elif status == "pending":
            carts[cart_id] = True

        return Change(cart.edits_to_add(items), carts)

    await _stage(move)


async def _stage(decide: Callable[[CurrentCartRow, Cart], Change]) -> None:
    """Store the change that `decide` returns for the current cart. Decide again if another request comes first."""
    for _ in range(MAX_ATTEMPTS):
        row, cart = await _find_open_cart()
        edits, earlier_carts = decide(row, cart)
        if not edits and earlier_carts == row.earlier_carts:
            return

        if edits and not cart.edits:
            # The store may refuse a new cart, which it must do before the edit is staged.
            await store().update(_key_of(row), Cart().merge, Consistency.QUORUM)

        staged_edits = msgspec.to_builtins(edits)
        if await _change_row(row, staged_edits=staged_edits, earlier_carts=earlier_carts):
            return

    raise UnavailableError(BUSY)


async def _find_open_cart() -> tuple[CurrentCartRow, Cart]:
    """Return the first cart that is not ordered, once it has all staged edits."""
    for _ in range(MAX_ATTEMPTS):
        row = await _load_row()
        if row.staged_edits:
            await _copy_staged_edits(row)
            continue

        cart = await store().load(_key_of(row), Consistency.QUORUM)
        if not cart.order_id:
            return row, cart

        earlier_carts = row.earlier_carts | {row.cart_id: False}
        await _change_row(row, cart_id=f"after-{cart.order_id}", earlier_carts=earlier_carts)

    raise UnavailableError(BUSY)


async def _copy_staged_edits(row: CurrentCartRow) -> None:
    """Merge a row's staged edits into its cart, and remove them from the row. Both steps can be repeated."""
    edits = msgspec.convert(row.staged_edits, tuple[Edit, ...])

    def merge(cart: Cart) -> Cart:
        merged = cart.merge(Cart(edits=edits))
        # The edits that they have seen are missing only if the cart has been deleted since.
        return cart if edits[0] in merged.pending else merged

    await store().update(_key_of(row), merge, Consistency.QUORUM)

    async with service.transaction() as tx:
        await tx.session.execute(
            update(CurrentCartRow).where(_is_unchanged(row)).values(staged_edits=[])
        )


async def _change_row(row: CurrentCartRow, **values: object) -> bool:
    """Update the caller's row, unless it has changed since `row` was read. Return whether it was updated."""
    statement = (
        update(CurrentCartRow)
        .where(_is_unchanged(row))
        .values(revision=row.revision + 1, **values)
        .returning(CurrentCartRow.revision)
    )
    async with service.transaction() as tx:
        return await tx.session.scalar(statement) is not None


def _is_unchanged(row: CurrentCartRow) -> ColumnElement[bool]:
    # The revision starts again after an erasure, but the cart's id is new.
    return (
        (CurrentCartRow.customer_id == row.customer_id)
        & (CurrentCartRow.cart_id == row.cart_id)
        & (CurrentCartRow.revision == row.revision)
    )


async def _load_row() -> CurrentCartRow:
    """Return the caller's row, and create it if necessary."""
    async with service.session() as session:
        if stored := await session.get(CurrentCartRow, current_customer_id()):
            return stored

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
        return rows.one()


def _key_of(row: CurrentCartRow) -> CartKey:
    return CartKey(row.customer_id, row.cart_id)
