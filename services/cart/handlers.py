"""The operations on the caller's carts, for the REST and gRPC APIs, and the erasure of a customer's carts."""

import hashlib
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from sqlalchemy import delete

from cart.domain import Cart, Edit, already_ordered_error
from cart.models import CurrentCartRow
from cart.orders import order_matches, place_order
from cart.parts import store
from cart.postgres import purge_carts
from cart.schemas import CartOut, CheckoutIn, EditsIn
from cart.service import service
from cart.store import CartKey, Consistency
from dockyard import InDoubtError, Transaction, UnavailableError
from dockyard.db import PurgeTask
from dockyard.resilience import RateLimitPolicy
from shop.cart.erasures import ERASURES, CartErasureRequested, CartsErased
from shop.customers import current_customer_id


@service.background
async def expire_carts() -> None:
    """Purge the table of carts, also if it has been replaced by Cassandra, whose rows have a time to live."""
    interval_seconds = service.settings.purge_interval_seconds
    task = PurgeTask("carts", purge_carts, service.context.clock, interval_seconds)
    await task.run()


def edit_rate() -> RateLimitPolicy:
    return RateLimitPolicy("edits", service.settings.rate_limit_edits_per_10s, 10)


async def get_cart(cart_id: str, consistency: Consistency | None) -> CartOut:
    key = CartKey(current_customer_id(), cart_id)
    return await _with_fallback(cart_id, consistency, lambda level: store().load(key, level))


async def edit_cart(cart_id: str, body: EditsIn, consistency: Consistency | None) -> CartOut:
    """Merge edits into a cart, and return it. Raises `ConflictError` as `Cart.apply` does."""
    key = CartKey(current_customer_id(), cart_id)
    edits = [Edit(**edit.model_dump()) for edit in body.edits]
    apply = Cart.apply if service.settings.merge == "crdt" else Cart.overwrite
    change = partial(apply, edits=edits)

    return await _with_fallback(
        cart_id, consistency, lambda level: store().update(key, change, level)
    )


async def checkout(cart_id: str, body: CheckoutIn, authorization: str) -> CartOut:
    """Place an order for the version of a cart that the customer saw, once. Return that version with the order's id.

    Raises:
        ConflictError: If the cart is empty, is not what the customer saw, or was ordered by a different checkout.
        UnavailableError: If there is no quorum. Unlike an edit, a checkout does not fall back to one replica.
    """
    key = CartKey(current_customer_id(), cart_id)
    cart = await store().update(key, lambda cart: cart.confirm(body.seen), Consistency.QUORUM)
    items = cart.confirmed_items(body.seen)
    order_id = cart.order_id

    if order_id:
        # The order service forgets idempotency keys, so placing the order again could place a second one.
        may_have_card = _may_have_card(cart, body.card_token)
        is_same = may_have_card and await order_matches(order_id, items, body, authorization)
    else:
        order_id, is_same = await place_order(key, items, body, authorization)
        digest = _digest_card(order_id, body.card_token)
        if is_same:
            await _close(key, Cart(order_id=order_id, card_digest=digest))
        else:
            is_other_card = await order_matches(order_id, items, body, authorization)
            refused_digest = digest if is_other_card else ""
            await _close(key, Cart(order_id=order_id, refused_card_digest=refused_digest))

    if not is_same:
        raise already_ordered_error(order_id)
    return CartOut.of_order(cart_id, order_id, body.seen, items)


async def _close(key: CartKey, ordered: Cart) -> None:
    try:
        await store().update(key, ordered.merge, Consistency.QUORUM)
    except UnavailableError as error:
        raise InDoubtError(
            "an order was placed, but the cart could not be closed; repeat the request"
        ) from error


def _may_have_card(cart: Cart, card_token: str) -> bool:
    digest = _digest_card(cart.order_id, card_token)
    if cart.card_digest:
        return digest == cart.card_digest
    return digest != cart.refused_card_digest


def _digest_card(order_id: str, card_token: str) -> str:
    return hashlib.sha256(f"{order_id} {card_token}".encode()).hexdigest()


async def _with_fallback(
    cart_id: str,
    consistency: Consistency | None,
    operation: Callable[[Consistency], Awaitable[Cart]],
) -> CartOut:
    """Run an operation at the client's level. Without one, prefer a quorum, but stay available with one replica."""
    if not store().is_replicated:
        cart = await operation(Consistency.ALL)
        return CartOut.of(cart_id, cart, stale=False)

    if consistency is None:
        with suppress(UnavailableError, InDoubtError):
            cart = await operation(Consistency.QUORUM)
            return CartOut.of(cart_id, cart, stale=False)

    level = consistency or Consistency.ONE
    cart = await operation(level)
    return CartOut.of(cart_id, cart, stale=level is Consistency.ONE)


service.publishes(ERASURES)


@service.subscribe(ERASURES, CartErasureRequested)
async def erase_carts(tx: Transaction, event: CartErasureRequested) -> None:
    """Delete a customer's carts. Cassandra cannot join `tx`, but its deletion can be repeated."""
    await tx.session.execute(
        delete(CurrentCartRow).where(CurrentCartRow.customer_id == event.customer_id)
    )
    await store().delete_customer(tx, event.customer_id)
    tx.publish(ERASURES, CartsErased())
